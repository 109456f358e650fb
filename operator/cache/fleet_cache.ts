/**
 * The cache of devices, their documents and the releases, indexed so that the cost of an event does not depend on the
 * fleet's size.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { type Device, PREDECESSOR_ANNOTATION } from "../../contracts/membership/device_resource.ts";
import { IDENTITY_ANNOTATION, type ResourceKind } from "../../contracts/resources/resource.ts";
import { type Beat, type BeatHistory, isShared, nextBeatHistory } from "../../fleet/devices/shared_id.ts";
import { nextRestarts } from "../../fleet/devices/vitals.ts";
import { AgentSchemas } from "../../fleet/releases/agent_schemas.ts";
import { selectRelease } from "../../fleet/releases/desired_release.ts";
import { ReleaseCounts } from "../../fleet/releases/release_counts.ts";
import type { ResourceOf } from "../../fleet/ports/resource_store.ts";
import { isCanary } from "../../fleet/rollout/target.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { FleetCounts } from "../../fleet/status/fleet_counts.ts";
import type { HarmfulRollout } from "../../fleet/status/unrecovered_devices.ts";
import type { Position } from "../../lib/bus/position.ts";
import { WatchProgress } from "../../lib/bus/watch_progress.ts";
import type { Clock } from "../../lib/deadline.ts";
import { Deletions } from "./deletions.ts";
import { type CachedDocument, carryOverInfoTime, DEVICE_BUCKETS, type DeviceBucket } from "./device_documents.ts";

/** Everything cached about one device. Missing parts are null. */
export interface DeviceRecord {
  readonly id: string;
  device: Device | null;
  /**
   * The Device resource as the watch last delivered it. `device` can differ, because it also takes the responses to
   * this process's requests.
   */
  watched: Device | null;
  /** Why the Device resource cannot be read. If this is set, `device` is null. */
  deviceProblem: string | null;
  documents: { [B in DeviceBucket]: CachedDocument<B> | null };
  /** The device's groups, as the group source last reported them. */
  groups: readonly string[] | null;
  beats?: BeatHistory;
  /** How often the device's agent has restarted since it last stayed up for a while. */
  restarts?: number;
  /** True if someone deleted the previous Device resource of this name, but not if the store merely lost it. */
  followsDeletion?: boolean;
}

/** Which part of a resource differs between two copies of it. */
export type ResourceChange = "none" | "status" | "spec";

/**
 * Caches the devices, their documents and the agent releases. The operator updates the cache when a watch reports a
 * change, and after its own writes.
 */
export class FleetCache {
  readonly #devices = new Map<string, DeviceRecord>();
  readonly #releases = new Map<string, AgentRelease>();
  readonly #unreadableReleases = new Set<string>();
  readonly #byGroup = new Map<string, Set<string>>();
  /** The last `resourceVersion` that the watch on Device resources reported. */
  watchedVersion: string | null = null;
  /** How far the watch on Device resources has caught up with the store. */
  readonly deviceWatch: WatchProgress;
  /**
   * The revision and time of the marker that an operator wrote when the NATS server's clock last jumped. Heartbeats
   * with a lower revision count as sent before the jump. See `fleet/liveness/clock_step.ts`.
   */
  clockStep: Position | null = null;
  readonly deletions: Deletions;
  /**
   * The devices whose Device resource is missing although nobody deleted it, for example after the store lost data. The
   * value is true if the device had groups. The agent's next report recreates the resource, but not its groups. So a
   * device that had groups stays listed until it is given groups again, or is retired.
   */
  readonly lost = new Map<string, boolean>();
  readonly counts = new ReleaseCounts();
  /** Devices with the canary label. */
  readonly canaries = new Set<string>();
  readonly agentSchemas = new AgentSchemas();
  readonly fleetCounts = new FleetCounts();
  /** The rollouts after which devices went offline or kept crashing, by their key in the history. */
  readonly harmfulRollouts = new Map<string, HarmfulRollout>();

  constructor(clock?: Clock) {
    this.deletions = new Deletions(clock);
    this.deviceWatch = new WatchProgress(clock);
  }

  /** The IDs of all devices that have a Device resource or any document in the cache. */
  get deviceIds(): Iterable<string> {
    return this.#devices.keys();
  }

  get size(): number {
    return this.#devices.size;
  }

  get releases(): Iterable<AgentRelease> {
    return this.#releases.values();
  }

  get unreadableReleases(): ReadonlySet<string> {
    return this.#unreadableReleases;
  }

  device(id: string): DeviceRecord | undefined {
    return this.#devices.get(id);
  }

  /** Whether the resource's deletion was seen, and it has not been recreated. */
  isDeleted(id: string): boolean {
    return this.deletions.has(id);
  }

  markDeleted(id: string): void {
    this.deletions.add(id);
    this.lost.delete(id);
  }

