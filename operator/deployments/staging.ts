/**
 * Rolls deployments out: advances each one's record, keeps its good workloads, and decides each device's entry by them.
 *
 * @module
 */
import { BUCKETS, deploymentStatusKey, desiredEntryKey, deviceKey } from "../../contracts/buckets.ts";
import { DEPLOYMENT_ROLLOUT_PREFIX } from "../../contracts/deployment_rollout.ts";
import type { Device } from "../../contracts/device_resource.ts";
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { place } from "../../contracts/placement.ts";
import type { RolloutStatus } from "../../contracts/rollout.ts";
import {
  deploymentChange,
  deploymentEntrant,
  deploymentTarget,
  isGoodWorkload,
  runsUnknown,
  type StagedDeployment,
  type Turn,
  type WorkloadView,
} from "../../fleet/deployments/rollout.ts";
import {
  type Assignment,
  assignWorkload,
  nextGoodWorkloads,
  rememberedGeneration,
} from "../../fleet/deployments/staging.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { totalOf } from "../../fleet/rollout/brake.ts";
import type { Target } from "../../fleet/rollout/canaries.ts";
import { unprovenState } from "../../fleet/rollout/conditions.ts";
import { gateOf } from "../../fleet/rollout/gate.ts";
import { rolloutSummary } from "../../fleet/rollout/rollout.ts";
import { silentSinceMs } from "../../fleet/rollout/survival_index.ts";
import { type Verdict, verdictOn } from "../../fleet/rollout/verdict.ts";
import { placesOf } from "../../fleet/rollout/waves.ts";
import { type DeploymentCache, deviceEntry, type KnownDeployment } from "../cache/deployment_cache.ts";
import { readEntry, readReport } from "../cache/deployment_documents.ts";
import { holdDocument } from "../cache/device_documents.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { Rollouts } from "../rollout/rollouts.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";
import { GoodWorkloadStore } from "./good_workloads.ts";

export interface StagingContext extends OperatorContext {
  readonly heartbeatIntervalMs: number;
  /** Asks for a reconcile of a deployment. */
  readonly enqueue: (name: string) => void;
  readonly enqueueDevice: (id: string) => void;
}

export class Staging {
  readonly rollouts: Rollouts<FleetDeployment>;
  readonly #context: StagingContext;
  readonly #cache: DeploymentCache;
  readonly #good: GoodWorkloadStore;

