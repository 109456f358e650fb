/**
 * Builds the status that a deployment reports during an update or a rollback. That status lists the incoming containers
 * instead of the outgoing ones. This module does no I/O.
 *
 * @module
 */
import { sameContainers } from "../../../contracts/containers/container_content.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import { workloadOf } from "../plan/deployment_record.ts";
import { overdueSuccessors } from "../plan/migration_wait.ts";
import { type ChangePlan, pullKeyOf, slotsAfter } from "../plan/plan_change.ts";
import { isRemoved, type Problem } from "../plan/plan_containers.ts";
import { changesOf, type PassPlan, type StartupCheck } from "../plan/plan_pass.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";
import { type DeploymentView, deploymentViews, hasRestarted, type SlotFacts, withHealth } from "./deployment_view.ts";

/** The longest note on failed reruns, in characters. The status must fit its size limit beside the longest error. */
const NOTE_MAX_CHARS = 256;

/** The agent's knowledge of how the updates of its deployments have gone so far. */
interface ChangeFacts {
  /** The time by the device's clock. */
  readonly nowMs: number;
  /** What the agent has saved about each deployment, such as its last rollback. Keyed by deployment ID. */
  readonly records: ReadonlyMap<string, DeploymentRecord>;
  /**
   * The updates whose new containers are being watched to see if they stay up, by deployment ID. Includes updates that
   * began after the plan was made.
   */
  readonly startupChecks: ReadonlyMap<string, StartupCheck>;
  /** Returns why the last attempt to replace this container failed, or null if it did not fail. */
  failureOf(slot: SlotPlan): Problem | null;
}

/**
 * Builds the status of each deployment, including any update or rollback.
 *
 * @param serving The state of the containers that are currently in service
 */
export function viewsWithChanges(plan: PassPlan, facts: ChangeFacts, serving: SlotFacts): DeploymentView[] {
  const { desired, leftAlone } = plan;
  const changes = changesOf(plan, facts.startupChecks);
  const shown = changes.filter((change) => !change.isGoingBack || !rollbackOf(change.deploymentId, plan, facts));
  const slots = slotsAfter(plan.slots, shown)
    .filter(({ owner }) => desired.entries.has(owner.deploymentId) || isRemoved(desired, owner));
  const views = deploymentViews(desired, { ...plan, slots }, slotFactsDuring(changes, plan, facts, serving));
  return views.map((view) => {
    const id = view.deploymentId;
    if (leftAlone.get(id)?.reason === "Waiting") return downloadingView(view);
    const rollback = rollbackOf(id, plan, facts);
    const change = changes.find(({ deploymentId }) => deploymentId === id);
    const amended = rollback === undefined ? view : rolledBackView(view, rollback, change, facts);
    const overdue = change === undefined ? [] : overdueSuccessors(change, plan.containers, facts.nowMs);
    if (change !== undefined && overdue.length > 0) return migratingView(amended, overdue, isDesired(change, plan));
    // Report the health of the current containers only if it is known. It is unknown during a startup check of new
    // containers, because the current ones are then stopped. It is also unknown if the agent has rejected the
    // deployment's spec.
    const isKnown = desired.entries.has(id) && !facts.startupChecks.has(id) && !leftAlone.has(id);
    const inService = plan.slots.filter(({ owner }) => owner.deploymentId === id);
    if (!isKnown) return amended;
    const judged = withHealth(withServing(amended, change), inService, serving);
    const isCrashing = hasRolledBackOnlyValues(judged, plan) && hasRestarted(inService, serving);
    return isCrashing ? { ...judged, restartedAfterRollback: true } : judged;
  }).map((view) => withReruns(view, plan));
}

/** The status for an entry that only orders a download. It names no version, because the device runs none. */
function downloadingView({ deploymentId, name }: DeploymentView): DeploymentView {
  return { deploymentId, ...defined({ name }), phase: "pending", reason: "Waiting", containers: [] };
}

/**
 * Whether a rollback has restored the desired workload with its earlier secrets and labels. A change of those leaves the
 * generation as it is.
 */
function hasRolledBackOnlyValues({ deploymentId, generation, serving }: DeploymentView, plan: PassPlan): boolean {
  return serving === "restored" && plan.deployments.get(deploymentId)?.record.current?.generation === generation;
}

/**
 * Adds to a deployment's status that a previous job runs again, or has failed to. The application counts as down while
 * one of its containers waits for such a job.
 */
