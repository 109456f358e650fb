/**
 * The deployment controller: watches deployments, desired state and the devices' reports, enqueues the devices that a
 * change affects, advances each rollout and writes the status.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeError } from "../../contracts/codec.ts";
import type { ValueRound } from "../../contracts/deployment_rollout.ts";
import { type FleetDeployment, GENERATION_TOKEN } from "../../contracts/fleet_deployment.ts";
import { deviceId, uuid } from "../../contracts/formats.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { isRefusal } from "../../fleet/conditions.ts";
import { deploymentSnapshot, roundRecord, versionedDeployment } from "../../fleet/deployments/history.ts";
import { hasAnswered, isOnlyValues } from "../../fleet/deployments/rollout.ts";
import { type StoreEntry, storeSource } from "../../fleet/stores/store_source.ts";
import { soonest } from "../../lib/async.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Deletion } from "../../lib/informer.ts";
import { DeploymentCache, deviceEntry, splitKey } from "../cache/deployment_cache.ts";
import { readEntry, readGeneration, readReport } from "../cache/deployment_documents.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { StatusWriter } from "../controller/status_write.ts";
import { RolloutHistory } from "../rollout/history.ts";
import { LOST_RACE_PAUSE_MS, type Priority } from "../runtime/work_queue.ts";
import { Secrets } from "../secrets/secrets.ts";
import { nextDeploymentStatus } from "./deployment_status.ts";
import { DesiredStateReconciler } from "./desired_state_reconciler.ts";
import { Staging } from "./staging.ts";

/**
 * Prefix of a marker in the device queue; no device id can start with it. The marker is enqueued behind all devices that
 * a deployment affects, so the deployment is placed when the marker comes up.
 */
const PLACED_MARK = "=";

/** The operator's context, and the interval that the default soak follows from. */
export interface DeploymentsContext extends OperatorContext {
  readonly heartbeatIntervalMs: number;
  /** An entry of a device's desired state was written. */
  readonly onEntry?: (id: string) => void;
}

/** Reconciles deployments by name, and the desired state of devices by id. */
export class Deployments {
  readonly #context: DeploymentsContext;
  readonly #cache: DeploymentCache;
  readonly #secrets: Secrets;
  readonly #staging: Staging;
  readonly #history: RolloutHistory;
  readonly #desired: DesiredStateReconciler;
  readonly #status: StatusWriter<"FleetDeployment">;
  readonly #devices: Queue;
  readonly #deployments: Queue;
  /** Markers that have come up once. They go round again so that reconciles still in flight can finish. */
  readonly #almostPlaced = new Set<string>();
  /** Deployments that were under way before this operator saw them, or have begun a round, until they are placed. */
  readonly #resuming = new Set<string>();
  readonly #unreadable = new Set<string>();