  constructor(context: StagingContext, cache: DeploymentCache) {
    const { enqueue, enqueueDevice, fleet, heartbeatIntervalMs, store } = this.#context = context;
    this.#cache = cache;
    const reach = (name: string) => fleet.devicesIn(cache.named(name)?.spec.allowedGroups ?? []);
    this.rollouts = new Rollouts<FleetDeployment>(context, {
      bucket: BUCKETS.releaseRollout,
      keyPrefix: DEPLOYMENT_ROLLOUT_PREFIX,
      index: cache.rollouts,
      change: deploymentChange,
      read: (name) => store.get("FleetDeployment", name),
      hasTargets: ({ metadata: { name } }) => cache.hasTurns(name),
      isReturn: ({ metadata: { name } }) => {
        const known = cache.named(name);
        return known !== undefined && isGoodWorkload(this.staged(known));
      },
      reach,
      target: (name, id) => this.#target(name, id),
      readTarget: (name, id) => this.#readTarget(name, id),
      heartbeatIntervalMs: () => heartbeatIntervalMs,
      enqueue,
      enqueueDevice,
    });
    this.#good = new GoodWorkloadStore(context, (name) => {
      enqueue(name);
      for (const id of reach(name)) enqueueDevice(id);
    });
  }

  staged({ name, resource, uid, workloadGeneration }: KnownDeployment): StagedDeployment {
    return { resource, workloadGeneration, good: this.#good.of(name, uid) };
  }

  /** Decides for a device on which the deployment is placed. */
  assign(known: KnownDeployment, device: Device): { readonly turn: Turn; readonly assignment: Assignment } {
    const { name, resource } = known;
    const [deployment, view, id] = [this.staged(known), this.#view(known, device), device.metadata.name];
    const entrant = deploymentEntrant(deployment, view);
    const record = this.rollouts.of(resource);
    const gate = gateOf(record, resource.spec, id, entrant);
    const turn = {
      ...entrant,
      name,
      attempt: known.attempt,
      isOnline: device.status?.liveness === "Online",
      isOnHold: view.isOnHold,
      silentSinceMs: device.status && silentSinceMs(device.status),
      isQueued: gate === "Queued",
      goesFirst: runsUnknown(deployment, view),
    };
    const isUncounted = this.#cache.held(id).generation === null;
    const facts = { ...view, gate, isUncounted, record };
    return { turn, assignment: turn.isOnHold ? {} : assignWorkload(deployment, facts) };
  }

  /** Advances the rollout. See {@link Reconcile}. */
  async step(known: KnownDeployment): Promise<number | null> {
    const { name, resource, uid } = known;
    const remembered = this.#good.isStored(name) ? undefined : rememberedGeneration(resource);
    if (remembered !== undefined) {
      // Stored even if no entry has it, so that the fleet is searched only once.
      const found = this.#cache.entryOfGeneration(uid, remembered);
      if (!await this.#good.write(name, found === undefined ? [] : [found])) return LOST_RACE_PAUSE_MS;
    }
    const retryMs = await this.rollouts.step(resource);
    const deployment = this.staged(known);
    const good = nextGoodWorkloads(deployment, this.verdict(known));
    if (good === deployment.good) return retryMs;
    // The verdict of an operator that lags behind is about something else.
    const isCurrent = isSameSpec(resource, await this.#context.store.get("FleetDeployment", name)) &&
      await this.rollouts.matchesBucket(name, true);
    return isCurrent && await this.#good.write(name, good) ? retryMs : LOST_RACE_PAUSE_MS;
  }

  verdict(known: KnownDeployment): Verdict {
    const { attempt, name, resource } = known;
    const record = this.rollouts.of(resource);
    const summary = this.summary(known);
    if (record === undefined || summary === undefined || this.#cache.placing.has(name)) return undefined;
    const { due, ready } = this.#cache.countsOf(known);
    const { failed: blamed } = totalOf(this.#cache.rollouts.results(name, [attempt], undefined));
    return verdictOn(record, { succeeded: ready, blamed, due, isUnproven: unprovenState(summary) !== undefined });
  }

  /** The rollout as the status shows it. Undefined until the record reflects this spec. */
  summary(known: KnownDeployment): RolloutStatus | undefined {
    const record = this.rollouts.of(known.resource);
    if (record === undefined || !this.rollouts.hasProcessed(known.resource)) return undefined;
    const summary = rolloutSummary(record);
    // A device that was offline may be counted as ready a step before the record begins its soak.
    const { cohorts = [] } = record;
    const isUntried = cohorts.some((cohort) => placesOf(cohort).length > 0) &&
      cohorts.every(({ excused, hasSoaked, succeeded, wave }) =>
        wave === 1 && !hasSoaked && !excused && succeeded.length === 0
      );
    const isEarly = isUntried && record.hold === undefined && this.#cache.countsOf(known).ready > 0;
    return isEarly && !isGoodWorkload(this.staged(known)) ? { soaking: 1, ...summary } : summary;
  }

  /** Deletes what is kept about a deployment that is gone. */
  async remove(name: string): Promise<void> {
    await this.rollouts.remove(name);
    // The resource may be too new for our cache.
    if (this.#good.isStored(name) && await this.#context.store.get("FleetDeployment", name) !== null) return;
    await this.#good.remove(name);
  }

  #view({ uid }: KnownDeployment, device: Device): WorkloadView {
    const { fleet, time } = this.#context;
    const id = device.metadata.name;
    return {
      isOnHold: isOnHold(device, time.nowMs()),
      device,
      entry: deviceEntry(this.#cache.held(id).entries.get(uid)),
      report: this.#cache.reports(id).get(uid),
      heartbeatAtMs: fleet.device(id)?.documents[BUCKETS.deviceHeartbeat]?.receivedAtMs,
      info: fleet.device(id)?.documents[BUCKETS.deviceInfo]?.value,
    };
  }

  #target(name: string, id: string): Target | undefined {
    const known = this.#cache.named(name);
    const { device, groups } = this.#context.fleet.device(id) ?? {};
    if (!known || !device || !groups || !isPlaced(known, device, groups)) return undefined;
    return deploymentTarget(this.staged(known), this.#view(known, device));
  }

  async #readTarget(name: string, id: string): Promise<Target | undefined> {
    const { bucket, groups, interner, store, time } = this.#context;
    const [known, device] = [this.#cache.named(name), await store.get("Device", id)];
    if (!known || !device || !isPlaced(known, device, await (await groups.read([id])).groupsOf(device))) {
      return undefined;
    }
    const { uid } = known;
    // Heartbeat first: if a container had crashed by then, the report shows that.
    const heartbeat = await (await bucket(BUCKETS.deviceHeartbeat)).get(deviceKey(id));
    const report = await (await bucket(BUCKETS.deploymentStatus)).get(deploymentStatusKey(id, uid));
    const info = await (await bucket(BUCKETS.deviceInfo)).get(deviceKey(id));
    const entry = await (await bucket(BUCKETS.desiredState)).get(desiredEntryKey(id, uid));
    return deploymentTarget(this.staged(known), {
      isOnHold: isOnHold(device, time.nowMs()),
      device,
      entry: entry === null ? undefined : deviceEntry(readEntry(entry, uid, interner).held),
      report: report === null ? undefined : readReport(report, id, uid, interner).held,
      heartbeatAtMs: heartbeat?.receivedAtMs,
      info: info === null ? undefined : holdDocument(BUCKETS.deviceInfo, info, interner).value,
    });
  }
}

function isPlaced({ spec }: KnownDeployment, { metadata }: Device, groups: readonly string[]): boolean {
  return place(spec, { groups, labels: metadata.labels ?? {} }).placed;
}
