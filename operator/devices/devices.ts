/**
 * The device controller: watches devices, keeps their status up to date, and tells them when to upgrade their agent.
 *
 * Guarantees:
 * - Every write is a compare-and-set, so several instances can run at once.
 * - Before requesting an upgrade, it confirms that the cached device, groups, release and rollout match the store.
 * - It saves a failure in the device's status before another upgrade can overwrite the report of that failure.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { bounded, deviceId } from "../../contracts/core/formats.ts";
import { isBlockedBy } from "../../contracts/devices/device_blockers.ts";
import { readResumeTimeMs } from "../../fleet/access/resume_record.ts";
import { cutsLongStops } from "../../fleet/deployments/cut_stops.ts";
import { deviceFault } from "../../fleet/deployments/health.ts";
import { steppedAtMs } from "../../fleet/liveness/clock_step.ts";
import {
  type DeviceFacts,
  type DevicePlan,
  onlyAnnouncesAttempt,
  planDevice,
} from "../../fleet/devices/device_plan.ts";
import { isShared } from "../../fleet/devices/shared_id.ts";
import type { LivenessBounds } from "../../fleet/liveness/liveness.ts";
import { attemptIdOf, type DeviceView } from "../../fleet/releases/staged_release.ts";
import { gateOf } from "../../fleet/rollout/gate.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { type StoreEntry, storeSource } from "../../fleet/stores/store_source.ts";
import { soonest } from "../../lib/async.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import { isSameWrite } from "../../lib/bus/position.ts";
import type { Deletion } from "../../lib/informer.ts";
import { CachedVersion } from "../cache/cached_version.ts";
import { affectsStatus, decodeDeviceDocument, DEVICE_BUCKETS, type DeviceBucket } from "../cache/device_documents.ts";
import type { DeviceRecord, ResourceChange } from "../cache/fleet_cache.ts";
import { deviceSpecGroups } from "../cache/group_source.ts";
import { deviceMatchesStore, readDevice } from "../cache/stored_device.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { WriteThrottle } from "../controller/status_write.ts";
import type { DeviceAccess, Releases } from "../releases/releases.ts";
import { wasObserved } from "../runtime/observe.ts";
import { LOST_RACE_PAUSE_MS, type Priority } from "../runtime/work_queue.ts";
import { deviceViewOf } from "./device_view.ts";
import { DocumentReader } from "./document_reader.ts";
import { IntentWriter } from "./intent_writer.ts";
import type { Joins } from "./joins.ts";
import { deliverMetering } from "./metering.ts";
import { type DocumentHandlers, StepMarker } from "./step_marker.ts";

/** The dependencies of the device controller: the operator's context, and the controllers that depend on devices. */
export interface DevicesContext extends OperatorContext {
  readonly bounds: LivenessBounds;
  readonly releases: Pick<Releases, "enqueue" | "matchesStore" | "onDevice" | "rollouts">;
  /**
   * Called when a device is added or removed, or its spec or labels change. Also called when a hold is set or ended on
   * the device itself (`localHold`).
   */
  readonly onPlacement: (id: string) => void;
  /**
   * Called on a device's first heartbeat, and when its liveness, fault, architecture, time zone or container support
   * changes.
   */
  readonly onPresence?: (id: string) => void;
  readonly otherFacts?: (
    id: string,
  ) => Pick<
    DeviceFacts,
    | "awaitsGeneration"
    | "desiredSchema"
    | "entryAtMs"
    | "workloadHealth"
    | "systemUpgradedAtMs"
    | "keptPackages"
    | "systemChangedAtMs"
    | "rebootOrderedAtMs"
  >;
  /** Whether a device that has deployments is missing from the store, although nobody deleted it. */
  readonly isLost?: (id: string) => boolean;
  /** Throws if the device's list of groups is empty because of data loss, rather than on purpose. */
  readonly requireGroupsNotLost?: (device: Device) => void;
  /** Tells which devices are in the middle of joining the fleet, and which have had their access revoked. */
  readonly joins?: Pick<Joins, "isJoining" | "joinOf" | "retirementOf"> | undefined;
}

/** The result of looking up a device's groups: their names, or an error. */
interface Groups {
  readonly names: readonly string[] | null;
  readonly error?: unknown;
}

