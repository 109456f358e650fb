/**
 * The controller for FleetDeployment resources. It watches the deployments, what each device should run, and what each
 * device reports. After a change it updates the affected devices, advances the rollout and writes the deployment's
 * status.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeError } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { GENERATION_TOKEN } from "../../contracts/deployments/fleet_deployment.ts";
import { deviceId, uuid } from "../../contracts/core/formats.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { roundRecord, versionedDeployment } from "../../fleet/deployments/deployment_history.ts";
import { wasPlaced } from "../../fleet/deployments/removal.ts";
import { changedImagesOf } from "../../fleet/deployments/staged_deployment.ts";
import { type DeviceState, deviceStateAt } from "../../fleet/devices/health/device_state.ts";
import { bestStateOf } from "../../fleet/status/outages.ts";
import type { UnreadableResource } from "../../fleet/ports/resource_store.ts";
import { type StoreEntry, storeSource } from "../../fleet/stores/store_source.ts";
import { soonest } from "../../lib/async.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Deletion } from "../../lib/informer.ts";
import { DeploymentCache, type KnownDeployment, splitKey } from "../cache/deployment_cache.ts";
import { readEntry, readGeneration, readReport } from "../cache/deployment_documents.ts";
import type { Queue } from "../controller/context.ts";
import { StatusWriter } from "../controller/status_write.ts";
import { Removals } from "../placement/removals.ts";
import { RolloutHistory } from "../rollout/rollout_recorder.ts";
import type { RolloutContext } from "../rollout/rollouts.ts";
import type { Priority } from "../runtime/work_queue.ts";
import { Secrets } from "../secrets/secrets.ts";
import { nextDeploymentStatus } from "./deployment_status.ts";
import { DesiredStateReconciler } from "./desired_state_reconciler.ts";
import { Staging } from "./staging.ts";

export interface DeploymentsContext extends Omit<RolloutContext, "enqueue" | "enqueueDevice"> {
  /** Called with a device's id when a deployment in that device's desired state is added, updated or removed. */
  readonly onEntry?: (id: string) => void;
  /** Called with a device's id when the health of its deployments changes. */
  readonly onHealth?: (id: string) => void;
}

/**
 * How often to recheck a deployment while none of its devices is up and some are `excused`, in ms. A device is excused
 * while it has a good reason not to be up, such as being off overnight. No event marks the end of that period, so it
 * takes polling.
 */
const EXCUSE_POLL_MS = 60_000;

/** Reconciles deployments by name, and the desired state of devices by id. */
export class Deployments {
  readonly #context: DeploymentsContext;
  readonly #cache: DeploymentCache;
  readonly #secrets: Secrets;
  readonly #staging: Staging;
  readonly #removals: Removals;
  readonly #history: RolloutHistory;
  readonly #desired: DesiredStateReconciler;
  readonly #status: StatusWriter<"FleetDeployment">;
  readonly #devices: Queue;
  readonly #deployments: Queue;
  readonly #unreadable = new Set<string>();

