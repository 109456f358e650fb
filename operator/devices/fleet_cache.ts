/**
 * What the operator knows of the fleet: the newest resources and documents, as the watches told them, with the indexes
 * that keep one event's cost independent of the fleet's size.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { agentUpgradeAttempt, type AgentUpgradeStatus, agentUpgradeStatus } from "../../contracts/agent_upgrade.ts";
import { type BucketName, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, decodeError, type Decoder } from "../../contracts/codec.ts";
import { deviceInfo, heartbeat } from "../../contracts/device.ts";
import type { Device } from "../../contracts/device_resource.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { DOCUMENT_PROBLEM_MAX_CHARS } from "../../contracts/limits.ts";
import type { ResourceKind } from "../../contracts/resource.ts";
import type { IntentFacts } from "../../fleet/releases/attempt.ts";
import { ReleaseCounts } from "../../fleet/releases/release_counts.ts";
import { sameJson } from "../../fleet/same_json.ts";
import type { ResourceOf } from "../../fleet/stores/port.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Interner } from "../runtime/interner.ts";
import type { HeartbeatReport, InfoReport, UpgradeStatusReport } from "./device_plan.ts";
import { type Beat, type BeatHistory, bootNumber, isShared, nextBeatHistory } from "./shared_id.ts";

/** What is known of one device; each part is null when there is none. */
export interface DeviceRecord {
  readonly id: string;
  device: Device | null;
  /** Why the resource cannot be read; then `device` is null. */
  deviceProblem: string | null;
  documents: { [B in DeviceBucket]: HeldDocument<B> | null };
  /** Groups as the source said last; null before it did. */
  groups: readonly string[] | null;
  /** Its newest heartbeats as the watch brought them. */
  beats?: BeatHistory;
}

/** How a resource differs from the one before it. */
export type ResourceChange = "none" | "status" | "spec";

/** The fleet as the operator knows it. */
export class FleetCache {
  readonly #devices = new Map<string, DeviceRecord>();
  readonly #releases = new Map<string, AgentRelease>();
  readonly #unreadableReleases = new Set<string>();
  readonly #byGroup = new Map<string, Set<string>>();
  readonly #deletedDevices = new Set<string>();
  /** `resourceVersion` of the device that its watch told last; null before it did. */
  toldVersion: string | null = null;
  /** Counts of the releases, by the devices' statuses. */
  readonly counts = new ReleaseCounts();

  /** Ids of all devices of which anything is known. */
  get deviceIds(): Iterable<string> {
    return this.#devices.keys();
  }

  /** Number of devices of which anything is known. */
  get size(): number {
    return this.#devices.size;
  }

  /** The releases that can be read. */
  get releases(): Iterable<AgentRelease> {
    return this.#releases.values();
  }

  /** Names of releases that cannot be read. */
  get unreadableReleases(): ReadonlySet<string> {
    return this.#unreadableReleases;
  }

  /** What is known of a device. */
  device(id: string): DeviceRecord | undefined {
    return this.#devices.get(id);
  }

  /** Whether somebody was seen to delete a device's resource, and nobody has made it again. */
  isDeleted(id: string): boolean {
    return this.#deletedDevices.has(id);
  }

  /** Takes that somebody was seen to delete a device's resource. */
  markDeleted(id: string): void {
    this.#deletedDevices.add(id);
  }

  /** A release that can be read. */
  release(name: string): AgentRelease | undefined {
    return this.#releases.get(name);
  }

  /**
   * Takes a device's resource.
   *
   * @returns what changed, and the releases whose figures changed with it
   */
  putDevice(device: Device): { change: ResourceChange; releases: string[] } {
    const record = this.#record(device.metadata.name);
    const change = resourceChange(record.device, device);
    this.#deletedDevices.delete(record.id);
    // From here on one machine has the id: what was heard before says nothing against it.
    if (record.device?.spec.confirmedAt !== device.spec.confirmedAt) delete record.beats;
    record.device = device;
    record.deviceProblem = null;
    return { change, releases: change === "none" ? [] : this.counts.set(record.id, device.status) };
  }

  /**
   * Takes that a device has no resource, or one that cannot be read. It keeps its place in its release's figures while
   * it cannot be read: nothing is known to have changed.
   *
   * @returns the releases whose figures changed with it
   */
  dropDevice(id: string, problem: string | null): string[] {
    const record = this.#record(id);
    record.device = null;
    record.deviceProblem = problem;
    if (problem !== null) {
      this.#deletedDevices.delete(id);
      return [];
    }
    this.#leaveGroups(record);
    const releases = this.counts.set(id, undefined);
    this.#forgetIfEmpty(record);
    return releases;
  }