  release(name: string): AgentRelease | undefined {
    return this.#releases.get(name);
  }

  /**
   * Caches a device's resource, and updates the counts and indexes.
   *
   * @returns what changed, and the releases whose counts changed with it
   */
  putDevice(device: Device): { change: ResourceChange; releases: string[] } {
    const record = this.#ensureRecord(device.metadata.name);
    const change = resourceChange(record.device, device);
    // The watch is reporting a write that this process made itself, so the counts and indexes are already up to date.
    if (change === "none" && device.status !== undefined && record.device?.status === device.status) {
      record.device = device;
      return { change, releases: [] };
    }
    if (record.device?.metadata.uid !== device.metadata.uid) record.followsDeletion = this.isDeleted(record.id);
    this.deletions.delete(record.id);
    const isDecided = device.spec.groups.length > 0 || device.spec.retired !== undefined;
    if (isDecided || this.lost.get(record.id) === false) this.lost.delete(record.id);
    // The heartbeat history is used to detect machines that share one device id. Start it afresh when an administrator
    // confirms the device.
    if (record.device?.spec.confirmedAt !== device.spec.confirmedAt) delete record.beats;
    this.fleetCounts.replace(record.device, device);
    this.agentSchemas.replace(record.device?.status, device.status);
    this.#index(record, false);
    record.device = device;
    this.#index(record, true);
    record.deviceProblem = null;
    return { change, releases: change === "none" ? [] : this.counts.set(record.id, device) };
  }

  /**
   * Removes a Device resource from the cache, because it is gone or unreadable. An unreadable device still counts
   * towards its agent release's totals, because the device itself may be unchanged.
   *
   * @param problem Why the resource is unreadable, or null if it is gone
   * @returns the releases whose device totals changed
   */
  dropDevice(id: string, problem: string | null): string[] {
    const record = this.#ensureRecord(id);
    this.fleetCounts.replace(record.device, null);
    this.agentSchemas.replace(record.device?.status, undefined);
    this.#index(record, false);
    const isLoss = problem === null && !this.isDeleted(id) && !this.lost.has(id);
    if (isLoss && record.device !== null) this.lost.set(id, record.device.spec.groups.length > 0);
    record.device = record.watched = null;
    record.deviceProblem = problem;
    if (problem !== null) {
      this.deletions.delete(id);
      return [];
    }
    this.#leaveGroups(record);
    const releases = this.counts.set(id, undefined);
    this.#forgetIfEmpty(record);
    return releases;
  }

  /**
   * Caches a device's document, or removes it if `document` is null. Also updates the count of the agent's restarts.
   */
  putDocument<B extends DeviceBucket>(bucket: B, id: string, document: CachedDocument<B> | null): void {
    const record = this.#ensureRecord(id);
    const infoBefore = record.documents[BUCKETS.deviceInfo]?.value;
    const upgradeBefore = record.documents[BUCKETS.upgradeStatus];
    // TypeScript cannot correlate the bucket's name with its document type through the type parameter.
    (record.documents as Record<DeviceBucket, unknown>)[bucket] = document;
    const { [BUCKETS.deviceInfo]: info, [BUCKETS.deviceHeartbeat]: beat, [BUCKETS.upgradeStatus]: upgrade } =
      record.documents;
    if (infoBefore && info?.value && infoBefore !== info.value) {
      record.restarts = nextRestarts(record.restarts ?? 0, infoBefore, info.value);
      record.documents[BUCKETS.deviceInfo] = { ...info, value: carryOverInfoTime(infoBefore, info.value) };
    }
    if (record.restarts && bucket === BUCKETS.deviceHeartbeat && beat?.value?.isSteady) record.restarts = 0;
    // Reset the count after a rollback. Each rollback restarts the previous agent, so a few retries of a bad release
    // would otherwise look like a restart loop.
    if (record.restarts && upgrade?.value?.rolledBack && upgrade.revision !== upgradeBefore?.revision) {
      record.restarts = 0;
    }
    if (document === null) this.#forgetIfEmpty(record);
  }

  /**
   * Resets the count of a device's restarts after a task has rebooted the device. Several requested reboots in a row
   * must not count as a restart loop.
   */
  forgetRestarts(id: string): void {
    const record = this.#devices.get(id);
    if (record?.restarts) record.restarts = 0;
  }

  /**
   * Adds a heartbeat to the device's history, which reveals whether several machines use the same device id.
   *
   * @returns true if this heartbeat raised or cleared that suspicion
   */
  putBeat(id: string, beat: Beat): boolean {
    const record = this.#ensureRecord(id);
    const before = isShared(record.beats);
    record.beats = nextBeatHistory(record.beats, beat);
    return isShared(record.beats) !== before;
  }

