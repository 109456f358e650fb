/**
 * Executes a container plan. It first maintains each deployment's current containers, and then starts updates. A
 * deployment that fails, or waits for an image or a retry, does not delay the others.
 *
 * @module
 */
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import type { DesiredState } from "../desired_state.ts";
import type { FormerIds } from "../former_ids.ts";
import type { MutationGate } from "../mutation_gate.ts";
import type { PodmanOutage } from "../observe/podman_outage.ts";
import type { RestartCounts } from "../observe/restart_counts.ts";
import { isSuperseded } from "../plan/plan_change.ts";
import { isRemoved } from "../plan/plan_containers.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { onlyRemoves, type SlotPlan } from "../plan/plan_slots.ts";
import type { ChangeOptions } from "./apply_change.ts";
import { type Applied, type ApplyOptions, applySteps, callEngine, fetchImages, outcomeOf } from "./apply_steps.ts";
import { isComplete } from "./container_stops.ts";
import type { DeploymentChanges } from "./deployment_changes.ts";
import type { SlotAttempts } from "./slot_attempts.ts";

interface PlanOptions extends ApplyOptions, Pick<ChangeOptions, "provenMs" | "replan" | "signal"> {
  readonly deviceId: string;
  readonly formerIds?: FormerIds | undefined;
  readonly gate: MutationGate;
  readonly desiredState: () => DesiredState;
  readonly outage: Pick<PodmanOutage, "isOngoing">;
  readonly restarts: Pick<RestartCounts, "isBackingOff" | "longestPauseMsOf">;
  readonly upkeepAttempts: SlotAttempts;
  readonly changes: DeploymentChanges;
  readonly clock: Clock;
  readonly log: Logger;
  /** Called with the result of each action on a single container, and of each update of a whole deployment. */
  readonly onApplied: (applied: Applied) => void;
}

/**
 * The result of applying a plan. `stale` means that the plan was abandoned, because it became outdated or the agent
 * cannot change containers right now.
 */
type PlanOutcome = "changed" | "unchanged" | "stale";

export async function applyPlan(plan: PassPlan, options: PlanOptions): Promise<PlanOutcome> {
  // The current workloads are maintained before any new workload is applied. This frees the names and ports of removed
  // containers, and restores the containers that a failed change would fall back to.
  const upkeep = await applyUpkeep(plan, options);
  if (upkeep === "stale") return "stale";
  const changes = await applyChanges(plan, upkeep.touched, options);
  if (changes === "stale" || isStale(plan, options)) return "stale";
  return upkeep.hasChanged ? "changed" : changes;
}

/**
 * Whether the rest of the plan must be abandoned, for example because the desired state has changed. It is checked
 * before each action, because the previous action can take minutes.
 */
function isStale({ desired }: PassPlan, { gate, desiredState, outage, signal, suspended }: PlanOptions): boolean {
  return !gate.isOpen || signal.aborted || desiredState() !== desired || outage.isOngoing || suspended.hasWaited;
}

interface UpkeepOutcome {
  readonly hasChanged: boolean;
  /** The IDs of the deployments whose containers might have changed since the agent last listed them. */
  readonly touched: ReadonlySet<string>;
}

async function applyUpkeep(plan: PassPlan, options: PlanOptions): Promise<UpkeepOutcome | "stale"> {
  const { changes, clock, onApplied, restarts, upkeepAttempts } = options;
  const mustWait = (slot: SlotPlan) => restarts.isBackingOff(slot) || changes.awaitsOthers(slot);
  const isBackingOff = (slot: SlotPlan) => upkeepAttempts.isBackingOff(slot, clock.monotonicMs());
  const due = plan.upkeep.filter((slot) => slot.steps.length > 0 && !mustWait(slot));
  /** For each new deployment's ID, whether all its images are on the device. Its containers wait until they are. */
  const hasImages = new Map<string, boolean>();
  const touched = new Set<string>();
  let hasChanged = false;
  const handled = new Set<SlotPlan>();
  for (const slot of due) {
    if (handled.has(slot)) continue;
    if (isStale(plan, options)) return "stale";
    const { deploymentId } = slot.owner;
    const isNew = plan.deployments.get(deploymentId)?.isNew;
    if (isNew && !hasImages.has(deploymentId)) hasImages.set(deploymentId, await fetchAll(deploymentId, plan, options));
    if (hasImages.get(deploymentId) === false || isBackingOff(slot)) continue;
    const leavesToo = (other: SlotPlan) =>
      other.owner.deploymentId === deploymentId && onlyRemoves(other) && !isBackingOff(other);
    const steps = isNew ? slot.steps.filter(({ kind }) => kind !== "pull") : slot.steps;
    const together = onlyRemoves(slot) ? due.filter(leavesToo) : [slot];
    for (const one of together) handled.add(one);
    const results = onlyRemoves(slot)
      ? await applyRemovals(together, options)
      : new Map([[slot, await applySteps({ ...slot, steps }, options)]]);
    for (const [one, applied] of results) {
      onApplied(applied);
      remember(one, applied, options);
      if (applied.kind !== "waiting") touched.add(deploymentId);
      hasChanged ||= applied.kind === "done";
    }
  }
  return { hasChanged, touched };
}

