/**
 * Rolls deployments out: advances each one's record, keeps its good workloads, and decides each device's entry by them.
 *
 * @module
 */
import { BUCKETS, deploymentStatusKey, desiredEntryKey, deviceKey } from "../../contracts/buckets.ts";
import { DEPLOYMENT_ROLLOUT_PREFIX, type ValueRound } from "../../contracts/deployment_rollout.ts";
import type { Device } from "../../contracts/device_resource.ts";
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { place } from "../../contracts/placement.ts";
import type { RolloutStatus } from "../../contracts/rollout.ts";
import { valuesDigest } from "../../contracts/secrets.ts";
import type { ValueChange } from "../../contracts/value_change.ts";
import { receivedByMs } from "../../fleet/clock_step.ts";
import {
  deploymentChange,
  deploymentEntrant,
  deploymentTarget,
  goesFirst,
  isBystander,
  isGoodChange,
  isOnlyValues,
  stagedChange,
  type StagedDeployment,
  type WorkloadView,
} from "../../fleet/deployments/rollout.ts";
import {
  assignWithValues,
  judgedRound,
  keepsValues,
  nextRound,
  unstagedChange,
} from "../../fleet/deployments/rounds.ts";
import {
  type Assignment,
  assignWorkload,
  nextGoodWorkloads,
  rememberedGeneration,
} from "../../fleet/deployments/staging.ts";
import type { Turn } from "../../fleet/deployments/turn.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { totalOf } from "../../fleet/rollout/brake.ts";
import type { Target } from "../../fleet/rollout/canaries.ts";
import { unprovenState } from "../../fleet/rollout/conditions.ts";
import { gateOf } from "../../fleet/rollout/gate.ts";
import { rolloutSummary } from "../../fleet/rollout/rollout.ts";
import { silenceOf } from "../../fleet/rollout/survival_index.ts";
import { type Verdict, verdictOn } from "../../fleet/rollout/verdict.ts";
import { placesOf } from "../../fleet/rollout/waves.ts";
import { sameJson } from "../../fleet/same_json.ts";
import { refsFor } from "../../fleet/secrets/catalog.ts";
import {
  latestValues,
  namedBy,
  secretProblemsOf,
  sourceOf,
  type ValueSource,
} from "../../fleet/secrets/device_values.ts";
import { type DeploymentCache, deviceEntry, type KnownDeployment } from "../cache/deployment_cache.ts";
import { readEntry, readReport } from "../cache/deployment_documents.ts";
import { holdDocument } from "../cache/device_documents.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { Rollouts } from "../rollout/rollouts.ts";
import { LOST_RACE_PAUSE_MS, type Priority } from "../runtime/work_queue.ts";
import type { Secrets } from "../secrets/secrets.ts";
import { GoodWorkloadStore } from "./good_workloads.ts";

export interface StagingContext extends OperatorContext {
  readonly heartbeatIntervalMs: number;
  /** Asks for a reconcile of a deployment. */
  readonly enqueue: (name: string) => void;
  readonly enqueueDevice: (id: string, priority?: Priority) => void;
  readonly secrets: Secrets;
  /** Any operator has begun a round, and the deployment's devices are enqueued. */
  readonly onRound: (name: string, round: ValueRound | undefined) => void;
}

type Values = { readonly source?: ValueSource };

export class Staging {
  readonly rollouts: Rollouts<FleetDeployment>;
  readonly #context: StagingContext;
  readonly #cache: DeploymentCache;
  readonly #good: GoodWorkloadStore;