  /** Takes a document of a device, or that there is none. */
  putDocument<B extends DeviceBucket>(bucket: B, id: string, document: HeldDocument<B> | null): void {
    const record = this.#record(id);
    // The type of the place follows from the bucket's name, which TypeScript cannot see through the type parameter.
    (record.documents as Record<DeviceBucket, unknown>)[bucket] = document;
    if (document === null) this.#forgetIfEmpty(record);
  }

  /**
   * Takes a heartbeat that the watch has brought.
   *
   * @returns whether it shows that two machines have the id of the device, or have it no more
   */
  putBeat(id: string, beat: Beat): boolean {
    const record = this.#record(id);
    const before = isShared(record.beats);
    record.beats = nextBeatHistory(record.beats, beat);
    return isShared(record.beats) !== before;
  }

  /** Takes the groups that the source has answered with. */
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

  /**
   * Takes a release.
   *
   * @returns what changed
   */
  putRelease(release: AgentRelease): ResourceChange {
    const { name } = release.metadata;
    const wasUnreadable = this.#unreadableReleases.delete(name);
    const change = resourceChange(this.#releases.get(name) ?? null, release);
    this.#releases.set(name, release);
    return wasUnreadable ? "spec" : change;
  }

  /** Takes that there is no release of a name, or one that cannot be read. */
  dropRelease(name: string, isUnreadable: boolean): void {
    this.#releases.delete(name);
    if (isUnreadable) this.#unreadableReleases.add(name);
    else this.#unreadableReleases.delete(name);
  }

  /** Devices in at least one of the groups, as the source said last. */
  devicesIn(groups: Iterable<string>): Set<string> {
    const ids = new Set<string>();
    for (const group of groups) for (const id of this.#byGroup.get(group) ?? []) ids.add(id);
    return ids;
  }

  #record(id: string): DeviceRecord {
    let record = this.#devices.get(id);
    if (record === undefined) {
      record = {
        id,
        device: null,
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

/** How a resource differs. Versions are opaque: equal ones are the same document, others say nothing of an order. */
export function resourceChange(
  before: ResourceOf[ResourceKind] | null,
  after: ResourceOf[ResourceKind],
): ResourceChange {
  if (before === null || before.metadata.uid !== after.metadata.uid) return "spec";
  if (before.metadata.resourceVersion === after.metadata.resourceVersion) return "none";
  if (before.metadata.generation !== after.metadata.generation) return "spec";
  return sameJson(before.metadata.labels ?? {}, after.metadata.labels ?? {}) ? "status" : "spec";
}

/** Whether two looks at a resource, by the watch and in the store perhaps, saw the same but for its status. */
export function isSameSpec(seen: ResourceOf[ResourceKind] | null, stored: ResourceOf[ResourceKind] | null): boolean {
  return seen === null || stored === null ? seen === stored : resourceChange(seen, stored) !== "spec";
}

/** Buckets with one document per device, and what is kept of each. */
export interface DocumentOf {
  readonly [BUCKETS.deviceInfo]: InfoReport;
  readonly [BUCKETS.deviceHeartbeat]: Omit<HeartbeatReport, "receivedAtMs">;
  readonly [BUCKETS.upgradeIntent]: NonNullable<IntentFacts["attempt"]>;
  readonly [BUCKETS.upgradeStatus]: UpgradeStatusReport;
}
/** A bucket with one document per device. */
export type DeviceBucket = keyof DocumentOf;
/** All of them. */
export const DEVICE_BUCKETS: readonly DeviceBucket[] = [
  BUCKETS.deviceInfo,
  BUCKETS.deviceHeartbeat,
  BUCKETS.upgradeIntent,
  BUCKETS.upgradeStatus,
];

/** A document as it is kept. */
export interface HeldDocument<B extends DeviceBucket> {
  readonly revision: number;
  /** Receipt at the broker, in ms. */
  readonly receivedAtMs: number;
  /** Null when it cannot be read. */
  readonly value: DocumentOf[B] | null;
  /** Why it cannot be read. */
  readonly problem?: string;
  /** Where a heartbeat stands in the count of its agent. */
  readonly beat?: Beat;
}

type Read<B extends DeviceBucket> = Pick<HeldDocument<B>, "beat"> & { readonly value: DocumentOf[B] };
type Reader<B extends DeviceBucket> = (entry: BusEntry, deviceId: string, interner: Interner) => Read<B>;

/**
 * Reads a document.
 *
 * @param bucket The bucket
 * @param entry What stands in it
 * @param interner Shares equal texts
 */
export function holdDocument<B extends DeviceBucket>(bucket: B, entry: BusEntry, interner: Interner): HeldDocument<B> {
  const { revision, receivedAtMs, key } = entry;
  try {
    const read: Reader<B> = READERS[bucket];
    return { revision, receivedAtMs, ...read(entry, key, interner) };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { revision, receivedAtMs, value: null, problem: bounded(error.message, DOCUMENT_PROBLEM_MAX_CHARS) };
  }
}

function decode<T extends { readonly deviceId: string }>(
  bucket: BucketName,
  decoder: Decoder<T>,
  entry: BusEntry,
  deviceId: string,
): T {
  const document = decodeBytes(decoder, entry.value, documentMaxBytes(bucket));
  if (document.deviceId !== deviceId) throw decodeError("deviceId", "is not the device of the key");
  return document;
}

const NOTHING_SAID: DocumentOf[typeof BUCKETS.deviceHeartbeat] = Object.freeze({});

const READERS: { readonly [B in DeviceBucket]: Reader<B> } = {
  [BUCKETS.deviceInfo]: (entry, id, interner) => {
    const info = decode(BUCKETS.deviceInfo, deviceInfo, entry, id);
    const { arch, binarySha256, form, os, updater, workloads, step, blocked } = info;
    const value = {
      agentVersion: interner.text(info.agentVersion),
      arch,
      form,
      os: interner.shared(JSON.stringify(os), os),
      ...(updater === undefined ? {} : { updater: interner.shared(JSON.stringify(updater), updater) }),
      ...(workloads === undefined ? {} : { workloads: interner.shared(JSON.stringify(workloads), workloads) }),
      step,
      ...(binarySha256 === undefined ? {} : { binarySha256: interner.text(binarySha256) }),
      ...(blocked === undefined ? {} : { blocked }),
      receivedAtMs: entry.receivedAtMs,
    };
    return { value };
  },
  [BUCKETS.deviceHeartbeat]: (entry, id) => {
    const { blocked, bootId, deferred, sequence, vitals } = decode(BUCKETS.deviceHeartbeat, heartbeat, entry, id);
    const beat = { boot: bootNumber(bootId), sequence };
    const loginInClear = vitals.loginInClear === true;
    if (blocked === undefined && deferred === undefined && !loginInClear) return { value: NOTHING_SAID, beat };
    const value = {
      ...(blocked === undefined ? {} : { blocked }),
      ...(deferred === undefined ? {} : { deferred: { attemptId: deferred.attemptId, reason: deferred.reason } }),
      ...(loginInClear ? { loginInClear } : {}),
    };
    return { value, beat };
  },
  [BUCKETS.upgradeIntent]: (entry, id, interner) => {
    const attempt = decode(BUCKETS.upgradeIntent, agentUpgradeAttempt, entry, id);
    const value = {
      attemptId: attempt.attemptId,
      targetVersion: interner.text(attempt.targetVersion),
      artifactSha256: interner.text(attempt.artifact.sha256),
      ...(attempt.releaseIdentity === undefined ? {} : { releaseIdentity: interner.text(attempt.releaseIdentity) }),
      ...(attempt.releaseRevision === undefined ? {} : { releaseRevision: attempt.releaseRevision }),
    };
    return { value };
  },
  [BUCKETS.upgradeStatus]: (entry, id, interner) => {
    const status = decode(BUCKETS.upgradeStatus, agentUpgradeStatus, entry, id);
    return { value: { ...statusFacts(status, interner), receivedAtMs: entry.receivedAtMs } };
  },
};

function statusFacts(status: AgentUpgradeStatus, interner: Interner): Omit<UpgradeStatusReport, "receivedAtMs"> {
  const { artifactSha256, attemptId, rejectedRevision, targetVersion, releaseIdentity } = status;
  const { reason, failureClass, error } = status;
  return {
    ...(attemptId === undefined ? {} : { attemptId }),
    ...(rejectedRevision === undefined ? {} : { rejectedRevision }),
    ...(targetVersion === undefined ? {} : { targetVersion: interner.text(targetVersion) }),
    ...(artifactSha256 === undefined ? {} : { artifactSha256: interner.text(artifactSha256) }),
    ...(releaseIdentity === undefined ? {} : { releaseIdentity: interner.text(releaseIdentity) }),
    phase: status.phase,
    ...(reason === undefined ? {} : { reason: interner.text(reason) }),
    ...(failureClass === undefined ? {} : { failureClass }),
    ...(error === undefined ? {} : { error }),
    startedAtMs: Date.parse(status.startedAt),
    rolledBack: status.transitions.some(({ phase }) => phase === "rolling-back"),
  };
}
