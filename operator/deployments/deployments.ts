/**
 * The deployment controller: watches deployments, desired state and the devices' reports, enqueues the devices that a
 * change affects, and writes each deployment's status.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeError } from "../../contracts/codec.ts";
import {
  type FleetDeployment,
  type FleetDeploymentSpec,
  type FleetDeploymentStatus,
  GENERATION_TOKEN,
} from "../../contracts/fleet_deployment.ts";
import { deviceId, uuid } from "../../contracts/formats.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { workloadProblems } from "../../contracts/workload_rules.ts";
import {
  acceptedCondition,
  type ConditionInput,
  isRefusal,
  nextConditions,
  offlineTargetsLeft,
  stalled,
} from "../../fleet/conditions.ts";
import type { DeploymentFigures } from "../../fleet/deployments/deployment_counts.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { type StoreEntry, storeSource } from "../../fleet/stores/store_source.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Deletion } from "../../lib/informer.ts";
import { DeploymentCache, readEntry, readGeneration, readReport, splitKey } from "../cache/deployment_cache.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { StatusWriter } from "../controller/status_write.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";
import { DesiredStateReconciler } from "./desired_state_reconciler.ts";

/**
 * Prefix of a marker in the device queue; no device id can start with it. The marker is enqueued behind all devices that
 * a deployment affects, so the deployment is placed when the marker comes up.
 */
const PLACED_MARK = "=";

/** How often, at most, to check whether the targets that a deployment waits for have gone offline or come back. */
const OFFLINE_LOOK_MIN_MS = 1_000;
/** Each check scans the fleet, and goes on for as long as a target is offline. So a larger fleet is checked less often. */
const OFFLINE_LOOK_MS_PER_DEVICE = 0.3;

/** Reconciles deployments by name, and the desired state of devices by id. */
export class Deployments {
  readonly #context: OperatorContext;
  readonly #cache: DeploymentCache;
  readonly #desired: DesiredStateReconciler;
  readonly #status: StatusWriter<"FleetDeployment">;
  readonly #devices: Queue;
  readonly #deployments: Queue;
  /** Markers that have come up once. They go round again so that reconciles still in flight can finish. */
  readonly #almostPlaced = new Set<string>();

  constructor(context: OperatorContext, cache: DeploymentCache = new DeploymentCache()) {
    const { bucket, inform, queue, store } = this.#context = context;
    this.#cache = cache;
    this.#desired = new DesiredStateReconciler(context, cache, (uid) => this.#enqueueByUid(uid));
    this.#status = new StatusWriter("FleetDeployment", context, (written) => cache.putDeployment(written));
    this.#devices = queue("desired-state", (key) => this.#reconcileDeviceOrMarker(key));
    this.#deployments = queue("deployment", (name) => this.reconcile(name));
    inform(bucketSource(BUCKETS.desiredState, () => bucket(BUCKETS.desiredState), ">"), {
      cachedKeys: () => cache.desiredKeys(),
      onPut: (entry) => this.#onDesired(entry),
      onDelete: (key, how) => this.#onDesiredGone(key, how),
    });
    inform(bucketSource(BUCKETS.deploymentStatus, () => bucket(BUCKETS.deploymentStatus), ">"), {
      cachedKeys: () => cache.reportKeys(),
      onPut: (entry) => this.#onReport(entry.key, entry),
      onDelete: (key) => this.#onReport(key, null),
    });
    // Last, so that each deployment finds all of its devices in the cache.
    inform(storeSource(store, "FleetDeployment"), {
      cachedKeys: () => new Set([...cache.deployments].map(({ name }) => name)),
      onPut: (entry) => this.#onDeployment(entry),
      onDelete: (name, how) => this.#onDeploymentGone(name, how === "deleted"),
    });
  }

  enqueueDevice(id: string): void {
    this.#devices.add(id);
  }