  constructor(context: StagingContext, cache: DeploymentCache) {
    const { enqueue, enqueueDevice, heartbeatIntervalMs, onRound, store } = this.#context = context;
    this.#cache = cache;
    const reach = (name: string) => this.#reach(name);
    this.rollouts = new Rollouts<FleetDeployment>(context, {
      bucket: BUCKETS.releaseRollout,
      keyPrefix: DEPLOYMENT_ROLLOUT_PREFIX,
      index: cache.rollouts,
      change: (resource) => {
        const known = cache.named(resource.metadata.name);
        return known === undefined ? deploymentChange(resource) : stagedChange({ ...this.staged(known), resource });
      },
      read: async (name) => await this.#hasMissedRound(name) ? null : await store.get("FleetDeployment", name),
      hasTargets: ({ metadata: { name } }) => cache.hasTurns(name),
      isReturn: ({ metadata: { name } }) => {
        const known = cache.named(name);
        return known !== undefined && isGoodChange(this.staged(known));
      },
      reach,
      unfit: (name) => cache.unfit(name),
      target: (name, id) => this.#target(name, id),
      readTarget: (name, id) => this.#readTarget(name, id),
      heartbeatIntervalMs: () => heartbeatIntervalMs,
      enqueue,
      enqueueDevice,
    });
    this.#good = new GoodWorkloadStore(context, (name, isNewRound) => {
      enqueue(name);
      for (const id of reach(name)) enqueueDevice(id, "low");
      const known = cache.named(name);
      if (isNewRound && known !== undefined) onRound(name, this.staged(known).round);
    });
  }

  staged({ name, resource, uid, workloadGeneration }: KnownDeployment): StagedDeployment {
    return { resource, workloadGeneration, good: this.#good.of(name, uid), round: this.#good.roundOf(name, uid) };
  }

  /** Decides for a device on which the deployment is placed. */
  assign(
    known: KnownDeployment,
    device: Device,
    groups: readonly string[],
  ): { readonly turn: Turn; readonly assignment: Assignment } {
    const { name, resource } = known;
    const [deployment, id] = [this.staged(known), device.metadata.name];
    const { source, ...view } = this.#view(known, device, groups);
    const entrant = deploymentEntrant(deployment, view);
    const record = this.rollouts.of(resource);
    const gate = gateOf(record, resource.spec, id, entrant);
    const turn = {
      ...entrant,
      name,
      attempt: known.attempt,
      isOnline: device.status?.liveness === "Online",
      isOnHold: view.isOnHold,
      ...silenceOf(device.status),
      isQueued: gate === "Queued",
      goesFirst: goesFirst(deployment, view),
    };
    const isUncounted = this.#cache.held(id).generation === null;
    const facts = { ...view, gate, isUncounted, record };
    if (source === undefined) return { turn, assignment: turn.isOnHold ? {} : assignWorkload(deployment, facts) };
    const latest = {
      values: view.latest?.values,
      round: deployment.round,
      content: isOnlyValues(deployment) ? stagedChange(deployment).content : undefined,
      unstaged: unstagedChange(deployment, facts, source),
      problems: secretProblemsOf(resource.spec.podmanV0, source, view.entry?.document),
    };
    return { turn: { ...turn, latest }, assignment: turn.isOnHold ? {} : assignWithValues(deployment, facts, source) };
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
    const unstaged = this.#cache.values.unstaged(name, this.staged(known).round?.id);
    if (unstaged !== undefined) return await this.#beginRound(known, ...unstaged) ? null : LOST_RACE_PAUSE_MS;
    const retryMs = await this.rollouts.step(resource);
    const deployment = this.staged(known);
    const verdict = this.verdict(known);
    const [good, round] = [nextGoodWorkloads(deployment, verdict), judgedRound(deployment, verdict)];
    if (good === deployment.good && round === deployment.round) return retryMs;
    // The verdict of an operator that lags behind is about something else.
    const isCurrent = isSameSpec(resource, await this.#context.store.get("FleetDeployment", name)) &&
      await this.rollouts.matchesBucket(name, true) && deployment.round === this.staged(known).round;
    return isCurrent && await this.#good.write(name, good, round) ? retryMs : LOST_RACE_PAUSE_MS;
  }

  /** Leaves out those that a round passes by, so that one device's value does not have the whole fleet planned again. */
  #reach(name: string): Iterable<string> {
    const known = this.#cache.named(name);
    if (known === undefined) return [];
    const [deployment, all] = [this.staged(known), this.#context.fleet.devicesIn(known.spec.allowedGroups)];
    if (!isOnlyValues(deployment)) return all;
    return all.values().filter((id) => !this.#cache.isBystander(id, known.uid, deployment.round.since));
  }

  /** @returns false if this operator lags behind, or another was first */
  async #beginRound(known: KnownDeployment, id: string, change: ValueChange): Promise<boolean> {
    const { fleet, secrets, store, time } = this.#context;
    const { name, resource } = known;
    const deployment = this.staged(known);
    const recipient = { id, groups: fleet.device(id)?.groups ?? [] };
    const isCurrent = isSameSpec(resource, await store.get("FleetDeployment", name)) &&
      isSameSpec(fleet.device(id)?.device ?? null, await store.get("Device", id)) &&
      (change.type === "label" || await secrets.matchBucket(refsFor("secret", change.name, recipient), true));
    if (!isCurrent || deployment.round !== this.staged(known).round) return false;
    // A round starts a new rollout only if it is later than the present one, even after the clock was set back.
    const startedAt = this.rollouts.of(resource)?.startedAt;
    const atMs = Math.max(time.nowMs(), startedAt === undefined ? 0 : Date.parse(startedAt));
    return await this.#good.write(
      name,
      this.staged(known).good,
      nextRound(deployment, change, secrets.catalog, atMs),
    );
  }

  /** An operator that has yet to see a round, or the secret that began it, would take the old values for proof. */
  async #hasMissedRound(name: string): Promise<boolean> {
    const [known, { secrets }] = [this.#cache.named(name), this.#context];
    if (known === undefined || !this.#mayHaveValues(this.staged(known))) return false;
    if (!await this.#good.refresh(name)) return true;
    const { change, isGood } = this.staged(known).round ?? {};
    return change?.type === "secret" && !isGood && !await secrets.matchBucket([{ ...change, type: "secret" }], true);
  }

  #mayHaveValues({ good, resource, round }: StagedDeployment): boolean {
    return round !== undefined || !this.#context.secrets.catalog.isEmpty ||
      [resource.spec, ...good].some(({ podmanV0 }) => namedBy(podmanV0).labels.length > 0);
  }

  verdict(known: KnownDeployment): Verdict {
    const { identity, name, resource, uid } = known;
    const record = this.rollouts.of(resource);
    const summary = this.summary(known);
    if (record === undefined || summary === undefined || this.#cache.placing.has(name)) return undefined;
    const [{ due }, succeeded] = [this.#cache.countsOf(known), this.#cache.counts.succeededOf(uid, identity)];
    const { failed: blamed } = totalOf(
      this.#cache.rollouts.results(name, stagedChange(this.staged(known)).attempts, undefined),
    );
    return verdictOn(record, { succeeded, blamed, due, isUnproven: unprovenState(summary) !== undefined });
  }

  /** The rollout as the status shows it. Undefined until the record reflects this spec. */
  summary(known: KnownDeployment): RolloutStatus | undefined {
    const record = this.rollouts.of(known.resource);
    if (record === undefined || !this.rollouts.hasProcessed(known.resource)) return undefined;
    const summary = rolloutSummary(record);
    // A device that was offline may be counted as ready a step before the record begins its soak.
    const { cohorts = [] } = record;
    const isReady = (id: string) => this.#target(known.name, id)?.stage === "done";
    const isUntried = cohorts.some((cohort) => placesOf(cohort).some(isReady)) &&
      cohorts.every(({ excused, hasSoaked, succeeded, wave }) =>
        wave === 1 && !hasSoaked && !excused && succeeded.length === 0
      );
    const isEarly = isUntried && record.hold === undefined &&
      this.#cache.counts.succeededOf(known.uid, known.identity) > 0;
    return isEarly && !isGoodChange(this.staged(known)) ? { soaking: 1, ...summary } : summary;
  }

  /** Deletes what is kept about a deployment that is gone. */
  async remove(name: string): Promise<void> {
    await this.rollouts.remove(name);
    // The resource may be too new for our cache.
    if (this.#good.isStored(name) && await this.#context.store.get("FleetDeployment", name) !== null) return;
    await this.#good.remove(name);
  }

  /** Adds nothing in a fleet without secrets, unless the workload reads labels. */
  #withValues(known: KnownDeployment, groups: readonly string[], view: WorkloadView): WorkloadView & Values {
    const [deployment, { device, entry }] = [this.staged(known), view];
    const { logins, values } = entry?.document ?? {};
    if ((logins ?? values) === undefined && !this.#mayHaveValues(deployment)) return view;
    const source = sourceOf(device, groups, this.#context.secrets.catalog);
    const latest = keepsValues(deployment, view)
      ? values
      : latestValues(known.resource.spec.podmanV0, source, entry?.document);
    return { ...view, source, latest: { values: sameJson(latest, values) ? entry?.values : valuesDigest(latest) } };
  }

  #view(known: KnownDeployment, device: Device, groups: readonly string[]): WorkloadView & Values {
    const { fleet, time } = this.#context;
    const [{ uid }, id] = [known, device.metadata.name];
    const heartbeat = fleet.device(id)?.documents[BUCKETS.deviceHeartbeat];
    return this.#withValues(known, groups, {
      isOnHold: isOnHold(device, time.nowMs()),
      device,
      entry: deviceEntry(this.#cache.held(id).entries.get(uid)),
      report: this.#cache.reports(id).get(uid),
      heartbeatAtMs: heartbeat ? receivedByMs(heartbeat, fleet.clockStep) : undefined,
      info: fleet.device(id)?.documents[BUCKETS.deviceInfo]?.value,
    });
  }

  /** A canary may turn out to have its values already, as after a restore. It must not look withdrawn for that. */
  #targetOf(deployment: StagedDeployment, view: WorkloadView): Target | undefined {
    const isChosen = () =>
      this.rollouts.of(deployment.resource)?.members.some(({ id }) => id === view.device.metadata.name);
    return isBystander(deployment, view) && !isChosen() ? undefined : deploymentTarget(deployment, view);
  }

  #target(name: string, id: string): Target | undefined {
    const known = this.#cache.named(name);
    const { device, groups } = this.#context.fleet.device(id) ?? {};
    if (!known || !device || !groups || !isPlaced(known, device, groups)) return undefined;
    return this.#targetOf(this.staged(known), this.#view(known, device, groups));
  }

  async #readTarget(name: string, id: string): Promise<Target | undefined> {
    const { bucket, fleet, interner, store, time } = this.#context;
    const [known, device] = [this.#cache.named(name), await store.get("Device", id)];
    if (!known || !device) return undefined;
    const groups = await (await this.#context.groups.read([id])).groupsOf(device);
    if (!isPlaced(known, device, groups)) return undefined;
    const { uid } = known;
    // Heartbeat first: if a container had crashed by then, the report shows that.
    const heartbeat = await (await bucket(BUCKETS.deviceHeartbeat)).get(deviceKey(id));
    const report = await (await bucket(BUCKETS.deploymentStatus)).get(deploymentStatusKey(id, uid));
    const info = await (await bucket(BUCKETS.deviceInfo)).get(deviceKey(id));
    const desired = await (await bucket(BUCKETS.desiredState)).get(desiredEntryKey(id, uid));
    const entry = desired === null ? undefined : deviceEntry(readEntry(desired, uid, interner).held);
    const view = this.#withValues(known, groups, {
      isOnHold: isOnHold(device, time.nowMs()),
      device,
      entry,
      report: report === null ? undefined : readReport(report, id, uid, interner).held,
      heartbeatAtMs: heartbeat ? receivedByMs(heartbeat, fleet.clockStep) : undefined,
      info: info === null ? undefined : holdDocument(BUCKETS.deviceInfo, info, interner).value,
    });
    return this.#targetOf(this.staged(known), view);
  }
}

function isPlaced({ spec }: KnownDeployment, { metadata }: Device, groups: readonly string[]): boolean {
  return place(spec, { groups, labels: metadata.labels ?? {} }).placed;
}