function withReruns(view: DeploymentView, plan: PassPlan): DeploymentView {
  const { record, reruns = [] } = plan.deployments.get(view.deploymentId) ?? {};
  const jobs = reruns.map(({ slot }) => slot.wanted.name);
  const isDown = jobs.length > 0 &&
    plan.slots.some(({ awaitsOthers, owner }) =>
      awaitsOthers && owner.deploymentId === view.deploymentId && !jobs.includes(owner.container)
    );
  const failures = Object.entries(record?.failedReruns ?? {})
    .map(([job, { error }]) => `${job}: the previous job failed to run again: ${error}`);
  const note = failures.length === 0 ? undefined : bounded(failures.join("; "), NOTE_MAX_CHARS);
  const running = jobs.length === 0 ? [] : [`running the previous ${jobs.join(", ")} again`];
  const error = view.error && bounded([view.error, ...running, ...note ? [note] : []].join("; "));
  return defined({ ...view, error, failedRerun: note, ...isDown && { healthy: false } });
}

/**
 * Returns the status of a deployment whose new containers are overdue but might still be migrating data. It shows as
 * unhealthy and in progress, unless it has already failed.
 *
 * @param isOfEntry False if a newer version waits for the migration. The status names that version, which is not to blame
 */
function migratingView(view: DeploymentView, overdue: readonly string[], isOfEntry: boolean): DeploymentView {
  if (view.phase === "failed") return { ...view, healthy: false };
  const reason = "ContainerStarting" as const;
  const containers = view.containers.map((one) => overdue.includes(one.name) ? { ...one, reason } : one);
  return { ...view, phase: "progressing", reason, healthy: false, containers, ...isOfEntry && { overdue: true } };
}

function isDesired({ deploymentId, workload }: ChangePlan, { desired }: PassPlan): boolean {
  const entry = desired.entries.get(deploymentId);
  const wanted = entry && workloadOf(entry);
  return wanted !== undefined && sameContainers(workload, wanted);
}

/**
 * Sets `serving` in a failed deployment's status, to say whether the desired or the previous containers are in use. A
 * value that a rollback has already set is kept.
 */
function withServing(view: DeploymentView, change: ChangePlan | undefined): DeploymentView {
  if (view.phase !== "failed") return view;
  return { serving: change === undefined ? "desired" : "previous", ...view };
}

/**
 * Returns the record of a rollback, if the device has rolled back the deployment's current revision. A rollback of an
 * older revision is ignored, so that it does not make the current one look failed.
 */
function rollbackOf(deploymentId: string, plan: PassPlan, { records }: ChangeFacts): DeploymentRecord["takenBack"] {
  const { takenBack } = records.get(deploymentId) ?? {};
  return takenBack?.revision === plan.deployments.get(deploymentId)?.revision ? takenBack : undefined;
}

/**
 * Returns functions that look up a container's failure, restarts and download. For a container that is being updated,
 * they describe its replacement. For any other container, they delegate to `serving`.
 */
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
    // This change is outdated: a newer revision of the deployment is waiting for it to end. Hide its failure, which
    // would otherwise be blamed on the newer revision.
    if (change.revision !== plan.deployments.get(change.deploymentId)?.revision) return null;
    const check = facts.startupChecks.get(change.deploymentId);
    if (check !== undefined) return check.failures.get(slot.key) ?? null;
    const old = replaced.get(slot.key);
    return failureOfBoth(change, facts.failureOf(slot), old ? serving.failureOf(old) : null);
  };
  const upcoming = changes.filter(({ deploymentId, isBlocked, slots }) =>
    !isBlocked && !facts.startupChecks.has(deploymentId) && slots.every((slot) => failureOf(slot) === null)
  );
  return {
    ...serving,
    failureOf,
    awaitsChange: ({ owner }) => upcoming.some(({ deploymentId }) => deploymentId === owner.deploymentId),
    predecessorOf: (slot) => changing.has(slot) ? replaced.get(slot.key) : undefined,
    restartsOf: (slot) => changing.has(slot) ? 0 : serving.restartsOf(slot),
    tried: (slot) => changing.has(slot) ? facts.startupChecks.has(slot.owner.deploymentId) : serving.tried(slot),
    pulling: (slot) => serving.pulling(changing.has(slot) ? { ...slot, key: pullKeyOf(slot) } : slot),
  };
}

/**
 * Chooses the failure to report when a new container replaces an old one. The old container's failure appears in two
 * cases: it blocks the replacement, or the new container failed and the old one did not start either.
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
 * @param goingBack The plan of the rollback in progress. Undefined once the rollback is complete
 */
function rolledBackView(
  { failedContainer: _, ...current }: DeploymentView,
  { container, error: cause }: NonNullable<DeploymentRecord["takenBack"]>,
  goingBack: ChangePlan | undefined,
  facts: ChangeFacts,
): DeploymentView {
  const view = defined({ ...current, failedContainer: container });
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