  putGroups(id: string, groups: readonly string[]): void {
    const record = this.#devices.get(id);
    if (record === undefined || record.groups?.join() === groups.join()) return;
    this.#leaveGroups(record);
    record.groups = groups;
    for (const group of groups) {
      let members = this.#byGroup.get(group);
      if (members === undefined) this.#byGroup.set(group, members = new Set());
      members.add(id);
    }
  }

  putRelease(release: AgentRelease): ResourceChange {
    const { name } = release.metadata;
    const wasUnreadable = this.#unreadableReleases.delete(name);
    const change = resourceChange(this.#releases.get(name) ?? null, release);
    this.#releases.set(name, release);
    return wasUnreadable ? "spec" : change;
  }

  dropRelease(name: string, isUnreadable: boolean): void {
    this.#releases.delete(name);
    if (isUnreadable) this.#unreadableReleases.add(name);
    else this.#unreadableReleases.delete(name);
  }

  /** Devices in at least one of the groups. */
  devicesIn(groups: Iterable<string>): Set<string> {
    const ids = new Set<string>();
    for (const group of groups) for (const id of this.#byGroup.get(group) ?? []) ids.add(id);
    return ids;
  }

  /**
   * Yields the devices that should run this agent release, even if their status does not show that yet. A device in two
   * of the release's groups is yielded twice.
   */
  *targetsOf({ metadata, spec }: AgentRelease): Generator<Device> {
    for (const group of spec.allowedGroups) {
      for (const id of this.#byGroup.get(group) ?? []) {
        const { device, groups } = this.#ensureRecord(id);
        if (device === null || groups === null) continue;
        const desired = selectRelease(this.releases, { groups, labels: device.metadata.labels ?? {} });
        if (desired.kind === "release" && desired.release.metadata.name === metadata.name) yield device;
      }
    }
  }

  /** The IDs of the devices for which `matches` returns true. Scans the whole fleet. */
  idsWhere(matches: (record: DeviceRecord) => boolean): Set<string> {
    return new Set(this.#devices.values().filter(matches).map(({ id }) => id));
  }

  deviceVersions(): Iterable<readonly [id: string, resourceVersion: string | undefined]> {
    return this.#devices.values().map(({ id, device }) => [id, device?.metadata.resourceVersion] as const);
  }

  /** The names of all releases, including the unreadable ones. */
  releaseNames(): Set<string> {
    return new Set([...this.#releases.keys(), ...this.#unreadableReleases]);
  }

  #index({ device, id }: DeviceRecord, isPresent: boolean): void {
    if (device !== null && isCanary(device.metadata)) this.canaries[isPresent ? "add" : "delete"](id);
  }

  #ensureRecord(id: string): DeviceRecord {
    let record = this.#devices.get(id);
    if (record === undefined) {
      record = {
        id,
        device: null,
        watched: null,
        deviceProblem: null,
        documents: {
          [BUCKETS.deviceInfo]: null,
          [BUCKETS.deviceHeartbeat]: null,
          [BUCKETS.upgradeIntent]: null,
          [BUCKETS.upgradeStatus]: null,
        },
        groups: null,
      };
      this.#devices.set(id, record);
    }
    return record;
  }

  #forgetIfEmpty(record: DeviceRecord): void {
    if (record.device !== null || record.deviceProblem !== null) return;
    if (DEVICE_BUCKETS.some((bucket) => record.documents[bucket] !== null)) return;
    this.#leaveGroups(record);
    this.#devices.delete(record.id);
  }

  #leaveGroups(record: DeviceRecord): void {
    for (const group of record.groups ?? []) {
      const members = this.#byGroup.get(group);
      members?.delete(record.id);
      if (members?.size === 0) this.#byGroup.delete(group);
    }
    record.groups = null;
  }
}

/**
 * Tells which part of a resource has changed. Labels and the fleet's own annotations count as spec. It cannot tell which
 * copy is newer, because a `resourceVersion` can only be compared for equality.
 */
export function resourceChange(
  before: ResourceOf[ResourceKind] | null,
  after: ResourceOf[ResourceKind],
): ResourceChange {
  if (before === null || before.metadata.uid !== after.metadata.uid) return "spec";
  if (before.metadata.resourceVersion === after.metadata.resourceVersion) return "none";
  if (before.metadata.generation !== after.metadata.generation) return "spec";
  const differs = (key: string) => before.metadata.annotations?.[key] !== after.metadata.annotations?.[key];
  if (differs(IDENTITY_ANNOTATION) || differs(PREDECESSOR_ANNOTATION)) return "spec";
  return sameJson(before.metadata.labels ?? {}, after.metadata.labels ?? {}) ? "status" : "spec";
}

/** Whether two copies of a resource are the same, ignoring their status. */
export function isSameSpec(seen: ResourceOf[ResourceKind] | null, stored: ResourceOf[ResourceKind] | null): boolean {
  return seen === null || stored === null ? seen === stored : resourceChange(seen, stored) !== "spec";
}