  constructor(context: DeploymentsContext, cache: DeploymentCache = new DeploymentCache()) {
    const { bucket, inform, queue, store } = this.#context = context;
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
      onRound: (resource, round) => this.#history.record(...roundRecord(resource, round, secrets.catalog)),
      onOutcome: (name, outcome) => this.#history.onOutcome(name, outcome),
      enqueue: (name) => this.#deployments.add(name),
      enqueueDevice: (id, priority) => this.enqueueDevice(id, priority),
    }, cache);
    this.#removals = new Removals({ ...context, enqueueDevice: (id) => this.enqueueDevice(id, "low") }, cache);
    this.#history = new RolloutHistory(context, {
      kind: "FleetDeployment",
      names: () => Array.from(cache.deployments, ({ name }) => name),
      resource: (name) => {
        const known = cache.named(name);
        return this.#unreadable.has(name) ? "unreadable" : known && versionedDeployment(known.resource);
      },
      hasTargets: (name) => Boolean((cache.surveys.get(name)?.counts ?? cache.named(name)?.resource.status)?.targets),
      count: (names) =>
        names.flatMap((name) => {
          const [known, survey] = [cache.named(name), cache.surveys.get(name)];
          return known && survey ? { resource: versionedDeployment(known.resource), tally: survey.tally } : [];
        }),
    });
    this.#desired = new DesiredStateReconciler(
      { ...context, secrets },
      cache,
      this.#staging,
      (id, uid) => this.#touch(id, cache.nameOf(uid)),
    );
    this.#status = new StatusWriter("FleetDeployment", context, {
      get: ({ name }) => cache.named(name)?.resource,
      put: (written) => cache.putDeployment(written),
    });
    this.#devices = queue("desired-state", (id) => this.#reconcileDevice(id));
    this.#deployments = queue("deployment", (name) => this.reconcile(name));
    inform(bucketSource(BUCKETS.desiredState, () => bucket(BUCKETS.desiredState), ">"), {
      cachedKeys: () => cache.desiredKeys(),
      onPut: (entry) => this.#onDesired(entry.key, entry),
      onDelete: (key, how) => this.#onDesired(key, null, how),
    });
    inform(bucketSource(BUCKETS.deploymentStatus, () => bucket(BUCKETS.deploymentStatus), ">"), {
      cachedKeys: () => cache.reportKeys(),
      onPut: (entry) => this.#onReport(entry.key, entry),
      onDelete: (key) => this.#onReport(key, null),
    });
    // Start this watch last, so that the watches above have cached the devices' data before any deployment is handled.
    inform(storeSource(store, "FleetDeployment"), {
      cachedKeys: () => new Set([...cache.deployments].map(({ name }) => name)),
      onPut: (entry) => this.#onDeployment(entry),
      onDelete: (name, how) => this.#onDeploymentGone(name, how),
    });
  }

  enqueueDevice(id: string, priority?: Priority): void {
    this.#devices.add(id, priority);
  }

  /**
   * Queues a device for reconciling after its online state or capabilities change. If NATS has reports from the device
   * but no desired state, this waits a moment first, so that the device can report everything that it runs.
   */
  onPresence(id: string): void {
    if (this.#cache.desiredState(id).generation === null && this.#cache.reports(id).size > 0) {
      this.#enqueueDeviceLater(id);
    } else this.enqueueDevice(id);
  }

  /**
   * Queues every device for reconciling after an outage, including those that have data in NATS but no Device resource.
   */
  resync(): void {
    for (const id of this.#context.fleet.deviceIds) this.enqueueDevice(id);
    for (const id of this.#cache.deviceIds) this.enqueueDevice(id);
  }

  /**
   * Advances a deployment's rollout and writes its status. Returns the ms until it should run again, or null if no
   * timer is needed.
   */
  async reconcile(name: string): Promise<number | null> {
    const deployment = this.#cache.named(name);
    if (deployment === undefined) return await this.#cleanUp(name);
    const removalMs = this.#removals.review(deployment.resource);
    return soonest(removalMs, await this.#staging.step(deployment), await this.#writeStatus(name));
  }

  async #writeStatus(name: string): Promise<number | null> {
    const [known, survey] = [this.#cache.named(name), this.#cache.surveys.get(name)];
    // Wait until the rollout of the current spec has begun. A status without `rollout` would make clients think that an
    // old operator version is deploying to all devices at once.
    if (known === undefined || survey === undefined || !this.#staging.isCurrent(known.resource)) return null;
    const { identity, resource, workloadGeneration } = known;
    // The status says `Placing` while the set of targets can still change, for example because some devices' groups
    // have not been looked up yet. Once `Placing` has ended, only a new spec can start it again.
    const { placement, reason, retained } = this.#cache.removals.get(name) ?? {};
    const placing = !wasPlaced(resource) &&
      (survey.isRemoving || reason === "undecided" || !this.#context.hasSeenAll());
    const deployment = this.#staging.staged(resource);
    const { shown = "version" } = survey;
    const record = deployment.records[shown];
    if (record === undefined) return null;
    // A deployment has separate rollouts for its spec and its secrets. Report the latest start time of either, because
    // a wait in `fleetctl` learns from `startedAt` that the status covers a new secret or label.
    const startedAt = Object.values(deployment.records).map((one) => one?.startedAt ?? "").sort().at(-1) ?? "";
    const given = defined({
      rollout: { ...this.#staging.rollouts[shown].summaryOf(resource, record), identity, startedAt },
      workloadGeneration,
      lastGoodGeneration: deployment.stable[0]?.generation,
      changedImages: changedImagesOf(deployment),
      valueChange: record.round?.change,
      placement,
      retained,
    });
    const bestState = survey.unhealthy === 0 ? "up" : bestStateOf(this.#targetStates(known));
    const status = nextDeploymentStatus(resource.status, {
      ...survey,
      bestState,
      nowMs: this.#context.time.nowMs(),
      generation: resource.metadata.generation,
      spec: resource.spec,
      placing,
      given,
    });
    return soonest(
      await this.#status.write(resource, status),
      placing ? this.#context.statusWriteIntervalMs : null,
      bestState === "excused" ? EXCUSE_POLL_MS : null,
    );
  }

  /**
   * Yields the state of each device that has this deployment. Failures of the device's other deployments are ignored.
   */
  *#targetStates({ name, uid }: KnownDeployment): Generator<DeviceState> {
    const { fleet, time } = this.#context;
    for (const [id, { isUnhealthy }] of this.#staging.standings.of(name)) {
      const device = fleet.device(id)?.device;
      const hasDeployment = this.#cache.desiredState(id).entries.has(uid) || this.#cache.reports(id).has(uid);
      if (!device || !hasDeployment) continue;
      const state = deviceStateAt(device, time.nowMs());
      if (state === "silent" || state === "excused") yield state;
      else yield isUnhealthy ? "down" : "up";
    }
  }

  /**
   * Deletes the rollout records of a deployment that no longer exists. Keeps them if the deployment might come back:
   * either it is merely malformed, or it vanished without being deleted and devices still have it.
   */
  async #cleanUp(name: string): Promise<null> {
    const isGone = this.#cache.isDeleted(name) ||
      (!this.#unreadable.has(name) && this.#cache.devicesWithDeployment(name, undefined).next().done);
    if (isGone) await this.#staging.remove(name);
    return null;
  }

  #reconcileDevice(id: string): Promise<number | null> {
    // The device might have stopped being a target. So re-evaluate it in each deployment whose counts include it.
    for (const name of this.#staging.standings.namesOf(id)) this.#touch(id, name);
    return this.#desired.reconcile(id);
  }

  #onDeployment(entry: StoreEntry<"FleetDeployment">): void {
    const { key: name, resource, problem } = entry;
    const { fleet, foreignWriteSettleMs, malformed } = this.#context;
    malformed.report(BUCKETS.resources, name, problem);
    if (resource === undefined) return this.#onDeploymentGone(name, "unreadable", entry.remains);
    this.#desired.forget(name);
    this.#unreadable.delete(name);
    const before = this.#cache.named(name);
    this.#history.beforeChange(name, before?.resource ?? null, resource);
    const change = this.#cache.putDeployment(resource);
    if (change === "status") this.#deployments.addAfter(name, foreignWriteSettleMs);
    if (change !== "spec") return;
    this.#removals.review(resource);
    this.#deployments.add(name);
    const groups = [...before?.spec.allowedGroups ?? [], ...resource.spec.allowedGroups];
    for (const id of fleet.devicesIn(groups)) this.enqueueDevice(id, "low");
    for (const id of this.#cache.devicesWithDeployment(name, resourceIdentity(resource.metadata).uid)) {
      this.enqueueDevice(id, "low");
    }
  }

  #onDeploymentGone(name: string, how: Deletion | "unreadable", remains?: UnreadableResource<"FleetDeployment">): void {
    this.#removals.onGone(name, remains);
    const isDeleted = how === "deleted";
    this.#desired.forget(name);
    const before = this.#cache.named(name);
    if (isDeleted) this.#history.beforeChange(name, before?.resource ?? null, null);
    this.#unreadable[how === "unreadable" ? "add" : "delete"](name);
    this.#cache.dropDeployment(name, isDeleted);
    if (isDeleted) {
      for (const id of this.#cache.devicesWithDeployment(name, before?.uid)) this.enqueueDevice(id);
      this.#deployments.add(name);
    } else if (before !== undefined) {
      const message = "a deployment is missing or unreadable; its devices keep running it";
      this.#context.log.state(`deployment ${name}`, message, { deployment: name }, "warn");
    }
  }

  /**
   * Caches a change in `desired-state`, and enqueues the device.
   *
   * @param entry Null if the key is gone
   */
  #onDesired(rawKey: string, entry: BusEntry | null, how?: Deletion): void {
    const { interner, malformed } = this.#context;
    const key = malformed.decodeKey(BUCKETS.desiredState, rawKey, desiredKey);
    if (key === undefined) return;
    const [id, token] = key;
    if (token !== GENERATION_TOKEN) this.#context.onEntry?.(id);
    if (this.#cache.desiredRevision(id, token) === entry?.revision) return;
    if (token === GENERATION_TOKEN) {
      const read = entry && readGeneration(entry);
      malformed.report(BUCKETS.desiredState, rawKey, read?.problem);
      this.#cache.putGeneration(id, read?.cached ?? null);
    } else {
      const read = entry && readEntry(entry, token, interner);
      malformed.report(BUCKETS.desiredState, rawKey, read?.problem);
      this.#cache.putEntry(id, interner.text(token), read?.cached ?? null);
      this.#touch(id, this.#cache.nameOf(token));
    }
    // Another operator process probably made this change, and our caches might not show its cause yet. So give them
    // time to catch up before reacting. If NATS has lost the key instead, react at once.
    if (how === "vanished") this.enqueueDevice(id);
    else this.#enqueueDeviceLater(id);
  }

  /**
   * Caches a change in a device's report, and enqueues what the report affects.
   *
   * @param entry Null if the report is gone
   */
  #onReport(rawKey: string, entry: BusEntry | null): void {
    const { interner, malformed } = this.#context;
    const key = malformed.decodeKey(BUCKETS.deploymentStatus, rawKey, reportKey);
    if (key === undefined) return;
    const [id, uid] = key;
    if (entry !== null && this.#cache.reports(id).get(uid)?.revision === entry.revision) return;
    const read = entry === null ? null : readReport(entry, id, uid, interner);
    if (!this.#cache.putReport(id, interner.text(uid), read?.cached ?? null)) {
      return malformed.report(BUCKETS.deploymentStatus, rawKey, "the device has too many reports");
    }
    malformed.report(BUCKETS.deploymentStatus, rawKey, read?.problem);
    this.#touch(id, this.#cache.nameOf(uid));
    // Recompute the device's desired state if it can depend on this report. Two examples:
    // - A device that waits for its wave must keep its workload, and the report says which workload that is.
    // - A device has no desired state (`generation === null`). Its reports then decide whether it is safe to write one.
    const { entries, generation } = this.#cache.desiredState(id);
    const { identity, values } = entries.get(uid)?.content ?? {};
    const isOfEarlier = identity !== this.#cache.named(this.#cache.nameOf(uid) ?? "")?.identity;
    const hasValues = values !== undefined || !this.#secrets.catalog.isEmpty;
    if (generation === null || isOfEarlier || hasValues || read?.cached.missed) this.#enqueueDeviceLater(id);
  }

  #enqueueDeviceLater(id: string): void {
    this.#devices.addAfter(id, this.#context.foreignWriteSettleMs);
  }

  /** Marks device `id` for re-evaluation in deployment `name`, and queues that deployment for reconciling. */
  #touch(id: string, name: string | undefined): void {
    if (this.#cache.noteHealth(id)) this.#context.onHealth?.(id);
    if (name === undefined) return;
    this.#staging.standings.touch(name, id);
    this.#deployments.add(name);
    this.#history.onCounts(name);
  }
}

/**
 * Splits a `desired-state` key into the device id and the rest. The rest is deliberately not validated: the agent
 * counts all keys under its id, even malformed ones, and the operator must arrive at the same count.
 */
function desiredKey(key: string, field: string): [id: string, token: string] {
  const [id, token] = splitKey(key);
  if (token === "") throw decodeError(field, "names no deployment");
  return [deviceId(id, field), token];
}

function reportKey(key: string, field: string): [id: string, uid: string] {
  const [id, token] = splitKey(key);
  return [deviceId(id, field), uuid(token, field)];
}