/**
 * Executes the plans of one deployment that only stop and remove containers. It first stops them all, in order. If a
 * removed deployment comes back meanwhile, the containers that have not had their signal keep running.
 */
async function applyRemovals(slots: readonly SlotPlan[], options: PlanOptions): Promise<Map<SlotPlan, Applied>> {
  const { desiredState, gate, stopContainers } = options;
  const removed = slots.filter(({ owner }) => isRemoved(desiredState(), owner));
  const isCancelled = () => removed.some(({ owner }) => desiredState().entries.has(owner.deploymentId));
  const stops = slots.flatMap(({ steps }) => steps.filter((step) => step.kind === "stop"));
  const stopped = await gate.run(() => stopContainers(stops, isCancelled));
  const results = new Map<SlotPlan, Applied>();
  if (!stopped.admitted) return results;
  const { failures } = stopped.value;
  for (const slot of slots) {
    const failed = slot.steps.filter((step) => step.kind === "stop").find((step) => failures.has(step));
    const steps = slot.steps.filter(({ kind }) => kind !== "stop");
    const applied = await outcomeOf(async () => {
      if (failed !== undefined) await callEngine("stop", () => Promise.reject(failures.get(failed)));
      if (!isComplete(stopped.value) || isCancelled()) return { kind: "closed" };
      return await applySteps({ ...slot, steps }, options);
    });
    results.set(slot, applied);
  }
  return results;
}

/**
 * Starts or checks the pulls of a deployment's images.
 *
 * @returns whether all the images are on the device
 */
async function fetchAll(deploymentId: string, { upkeep }: PassPlan, options: PlanOptions): Promise<boolean> {
  const { clock, onApplied, upkeepAttempts } = options;
  const slots = upkeep.filter(({ owner }) => owner.deploymentId === deploymentId);
  if (slots.some((slot) => upkeepAttempts.isBackingOff(slot, clock.monotonicMs()))) return false;
  const applied = await outcomeOf(async () => ({ kind: await fetchImages(slots, options) ? "done" : "waiting" }));
  onApplied(applied);
  const failed = slots.find(({ key }) => applied.kind === "failed" && key === applied.key);
  if (failed !== undefined) remember(failed, applied, options);
  return applied.kind === "done";
}

function remember(slot: SlotPlan, applied: Applied, options: PlanOptions): void {
  const { changes, clock, desiredState, log, restarts, upkeepAttempts } = options;
  const { container, deployment } = slot.owner;
  const nowMs = clock.monotonicMs();
  if (applied.kind === "done") {
    upkeepAttempts.recordSuccess(slot, nowMs, restarts.longestPauseMsOf(slot));
    if (isRemoved(desiredState(), slot.owner)) changes.attempts.retryStarts(nowMs);
    const steps = slot.steps.map(({ kind }) => kind).join(" ");
    log.state(`slot ${slot.key}`, "container changed", { deployment, container, steps });
  }
  if (applied.kind === "failed") {
    upkeepAttempts.recordFailure(slot, applied.failure, nowMs);
    log.state(`slot ${slot.key}`, "cannot change the container", { deployment, container, ...applied.failure }, "warn");
  }
}

async function applyChanges(plan: PassPlan, touched: ReadonlySet<string>, options: PlanOptions): Promise<PlanOutcome> {
  const { changes, onApplied } = options;
  let outcome: PlanOutcome = "unchanged";
  for (const change of plan.pendingChanges) {
    // Call `isDue` here instead of filtering the list up front. The previous change might have begun a startup check
    // that reserves a port which this change needs.
    if (!changes.isDue(change)) continue;
    if (isStale(plan, options)) return "stale";
    // `applyUpkeep` has altered this deployment's containers since the change was planned. The change is skipped, so
    // that the next pass plans it again from a fresh list of containers.
    if (touched.has(change.deploymentId)) {
      outcome = "changed";
      continue;
    }
    const isTooLate = () => changes.isTooLate(change, plan.desired);
    const isLeaving = () => isRemoved(options.desiredState(), change);
    const applied = await changes.apply(change, {
      ...options,
      isLeaving,
      isSuperseded: () => isSuperseded(change, options.desiredState()),
      isTooLate,
    });
    // Null means that the change continues in the background. It wakes the workload loop when it ends.
    if (applied === null) continue;
    onApplied(applied);
    if (applied.kind === "done" || applied.kind === "rolled-back" || applied.kind === "failed") outcome = "changed";
  }
  return outcome;
}