/** Reconciles devices, by id. */
export class Devices implements DeviceAccess {
  readonly #context: DevicesContext;
  readonly #queue: Queue;
  readonly #throttle: WriteThrottle;
  readonly #documents: DocumentReader;
  readonly #intents: IntentWriter;
  readonly #stepMarker: StepMarker;
  /** Devices whose spec has changed since their last reconcile. */
  readonly #unseen = new Set<string>();
  /**
   * When NATS last lost the stored heartbeats. Heartbeat timeouts start over at this time, as they do after an outage,
   * so that the loss does not make devices look offline.
   */
  #heartbeatsLostAtMs = 0;
  /** When the last resume ran, or 0. It is read at most once, because a resume restarts the controllers. */
  #resumedAtMs: number | undefined;

  constructor(context: DevicesContext) {
    const { clock, fleet, inform, queue, statusWriteIntervalMs, store } = this.#context = context;
    this.#throttle = new WriteThrottle(statusWriteIntervalMs, clock);
    this.#documents = new DocumentReader(context);
    this.#intents = new IntentWriter(context);
    this.#queue = queue("device", (id) => this.reconcile(id));
    inform(storeSource(store, "Device", fleet.deviceWatch), {
      cachedKeys: () => fleet.idsWhere(({ device, deviceProblem }) => device !== null || deviceProblem !== null),
      onPut: (entry) => this.#onDevice(entry),
      onDelete: (id, how) => this.#onDeviceGone(id, how),
    });
    this.#stepMarker = new StepMarker(context);
    context.time.onStep(({ byMs }) => this.#heartbeatsLostAtMs &&= this.#heartbeatsLostAtMs + byMs);
    for (const name of DEVICE_BUCKETS) {
      const handlers: DocumentHandlers = {
        cachedKeys: () => fleet.idsWhere(({ documents }) => documents[name] !== null),
        onPut: (entry) => this.#onDocument(name, entry),
        onDelete: (key, how) => this.#onDocumentGone(name, key, how),
      };
      const hasMark = name === BUCKETS.deviceHeartbeat;
      inform(this.#documents.source(name), hasMark ? this.#stepMarker.handlersWith(handlers) : handlers);
    }
  }

  enqueue(id: string, priority?: Priority): void {
    this.#queue.add(id, priority);
  }

  /**
   * Called when the operator has read the record of how a device joined. Queues the device only if its `status.joined`
   * differs from that record. Otherwise the operator would needlessly queue nearly every device at startup.
   */
  onJoin(id: string): void {
    const { fleet, joins } = this.#context;
    const device = fleet.device(id)?.device;
    if (device && !sameJson(device.status?.joined, joins?.joinOf(id))) this.enqueue(id);
  }

  /** Queues every device for a new check after a reconnect, because heartbeat timeouts start over at that point. */
  resync(): void {
    for (const id of this.#context.fleet.deviceIds) this.enqueue(id);
  }

  get heartbeatIntervalMs(): number {
    return this.#context.bounds.heartbeatIntervalMs;
  }

  get hasSeenAll(): boolean {
    return this.#unseen.size === 0;
  }

  view(id: string): DeviceView | undefined {
    const record = this.#context.fleet.device(id);
    return record?.device ? this.#view(record.documents, record.device, record.groups) : undefined;
  }

  async readView(id: string): Promise<DeviceView | undefined> {
    const { groups } = this.#context;
    const [device, documents] = await Promise.all([readDevice(this.#context, id), this.#documents.readAll(id)]);
    if (device === null) return undefined;
    const names = await (await groups.read([id])).groupsOf(device);
    return this.#view(documents, device, names);
  }

  #view(documents: DeviceRecord["documents"], device: Device, names: Groups["names"]): DeviceView {
    const { status } = this.#plan(documents, device, { names }, false);
    return deviceViewOf(documents, device, status);
  }

  #onDevice({ key: id, resource, problem }: StoreEntry<"Device">): void {
    const { fleet, foreignWriteSettleMs, malformed } = this.#context;
    if (resource === undefined) {
      malformed.report(BUCKETS.resources, id, problem);
      return this.#uncache(id, problem);
    }
    fleet.watchedVersion = resource.metadata.resourceVersion;
    const change = this.#cache(resource);
    const record = fleet.device(id);
    if (record !== undefined) record.watched = resource;
    if (change === "status") this.#queue.addAfter(id, foreignWriteSettleMs);
    if (change !== "spec") return;
    this.#unseen.add(id);
    this.enqueue(id);
  }

  #onDeviceGone(id: string, how: Deletion): void {
    const { fleet, onPlacement } = this.#context;
    if (how === "deleted") fleet.markDeleted(id);
    this.#uncache(id, null);
    this.enqueue(id);
    onPlacement(id);
  }

  #onDocument(bucket: DeviceBucket, entry: BusEntry): void {
    const { fleet, interner, malformed } = this.#context;
    const id = malformed.decodeKey(bucket, entry.key, deviceId);
    if (id === undefined) return;
    const record = fleet.device(id);
    const before = record?.documents[bucket] ?? null;
    if (before !== null && isSameWrite(before, entry)) return;
    const document = decodeDeviceDocument(bucket, entry, interner);
    const upgradeBefore = record?.documents[BUCKETS.upgradeStatus]?.value;
    fleet.putDocument(bucket, id, document);
    if (bucket === BUCKETS.upgradeStatus) {
      this.#context.durations?.onUpgradeStatus(entry, upgradeBefore, record?.documents[bucket]?.value);
    }
    malformed.report(bucket, id, document.problem);
    const sharedIdChanged = document.beat !== undefined && fleet.putBeat(id, document.beat);
    // Notify the release controller at once, so that a failed upgrade can stop the rollout without waiting for this
    // device to be reconciled.
    if (bucket === BUCKETS.upgradeStatus) this.#context.releases.onDevice(id);
    // Most events are heartbeats that change nothing but a timestamp. Those need no reconcile.
    const isRoutine = bucket === BUCKETS.deviceHeartbeat && !affectsStatus(record?.device ?? null, before, document);
    if (bucket === BUCKETS.deviceHeartbeat && before === null) this.#context.onPresence?.(id);
    if (isRoutine && !sharedIdChanged) return;
    // Delay the reconcile until the throttle allows another status write. An upgrading device sends several reports in
    // quick succession, and one reconcile then handles them all.
    const waitMs = this.#throttle.waitMs(id);
    if (waitMs > 0) this.#queue.addAfter(id, waitMs);
    else this.enqueue(id);
  }

  #onDocumentGone(bucket: DeviceBucket, key: string, how: Deletion): void {
    const { fleet, malformed, onPlacement, time } = this.#context;
    if (bucket === BUCKETS.deviceHeartbeat && how !== "deleted") this.#heartbeatsLostAtMs = time.nowMs();
    const id = malformed.decodeKey(bucket, key, deviceId);
    if (id === undefined) return;
    fleet.putDocument(bucket, id, null);
    this.enqueue(id);
    // The operator treats a device as removed from the fleet only when both its Device and its `device-info` document
    // are gone. So when that document disappears, recheck which deployments the device should have.
    if (bucket === BUCKETS.deviceInfo) onPlacement(id);
  }

  async reconcile(id: string): Promise<number | null> {
    const { bounds, fleet, time } = this.#context;
    const { watchedSinceMs } = time;
    const record = fleet.device(id);
    if (!record?.device) this.#unseen.delete(id);
    if (record === undefined || record.deviceProblem !== null) return null;
    let device = record.device ?? await this.#create(record);
    if (device === null) return null;
    const reports = [record.documents[BUCKETS.deviceInfo], record.documents[BUCKETS.deviceHeartbeat]];
    if (reports.some((report) => isBlockedBy(report?.value ?? {}, "server-went-back"))) {
      this.#resumedAtMs ??= await readResumeTimeMs(await this.#context.bucket(BUCKETS.taskHistory)) ?? 0;
    }
    const groups = await this.#readGroups(device);
    this.#unseen.delete(id);
    this.#stepMarker.checkHeartbeat(record.documents[BUCKETS.deviceHeartbeat], bounds.staleAfterMs);
    let plan = this.#plan(record.documents, device, groups);
    this.#context.releases.onDevice(id, plan.releaseName);
    if (plan.attempt !== null || plan.withdraw) {
      const first = plan.statusFirst ? await this.#writeStatus(device, plan.status, watchedSinceMs) : {};
      if (first.retryMs !== undefined) return first.retryMs;
      // Take the Device from the cache again, because a status write changes its `resourceVersion`.
      device = record.device ?? device;
      if (!await this.#changeIntent(record, device, groups, first.observed === true)) return LOST_RACE_PAUSE_MS;
      plan = this.#plan(record.documents, device, groups);
      this.#context.releases.onDevice(id);
      // If the only news in the status is that an upgrade was requested, delay the write. An online device responds
      // within a moment, and one write then covers both the request and the response.
      if (onlyAnnouncesAttempt(device.status, plan)) this.#throttle.mark(id);
    }
    const isChanged = !sameJson(device.status, plan.status);
    const { retryMs = null } = isChanged ? await this.#writeStatus(device, plan.status, watchedSinceMs) : {};
    if (!await deliverMetering(this.#context, device, plan.status)) return LOST_RACE_PAUSE_MS;
    // If the group lookup failed, throw its error only now. It must block the device's upgrade, but not the status
    // update above.
    if (groups.error !== undefined) throw groups.error;
    return soonest(retryMs, plan.recheckAtMs === null ? null : Math.max(0, plan.recheckAtMs - time.nowMs()));
  }

  /**
   * Creates the Device resource for a device that has published a `device-info` document, even if somebody deleted that
   * resource before.
   */
  async #create({ id, documents }: DeviceRecord): Promise<Device | null> {
    if (documents[BUCKETS.deviceInfo] === null) return null;
    const { fleet, groups, isLost, joins, log, store } = this.#context;
    if (isLost?.(id)) {
      // Do not recreate a lost Device: it would have no groups, so the device would remove its containers.
      log.state(`lost ${id}`, "a device's resource is missing; apply or import it", { device: id }, "warn");
      return null;
    }
    // Before recreating a Device, check that its `device-info` document still exists. Both may have been deleted or
    // lost together, and the cache may not show that yet.
    const wasKnown = fleet.isDeleted(id) || fleet.lost.has(id);
    if (wasKnown && !await this.#documents.hasInfo(id)) return null;
    if (await joins?.isJoining(id)) return null;
    // Only a device with groups gets an upgrade intent, so an intent proves that this Device resource once existed. If
    // nobody deleted the resource, mark it as lost. The loss might have happened before this process started.
    if (documents[BUCKETS.upgradeIntent] && groups === deviceSpecGroups && !fleet.isDeleted(id)) {
      fleet.lost.set(id, true);
    }
    // Create the Device without groups. It shows up in lists, but gets nothing until a person adds it to a group.
    const spec = { groups: [], ...defined({ retired: joins?.retirementOf(id) }) };
    const cached = new CachedVersion(() => fleet.device(id)?.device);
    const written = await store.create("Device", { name: id, labels: {}, spec });
    if (wasObserved(written)) return null;
    if (written.ok) log.info("device created", { device: id });
    const device = written.ok ? written.resource : await store.get("Device", id);
    if (device !== null && cached.isUnchanged) this.#cache(device);
    return device;
  }

  async #readGroups(device: Device): Promise<Groups> {
    const { fleet, groups, requireGroupsNotLost } = this.#context;
    try {
      const names = await groups.groupsOf(device);
      requireGroupsNotLost?.(device);
      fleet.putGroups(device.metadata.name, names);
      return { names };
    } catch (error) {
      return { names: null, error };
    }
  }

  #plan(documents: DeviceRecord["documents"], device: Device, groups: Groups, isGated = true): DevicePlan {
    const { bounds, fleet, releases, time } = this.#context;
    const { watchedSinceMs } = time;
    const cached = fleet.device(device.metadata.name);
    const heartbeat = documents[BUCKETS.deviceHeartbeat];
    const intent = documents[BUCKETS.upgradeIntent];
    const facts: DeviceFacts = {
      nowMs: time.nowMs(),
      watchedSinceMs: watchedSinceMs === null ? null : Math.max(watchedSinceMs, this.#heartbeatsLostAtMs),
      resumedAtMs: this.#resumedAtMs,
      device,
      info: documents[BUCKETS.deviceInfo]?.value ?? null,
      // Pass on the arrival time even if the heartbeat is malformed, because it still shows that the device is alive.
      heartbeat: heartbeat === null ? null : { receivedAtMs: heartbeat.receivedAtMs, ...heartbeat.value },
      steppedAtMs: heartbeat === null ? undefined : steppedAtMs(heartbeat, fleet.clockStep),
      intent: intent === null
        ? null
        : { revision: intent.revision, attempt: intent.value, receivedAtMs: intent.receivedAtMs },
      upgrade: documents[BUCKETS.upgradeStatus]?.value ?? null,
      joined: this.#context.joins?.joinOf(device.metadata.name),
      idIsShared: isShared(cached?.beats),
      restarts: cached?.restarts,
      malformed: DEVICE_BUCKETS.flatMap((bucket) => {
        const problem = documents[bucket]?.problem;
        return problem === undefined ? [] : [`${bucket}: ${problem}`];
      }),
      groups: groups.names,
      groupsProblem: groups.error === undefined ? undefined : bounded(errorText(groups.error)),
      ...this.#context.otherFacts?.(device.metadata.name),
    };
    return planDevice(facts, {
      releases: [...fleet.releases],
      unreadable: fleet.unreadableReleases,
      agentSchemas: fleet.agentSchemas,
      gate: (release, candidate) =>
        isGated ? gateOf(releases.rollouts.of(release), release.spec, device.metadata.name, candidate) : "open",
    }, bounds);
  }

  /**
   * Writes or withdraws the intent, which is the request that tells a device to upgrade its agent. It first plans again
   * from fresh data, because the cache can be inconsistent. Each bucket has its own watch, so a new upgrade status can
   * arrive while the cached device info is still old.
   *
   * @param statusObserved True if the operator is read-only, and has printed the device's status instead of storing it
   * @returns false if the device must be reconciled again first
   */
  async #changeIntent(record: DeviceRecord, device: Device, groups: Groups, statusObserved: boolean): Promise<boolean> {
    const { fleet, releases } = this.#context;
    const [documents, isAuthorized] = await Promise.all([
      this.#documents.readForAttempt(record, this.#intents.takeLostRace(record.id)),
      deviceMatchesStore(this.#context, record.id, device, groups.names),
    ]);
    const { attempt, gate, releaseName = "", status, statusFirst, withdraw } = this.#plan(documents, device, groups);
    const revision = documents[BUCKETS.upgradeIntent]?.revision ?? null;
    const release = fleet.release(releaseName);
    if (withdraw && revision !== null) {
      // Before withdrawing the upgrade, check that the cached rollout is current. Another instance of the operator may
      // have just allowed this device to upgrade.
      if (release && status.desiredReason === gate && !await releases.matchesStore(release, true)) return false;
      return await this.#intents.withdraw(record.id, revision);
    }
    if (attempt === null || release === undefined) return true;
    // Do not request another upgrade until the last failure is saved in the Device's status. The device's next report
    // would overwrite the only record of that failure.
    if (statusFirst && !statusObserved) return false;
    if (!isAuthorized || !await releases.matchesStore(release, false)) return false;
    const attemptId = attemptIdOf(release, attempt, status.upgrade?.attemptId);
    return await this.#intents.write(attemptId, attempt, revision, releaseName);
  }

  /**
   * Writes a device's status. Caches the result unless the watch reported a change meanwhile.
   *
   * @param watchedSinceMs The start of the operator's unbroken contact with NATS, read before it planned the status. If
   * that contact has broken, the operator might have missed heartbeats, so it does not mark an online device as silent
   * @returns `retryMs` if the write was throttled or lost a race
   */
  async #writeStatus(
    device: Device,
    status: DeviceStatus,
    watchedSinceMs: number | null,
  ): Promise<{ retryMs?: number; observed?: true }> {
    const { fleet, store, time } = this.#context;
    const { name, resourceVersion } = device.metadata;
    const retryMs = this.#throttle.waitMs(name);
    if (retryMs > 0) return { retryMs };
    const fallsSilent = device.status?.liveness === "Online" && status.liveness !== "Online";
    if (fallsSilent && !await time.confirm(watchedSinceMs)) return { retryMs: LOST_RACE_PAUSE_MS };
    this.#throttle.mark(name);
    const cached = new CachedVersion(() => fleet.device(name)?.device);
    const written = await store.replaceStatus("Device", name, status, resourceVersion);
    if (wasObserved(written)) return { observed: true };
    const newest = written.ok ? written.resource : await store.get("Device", name);
    if (cached.isUnchanged) {
      if (newest === null) this.#uncache(name, null);
      else this.#cache(newest);
    }
    return written.ok ? {} : { retryMs: this.#throttle.waitMs(name) };
  }

  #cache(device: Device): ResourceChange {
    const { fleet, onPlacement, onPresence, releases } = this.#context;
    const before = fleet.device(device.metadata.name)?.device?.status;
    const { arch, inventory, liveness, localHold: holdBefore, workloads } = before ?? {};
    const { change, releases: recounted } = fleet.putDevice(device);
    for (const name of recounted) releases.enqueue(name);
    const isAltered = arch !== device.status?.arch || !sameJson(workloads, device.status?.workloads) ||
      inventory?.timeZone !== device.status?.inventory?.timeZone ||
      cutsLongStops(before) !== cutsLongStops(device.status) ||
      !sameJson(deviceFault(before), deviceFault(device.status));
    if (change === "spec" || holdBefore?.until !== device.status?.localHold?.until) onPlacement(device.metadata.name);
    else if (liveness !== device.status?.liveness || isAltered) onPresence?.(device.metadata.name);
    if (change !== "none") releases.onDevice(device.metadata.name, device.status?.desiredRelease);
    return change;
  }

  #uncache(id: string, problem: string | null): void {
    const { fleet, releases } = this.#context;
    for (const name of fleet.dropDevice(id, problem)) releases.enqueue(name);
    releases.onDevice(id);
  }
}
