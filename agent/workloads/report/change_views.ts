/**
 * Shows changes and rollbacks in the status of each deployment: the containers of a change take the place of those that
 * they replace. Pure.
 *
 * Older operators search the errors for the phrases about rollbacks, so that wording must stay.
 *
 * @module
 */
import { bounded } from "../../../contracts/core/formats.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import { type ChangePlan, pullKeyOf, slotsAfter } from "../plan/plan_change.ts";
import { isRemoved, type Problem } from "../plan/plan_containers.ts";
import { changesOf, type PassPlan, successorsWith, type Trial } from "../plan/plan_pass.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";
import { type DeploymentView, deploymentViews, type SlotFacts, withHealth } from "./deployment_view.ts";

/** What is known about changes besides the plan. */
interface ChangeFacts {
  /** The deployments' records, keyed by deployment ID. */
  readonly records: ReadonlyMap<string, DeploymentRecord>;
  /** The plan's trials and those that have begun since, keyed by deployment ID. */
  readonly trials: ReadonlyMap<string, Trial>;
  /** Why the last attempt to change a slot has failed. */
  failureOf(slot: SlotPlan): Problem | null;
}

/**
 * Builds the view of each deployment, including its change or rollback.
 *
 * @param serving What is known about the slots in service
 */
export function viewsWithChanges(plan: PassPlan, facts: ChangeFacts, serving: SlotFacts): DeploymentView[] {
  const { desired, leftAlone } = plan;
  const changes = changesOf(plan, facts.trials);
  const shown = changes.filter((change) => !change.isGoingBack || !rollbackOf(change.deploymentId, plan, facts));
  const slots = slotsAfter(plan.slots, shown)
    .filter(({ owner: { deploymentId } }) => desired.entries.has(deploymentId) || isRemoved(desired, deploymentId));
  const views = deploymentViews(desired, { ...plan, slots }, slotFactsDuring(changes, plan, facts, serving));
  return views.map((view) => {
    const id = view.deploymentId;
    const rollback = rollbackOf(id, plan, facts);
    const change = changes.find(({ deploymentId }) => deploymentId === id);
    const amended = rollback === undefined ? view : rolledBackView(view, rollback.error, change, facts);
    const unhealthy = change?.workload.awaitsMigration ? successorsWith("unhealthy", change, plan.containers) : [];
    if (unhealthy.length > 0) return migratingView(amended, unhealthy);
    // The health of the current containers is reported only if it is known. It is unknown during a trial, which has
    // stopped them, and if the agent has refused the deployment's desired state, because it then does not check them.
    const isKnown = desired.entries.has(id) && !facts.trials.has(id) && !leftAlone.has(id);
    const inService = plan.slots.filter(({ owner }) => owner.deploymentId === id);
    return isKnown ? withHealth(withServing(amended, change), inService, serving) : amended;
  });
}

/** Shows a deployment as down, but its change not as failed, while its trial waits for these unhealthy containers. */
function migratingView(view: DeploymentView, unhealthy: readonly string[]): DeploymentView {
  if (view.phase === "failed") return { ...view, healthy: false };
  const reason = "ContainerStarting" as const;
  const containers = view.containers.map((one) => unhealthy.includes(one.name) ? { ...one, reason } : one);
  return { ...view, phase: "progressing", reason, healthy: false, containers };
}

/** Adds to a failed view which workload is in service, unless a rollback has already set `serving`. */
function withServing(view: DeploymentView, change: ChangePlan | undefined): DeploymentView {
  if (view.phase !== "failed") return view;
  return { serving: change === undefined ? "desired" : "previous", ...view };
}

/**
 * The device's own rollback of the desired workload. The rollback of an earlier workload must not count against a newer
 * change.
 */
function rollbackOf(deploymentId: string, plan: PassPlan, { records }: ChangeFacts): DeploymentRecord["takenBack"] {
  const { takenBack } = records.get(deploymentId) ?? {};
  return takenBack?.revision === plan.deployments.get(deploymentId)?.revision ? takenBack : undefined;
}

/** Returns slot facts that cover the slots of changes, and delegate all other slots to `serving`. */
function slotFactsDuring(
  changes: readonly ChangePlan[],
  plan: PassPlan,
  facts: ChangeFacts,
  serving: SlotFacts,
): SlotFacts {
  const changing = new Map(changes.flatMap((change) => change.slots.map((slot) => [slot, change] as const)));
  const replaced = new Map(plan.slots.map((slot) => [slot.key, slot]));
  const failureOf = (slot: SlotPlan) => {
    const change = changing.get(slot);
    if (change === undefined) return serving.failureOf(slot);
    // An earlier change has failed while a newer change waits for it. That failure must not count against the newer
    // change.
    if (change.revision !== plan.deployments.get(change.deploymentId)?.revision) return null;
    const trial = facts.trials.get(change.deploymentId);
    if (trial !== undefined) return trial.failures.get(slot.key) ?? null;
    const old = replaced.get(slot.key);
    return failureOfBoth(change, facts.failureOf(slot), old ? serving.failureOf(old) : null);
  };
  return {
    ...serving,
    failureOf,
    predecessorOf: (slot) => changing.has(slot) ? replaced.get(slot.key) : undefined,
    restartsOf: (slot) => changing.has(slot) ? 0 : serving.restartsOf(slot),
    tried: (slot) => changing.has(slot) ? facts.trials.has(slot.owner.deploymentId) : serving.tried(slot),
    pulling: (slot) => serving.pulling(changing.has(slot) ? { ...slot, key: pullKeyOf(slot) } : slot),
  };
}

/**
 * Combines the failures of a slot's new and old containers. The old container's failure shows only if it blocks the
 * change, or leaves the slot with no container that starts.
 */
function failureOfBoth({ isBlocked }: ChangePlan, ofNew: Problem | null, ofOld: Problem | null): Problem | null {
  if (ofNew === null) return isBlocked ? ofOld : null;
  if (ofOld?.reason !== "StartFailed") return ofNew;
  const error = bounded(`${ofNew.error}; the previous container also failed to start: ${ofOld.error}`);
  return { ...ofNew, error, serving: "none" };
}

/**
 * Reports a workload that was rolled back as failed, even if the previous workload runs well.
 *
 * @param goingBack Undefined once the rollback is complete
 */
function rolledBackView(
  view: DeploymentView,
  cause: string,
  goingBack: ChangePlan | undefined,
  facts: ChangeFacts,
): DeploymentView {
  if (goingBack === undefined) {
    const since = view.error === undefined ? "" : `, where ${view.error}`;
    const error = bounded(`${cause}; rolled back to the previous workload${since}`);
    return { ...view, phase: "failed", reason: "RolledBack", error, serving: "restored" };
  }
  const [failure] = goingBack.slots.flatMap((slot) => facts.failureOf(slot) ?? []);
  const next = failure === undefined ? "rolling back to the previous workload" : `cannot roll back: ${failure.error}`;
  const error = bounded(`${cause}; ${next}`);
  return { ...view, phase: "failed", reason: "ContainerRestarts", error, serving: "desired" };
}