  /** Enqueues every device after an outage, including those known only by their entries. */
  resync(): void {
    for (const id of this.#context.fleet.deviceIds) this.enqueueDevice(id);
    for (const id of this.#cache.deviceIds) this.enqueueDevice(id);
  }

  /** Writes the status of a deployment; see {@link Reconcile}. */
  async reconcile(name: string): Promise<number | null> {
    const deployment = this.#cache.named(name);
    if (deployment === undefined) return null;
    const { generation, resource, uid } = deployment;
    const placing = this.#cache.placing.has(name);
    // An operator restart must not send a placed deployment back to `Placing`.
    if (placing && wasPlaced(resource)) return null;
    const { fleet, statusWriteIntervalMs, time } = this.#context;
    const nowMs = time.nowMs();
    const counts = this.#cache.counts.countsOf(uid, generation);
    const excusesOffline = resource.spec.waitForOffline === false && counts.pending > 0;
    // Spares the scan while the status cannot be written anyway.
    const waitMs = excusesOffline ? this.#status.throttle.waitMs(resource.metadata.uid) : 0;
    if (waitMs > 0) return waitMs;
    const isDue = (id: string) => {
      const device = fleet.device(id)?.device;
      return device?.status?.liveness === "Online" && !isOnHold(device, nowMs);
    };
    const status = nextDeploymentStatus(resource.status, {
      nowMs,
      generation: resource.metadata.generation,
      spec: resource.spec,
      counts,
      placing,
      areAllPendingOffline: excusesOffline && !this.#cache.pending(uid, generation).some(isDue),
      lastError: this.#cache.counts.lastErrorOf(uid, generation),
    });
    const retryMs = await this.#status.write(resource, status);
    if (retryMs !== null || !excusesOffline) return retryMs;
    return Math.max(statusWriteIntervalMs, OFFLINE_LOOK_MIN_MS, fleet.size * OFFLINE_LOOK_MS_PER_DEVICE);
  }

  async #reconcileDeviceOrMarker(key: string): Promise<number | null> {
    if (!key.startsWith(PLACED_MARK)) return await this.#desired.reconcile(key);
    const name = key.slice(PLACED_MARK.length);
    if (!this.#almostPlaced.delete(name)) {
      this.#almostPlaced.add(name);
      return LOST_RACE_PAUSE_MS;
    }
    if (this.#cache.placing.delete(name)) this.#deployments.add(name);
    return null;
  }

  #onDeployment({ key: name, resource, problem }: StoreEntry<"FleetDeployment">): void {
    const { fleet, foreignWriteSettleMs, malformed } = this.#context;
    malformed.report(BUCKETS.resources, name, problem);
    if (resource === undefined) return this.#onDeploymentGone(name, false);
    this.#desired.forget(name);
    const before = this.#cache.named(name);
    const change = this.#cache.putDeployment(resource);
    if (change === "status") this.#deployments.addAfter(name, foreignWriteSettleMs);
    if (change !== "spec") return;
    this.#cache.placing.add(name);
    this.#deployments.add(name);
    const groups = [...before?.spec.allowedGroups ?? [], ...resource.spec.allowedGroups];
    for (const id of fleet.devicesIn(groups)) this.enqueueDevice(id);
    for (const id of this.#cache.holders(name, resourceIdentity(resource.metadata).uid)) this.enqueueDevice(id);
    this.#devices.add(PLACED_MARK + name);
  }

  #onDeploymentGone(name: string, isDeleted: boolean): void {
    this.#desired.forget(name);
    const before = this.#cache.named(name);
    this.#cache.dropDeployment(name, isDeleted);
    if (isDeleted) {
      for (const id of this.#cache.holders(name, before?.uid)) this.enqueueDevice(id);
    } else if (before !== undefined) {
      const message = "a deployment is missing or unreadable; its devices keep running it";
      this.#context.log.state(`deployment ${name}`, message, { deployment: name }, "warn");
    }
  }

  #onDesired(entry: BusEntry): void {
    const { interner, malformed } = this.#context;
    const key = malformed.decodeKey(BUCKETS.desiredState, entry.key, desiredKey);
    if (key === undefined) return;
    const [id, token] = key;
    if (this.#cache.desiredRevision(id, token) === entry.revision) return;
    if (token === GENERATION_TOKEN) {
      const { held, problem } = readGeneration(entry);
      malformed.report(BUCKETS.desiredState, entry.key, problem);
      this.#cache.putGeneration(id, held);
    } else {
      const { held, problem } = readEntry(entry, token, interner);
      malformed.report(BUCKETS.desiredState, entry.key, problem);
      if (this.#cache.putEntry(id, interner.text(token), held)) this.#enqueueByUid(token);
    }
    this.#enqueueDeviceLater(id);
  }

  #onDesiredGone(rawKey: string, how: Deletion): void {
    const key = this.#context.malformed.decodeKey(BUCKETS.desiredState, rawKey, desiredKey);
    if (key === undefined) return;
    const [id, token] = key;
    if (this.#cache.desiredRevision(id, token) === undefined) return;
    if (token === GENERATION_TOKEN) this.#cache.putGeneration(id, null);
    else if (this.#cache.putEntry(id, token, null)) this.#enqueueByUid(token);
    // A key that the bucket lost is no other operator's write, so there is nothing to wait for.
    if (how === "vanished") this.enqueueDevice(id);
    else this.#enqueueDeviceLater(id);
  }

  /** @param entry Null if the report is gone */
  #onReport(rawKey: string, entry: BusEntry | null): void {
    const { interner, malformed } = this.#context;
    const key = malformed.decodeKey(BUCKETS.deploymentStatus, rawKey, reportKey);
    if (key === undefined) return;
    const [id, uid] = key;
    if (entry !== null && this.#cache.reports(id).get(uid)?.revision === entry.revision) return;
    const read = entry === null ? null : readReport(entry, id, uid, interner);
    const recounted = this.#cache.putReport(id, interner.text(uid), read?.held ?? null);
    if (recounted === null) {
      return malformed.report(BUCKETS.deploymentStatus, rawKey, "the device has too many reports");
    }
    malformed.report(BUCKETS.deploymentStatus, rawKey, read?.problem);
    if (recounted) this.#enqueueByUid(uid);
    // A device's reports decide whether it may get its first generation.
    if (this.#cache.held(id).generation === null) this.#enqueueDeviceLater(id);
  }

  #enqueueDeviceLater(id: string): void {
    this.#devices.addAfter(id, this.#context.foreignWriteSettleMs);
  }

  #enqueueByUid(uid: string): void {
    const name = this.#cache.nameOf(uid);
    if (name !== undefined) this.#deployments.add(name);
  }
}

/** Accepts any token: a device counts every key under its id, so the operator must too. */
function desiredKey(key: string, field: string): [id: string, token: string] {
  const [id, token] = splitKey(key);
  if (token === "") throw decodeError(field, "names no deployment");
  return [deviceId(id, field), token];
}

function reportKey(key: string, field: string): [id: string, uid: string] {
  const [id, token] = splitKey(key);
  return [deviceId(id, field), uuid(token, field)];
}

/** Whether the stored status says that this generation has been placed on its devices. */
function wasPlaced({ metadata, status }: FleetDeployment): boolean {
  if (status?.observedGeneration !== metadata.generation || isRefusal(status)) return false;
  return status.conditions?.some(({ type, reason }) =>
    (type === "Ready" || type === "Reconciling") && reason !== "Placing"
  ) === true;
}

/** The inputs of a deployment's status. */
export interface DeploymentStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: FleetDeploymentSpec;
  readonly counts: DeploymentFigures;
  /** Whether some affected devices have not been reconciled since the spec changed. */
  readonly placing: boolean;
  /** Set only under `waitForOffline: false`. A target on hold counts as offline. */
  readonly areAllPendingOffline?: boolean;
  readonly lastError?: string | undefined;
}

/** Counts, the latest error, and conditions that say in one line what is stuck. */
export function nextDeploymentStatus(
  previous: FleetDeploymentStatus | undefined,
  facts: DeploymentStatusFacts,
): FleetDeploymentStatus {
  const { counts: { targets, ready, failed, pending }, generation, lastError, nowMs, spec } = facts;
  // One target must be ready, or nothing would show that the containers work.
  const isOnlyOfflineLeft = facts.areAllPendingOffline && !facts.placing && ready > 0 && failed === 0;
  // Devices try again, so a failure is final only if the workload breaks a rule that the API server does not check.
  const [problem] = failed > 0 ? workloadProblems(spec.podmanV0, "spec.podmanV0") : [];
  const stated = [
    acceptedCondition(spec, "deployment"),
    isOnlyOfflineLeft ? offlineTargetsLeft(readyCondition(facts).message) : readyCondition(facts),
    progressing(facts),
    degraded(facts),
    ...problem === undefined ? [] : [stalled("InvalidWorkload", problem.message)],
  ];
  return {
    targets,
    ready,
    failed,
    pending,
    ...(lastError === undefined ? {} : { lastError }),
    conditions: nextConditions(previous?.conditions, stated, nowMs, generation),
    observedGeneration: generation,
  };
}

function readyCondition({ counts: { targets, ready }, placing }: DeploymentStatusFacts): ConditionInput {
  const done = targets > 0 && ready === targets && !placing;
  const reason = placing ? "Placing" : targets === 0 ? "NoTargets" : done ? "AllReady" : "NotAllReady";
  const message = targets === 0 && !placing
    ? "it is placed on no device"
    : `${ready} of ${targets} targets are ready${placing ? ", and placement is still in progress" : ""}`;
  return { type: "Ready", status: done ? "True" : "False", reason, message };
}

function progressing({ counts: { pending, failed }, placing }: DeploymentStatusFacts): ConditionInput {
  const message = `${pending} pending${failed === 0 ? "" : `, ${failed} failed and tried again`}`;
  if (placing) return { type: "Progressing", status: "True", reason: "Placing", message };
  if (pending > 0) return { type: "Progressing", status: "True", reason: "Pending", message };
  return { type: "Progressing", status: "False", reason: "NothingLeft", message };
}

function degraded({ counts: { failed } }: DeploymentStatusFacts): ConditionInput {
  if (failed === 0) {
    return { type: "Degraded", status: "False", reason: "NoFailures", message: "no target has failed" };
  }
  return { type: "Degraded", status: "True", reason: "DevicesFailed", message: `${failed} failed` };
}