  constructor(context: DeploymentsContext, cache: DeploymentCache = new DeploymentCache()) {
    const { bucket, inform, queue, store, time } = this.#context = context;
    this.#cache = cache;
    const secrets = this.#secrets = new Secrets(context, {
      onRecord: ({ device, group = "" }) => {
        for (const id of device === undefined ? context.fleet.devicesIn([group]) : [device]) this.enqueueDevice(id);
      },
      onDelivery: (id) => this.#enqueueDeviceLater(id),
    });
    this.#staging = new Staging({
      ...context,
      secrets,
      onRound: (name, round) => this.#onRound(name, round),
      enqueue: (name) => this.#deployments.add(name),
      enqueueDevice: (id, priority) => this.enqueueDevice(id, priority),
    }, cache);
    this.#history = new RolloutHistory(context, {
      kind: "FleetDeployment",
      names: () => Array.from(cache.deployments, ({ name }) => name),
      resource: (name) => {
        const known = cache.named(name);
        return this.#unreadable.has(name) ? "unreadable" : known && versionedDeployment(known.resource);
      },
      hasTargets: (name) => cache.hasTurns(name),
      snapshots: (names) =>
        names.flatMap((name) => cache.named(name) ?? []).map((known) =>
          deploymentSnapshot(known, cache.contributions(known.uid), time.nowMs())
        ),
    });
    this.#desired = new DesiredStateReconciler(
      { ...context, secrets },
      cache,
      this.#staging,
      (uid) => this.#enqueueByUid(uid),
    );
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
      onDelete: (name, how) => this.#onDeploymentGone(name, how),
    });
  }

  enqueueDevice(id: string, priority?: Priority): void {
    this.#devices.add(id, priority);
  }

  /** A device has come or gone. If its desired state is lost, it first gets a moment to report what it runs. */
  onPresence(id: string): void {
    if (this.#cache.held(id).generation === null && this.#cache.reports(id).size > 0) this.#enqueueDeviceLater(id);
    else this.enqueueDevice(id);
  }

  /** When a device was last sent an entry that it has not answered; 0 if there is none. */
  unansweredAtMs(id: string): number {
    let atMs = 0;
    for (const [uid, held] of this.#cache.held(id).entries) {
      const entry = deviceEntry(held);
      if (entry && !hasAnswered(entry, this.#cache.reports(id).get(uid))) atMs = Math.max(atMs, entry.receivedAtMs);
    }
    return atMs;
  }

  /** Enqueues every device after an outage, including those known only by their entries. */
  resync(): void {
    for (const id of this.#context.fleet.deviceIds) this.enqueueDevice(id);
    for (const id of this.#cache.deviceIds) this.enqueueDevice(id);
  }

  /** Advances a deployment's rollout and writes its status; see {@link Reconcile}. */
  async reconcile(name: string): Promise<number | null> {
    const deployment = this.#cache.named(name);
    if (deployment === undefined) return await this.#cleanUp(name);
    // The brake would judge by the few devices that a starting operator has looked at.
    if (this.#resuming.has(name)) return null;
    const retryMs = await this.#staging.step(deployment);
    // A bad secret says nothing against the workload, which must stay one to go back to.
    if (!isOnlyValues(this.#staging.staged(deployment))) {
      this.#history.onDeaths(name, this.#staging.rollouts.deaths(deployment.resource));
      this.#history.onVerdict(name, this.#staging.verdict(deployment));
    }
    return soonest(retryMs, await this.#writeStatus(name));
  }

  async #writeStatus(name: string): Promise<number | null> {
    const deployment = this.#cache.named(name);
    const rollout = deployment && this.#staging.summary(deployment);
    // A status without a rollout would pass for that of an older operator, whose deployments have no waves.
    if (deployment === undefined || rollout === undefined) return null;
    const { identity, resource, uid, workloadGeneration } = deployment;
    const placing = this.#cache.placing.has(name);
    // An operator restart must not send a placed deployment back to `Placing`.
    if (placing && wasPlaced(resource)) return null;
    const staged = this.#staging.staged(deployment);
    const status = nextDeploymentStatus(resource.status, {
      nowMs: this.#context.time.nowMs(),
      generation: resource.metadata.generation,
      spec: resource.spec,
      counts: this.#cache.countsOf(deployment),
      placing,
      rollout,
      isUnderWay: !Iterator.from(this.#cache.rollouts.inLine(name, "underWay")).next().done,
      workloadGeneration,
      lastGoodGeneration: staged.good[0]?.generation,
      valueChange: isOnlyValues(staged) && !staged.round.isGood ? staged.round.change : undefined,
      secretProblems: this.#cache.values.problemsOf(name),
      lastError: this.#cache.counts.lastErrorOf(uid, identity),
    });
    return await this.#status.write(resource, status);
  }

  /** A deployment that is only lost or unreadable keeps its records while devices have it: it may come back. */
  async #cleanUp(name: string): Promise<null> {
    const isGone = this.#cache.isDeleted(name) ||
      (!this.#unreadable.has(name) && this.#cache.holders(name, undefined).next().done);
    if (isGone) await this.#staging.remove(name);
    return null;
  }

  async #reconcileDeviceOrMarker(key: string): Promise<number | null> {
    if (!key.startsWith(PLACED_MARK)) return await this.#desired.reconcile(key);
    const name = key.slice(PLACED_MARK.length);
    if (!this.#almostPlaced.delete(name)) {
      this.#almostPlaced.add(name);
      return LOST_RACE_PAUSE_MS;
    }
    this.#resuming.delete(name);
    if (this.#cache.placing.delete(name)) this.#deployments.add(name);
    return null;
  }

  #onDeployment({ key: name, resource, problem }: StoreEntry<"FleetDeployment">): void {
    const { fleet, foreignWriteSettleMs, malformed } = this.#context;
    malformed.report(BUCKETS.resources, name, problem);
    if (resource === undefined) return this.#onDeploymentGone(name, "unreadable");
    this.#desired.forget(name);
    this.#unreadable.delete(name);
    const before = this.#cache.named(name);
    this.#history.beforeChange(name, before?.resource ?? null, resource);
    if (before === undefined && resource.status?.rollout !== undefined) this.#resuming.add(name);
    const change = this.#cache.putDeployment(resource);
    if (change === "status") this.#deployments.addAfter(name, foreignWriteSettleMs);
    if (change !== "spec") return;
    this.#cache.placing.add(name);
    this.#deployments.add(name);
    const groups = [...before?.spec.allowedGroups ?? [], ...resource.spec.allowedGroups];
    for (const id of fleet.devicesIn(groups)) this.enqueueDevice(id, "low");
    for (const id of this.#cache.holders(name, resourceIdentity(resource.metadata).uid)) this.enqueueDevice(id, "low");
    this.#devices.add(PLACED_MARK + name);
  }

  /** The rollout waits for every device's plan, so that those that have a bad change keep their places. */
  #onRound(name: string, round: ValueRound | undefined): void {
    const known = this.#cache.named(name);
    if (known && round) this.#history.record(...roundRecord(known.resource, round, this.#secrets.catalog));
    this.#resuming.add(name);
    this.#cache.placing.add(name);
    this.#almostPlaced.delete(name);
    this.#devices.add(PLACED_MARK + name);
  }

  #onDeploymentGone(name: string, how: Deletion | "unreadable"): void {
    const isDeleted = how === "deleted";
    this.#desired.forget(name);
    const before = this.#cache.named(name);
    if (isDeleted) this.#history.beforeChange(name, before?.resource ?? null, null);
    this.#unreadable[how === "unreadable" ? "add" : "delete"](name);
    this.#resuming.delete(name);
    this.#cache.dropDeployment(name, isDeleted);
    if (isDeleted) {
      for (const id of this.#cache.holders(name, before?.uid)) this.enqueueDevice(id);
      this.#deployments.add(name);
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
    if (token !== GENERATION_TOKEN) this.#context.onEntry?.(id);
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
    // A device's reports decide whether it may get its first generation, and what it runs until its turn.
    const { entries, generation } = this.#cache.held(id);
    const { identity, values } = entries.get(uid)?.content ?? {};
    const isOfEarlier = identity !== this.#cache.named(this.#cache.nameOf(uid) ?? "")?.identity;
    if (generation === null || isOfEarlier || values !== undefined) this.#enqueueDeviceLater(id);
  }

  #enqueueDeviceLater(id: string): void {
    this.#devices.addAfter(id, this.#context.foreignWriteSettleMs);
  }

  #enqueueByUid(uid: string): void {
    const name = this.#cache.nameOf(uid);
    if (name === undefined) return;
    this.#deployments.add(name);
    this.#history.onCounts(name);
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
