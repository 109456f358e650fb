/**
 * Pure functions that decide a run's next step and build its status.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  isTerminalRun,
  TASK_RUN_REASONS,
  type TaskPlanManifest,
  type TaskRun,
  type TaskRunPhase,
  type TaskRunReason,
  type TaskRunSpec,
  type TaskRunStatus,
} from "../../contracts/tasks/task_run.ts";
import { acceptedCondition, type ConditionInput, nextConditions } from "../resources/conditions.ts";

/** The two stages of a run. The canaries are released, which means told to start, before the other devices. */
export type Wave = "canaries" | "others";

/** The device counts of one wave. A result that arrives after the run's deadline or end is not counted. */
export interface WaveCounts {
  readonly targets: number;
  /** How many devices have been told to start, including those that have finished. */
  readonly released: number;
  readonly succeeded: number;
  readonly failed: number;
  /** How many devices count as failed only because their upgrade skipped some apt sources, and are back online. */
  readonly partial: number;
}

/** Counts the canaries whose result allows the other devices to start. */
function countPassed({ succeeded, partial }: WaveCounts): number {
  return succeeded + partial;
}

export interface RunFacts {
  /** The current time by the broker's clock. */
  readonly nowMs: number;
  readonly expiresAtMs: number;
  readonly canaries: WaveCounts;
  readonly others: WaveCounts;
  /**
   * After a canary has finished its task, its deployments must work again by this time. Set only while the run is
   * waiting for such a deployment.
   */
  readonly recoverByMs?: number | undefined;
  /** How many of the failed canaries are back online, and lack only the fleet's settings or undone packages. */
  readonly safeFailures?: number;
  /** Whether a canary has passed only because root holds its settings, whose undone version other devices would get. */
  readonly hasHeldCanary?: boolean;
}

type RunDecision =
  | { readonly kind: "complete" }
  | { readonly kind: "fail"; readonly reason: TaskRunReason }
  /** Tell the wave's remaining devices to start. */
  | { readonly kind: "release"; readonly wave: Wave }
  /** Wait for a result or the deadline. */
  | { readonly kind: "wait"; readonly untilMs: number };

export function decideRun(facts: RunFacts): RunDecision {
  const { safeFailures = 0, canaries, expiresAtMs, hasHeldCanary = false, nowMs, others, recoverByMs } = facts;
  // One failed canary stops the run, whatever else is under way. Canaries that only skipped some apt sources and are
  // back online (`partial`) do not count.
  const failedCanaries = canaries.failed - canaries.partial;
  if (failedCanaries > safeFailures) return { kind: "fail", reason: "CanaryFailed" };
  const mustStop = failedCanaries > 0 || hasHeldCanary;
  if (recoverByMs !== undefined) {
    const untilMs = Math.min(recoverByMs, expiresAtMs);
    if (nowMs >= untilMs) return { kind: "fail", reason: "CanaryFailed" };
    if (canaries.released === canaries.targets || mustStop) return { kind: "wait", untilMs };
  }
  // A canary that lacks only settings or undone packages stops the run too, but not before its deployments have
  // recovered or run out of time. That decides whether the run's schedule stops as well.
  if (mustStop) return { kind: "fail", reason: "CanaryFailed" };
  const failed = canaries.failed + others.failed;
  const ended = canaries.succeeded + others.succeeded + failed;
  // Check for completion before checking the deadline, so that results that arrived in time count even if read later.
  if (ended === canaries.targets + others.targets) {
    return failed === 0 ? { kind: "complete" } : { kind: "fail", reason: "DevicesFailed" };
  }
  const canariesDone = countPassed(canaries) === canaries.targets;
  if (nowMs >= expiresAtMs) return { kind: "fail", reason: canariesDone ? "DeadlineExceeded" : "CanaryTimedOut" };
  if (canaries.released < canaries.targets) return { kind: "release", wave: "canaries" };
  if (!canariesDone) return { kind: "wait", untilMs: expiresAtMs };
  if (others.released < others.targets) return { kind: "release", wave: "others" };
  return { kind: "wait", untilMs: expiresAtMs };
}

export interface PlanningFacts {
  readonly nowMs: number;
  readonly expiresAtMs: number;
  /** The number of targets. Null until the targets have been gathered. */
  readonly targets: number | null;
  readonly targetsMax: number;
  /** Whether a device that is labelled as a canary cannot take part in the run. */
  readonly lacksCanary?: boolean;
  /** Whether some matching devices have yet to report their capabilities. */
  readonly isUnsettled?: boolean;
}

type PlanningDecision =
  | { readonly kind: "freeze" }
  | { readonly kind: "retry" }
  | { readonly kind: "fail"; readonly reason: TaskRunReason };

/**
 * Decides whether to finalize ("freeze") a run's list of targets, try again later, or fail the run. While the targets
 * are unknown, it retries instead of failing with `NoTargets`.
 */
export function decidePlanning(
  { expiresAtMs, isUnsettled = false, lacksCanary = false, nowMs, targets, targetsMax }: PlanningFacts,
): PlanningDecision {
  if (nowMs >= expiresAtMs) return { kind: "fail", reason: "DeadlineExceeded" };
  if (targets === null || isUnsettled) return { kind: "retry" };
  if (targets === 0) return { kind: "fail", reason: "NoTargets" };
  // Every canary must succeed before the other devices start. If a canary cannot take part, waiting is pointless.
  if (lacksCanary) return { kind: "fail", reason: "CanaryIncapable" };
  return targets > targetsMax ? { kind: "fail", reason: "TooManyTargets" } : { kind: "freeze" };
}

/**
 * Whether a device is still in one of a task run's allowed groups. Its labels are not checked again, because they count
 * only when the run chooses its targets.
 *
 * @param groups The device's groups, or null if the device no longer exists
 */
export function isAuthorized(allowedGroups: readonly string[], groups: readonly string[] | null): boolean {
  return groups !== null && allowedGroups.some((group) => groups.includes(group));
}

/**
 * Extra reasons for a run's `Complete` condition. They cannot be added to {@link TaskRunReason}, because older versions
 * of the operator and `fleetctl` fail to decode an unknown value in `status.reason`.
 */
const RUN_STEPS = [
  /**
   * The run cannot choose its targets yet, because some devices have not reported which tasks their updaters support.
   */
  "WaitingForUpdaters",
  /** The operator is telling the devices of the current wave to start. */
  "Releasing",
] as const;
type RunStep = (typeof RUN_STEPS)[number];

export interface RunStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: TaskRunSpec;
  readonly phase: TaskRunPhase;
  readonly reason: TaskRunReason | RunStep;
  /** What the run is waiting for during planning. It becomes the message of the run's `Complete` condition. */
  readonly waitsFor?: string;
  readonly expiresAtMs: number;
  /** The summary of the run's stored plan. Absent until the run has chosen its targets. */
  readonly manifest?: TaskPlanManifest | undefined;
  readonly canaries: WaveCounts;
  readonly others: WaveCounts;
  /** How many matching devices cannot take part in the run. Ignored once the run's plan (`manifest`) has the count. */
  readonly incapable?: number;
  /** The latest error that is still relevant. */
  readonly lastError?: string | undefined;
  readonly awaitedDeployment?: TaskRunStatus["awaitedDeployment"];
  readonly unprovenCanary?: string | undefined;
  readonly refusedCopy?: true;
}

export function nextRunStatus(previous: TaskRunStatus | undefined, facts: RunStatusFacts): TaskRunStatus {
  const { canaries, expiresAtMs, lastError, manifest, nowMs, others, phase, reason } = facts;
  const targets = canaries.targets + others.targets;
  const succeeded = canaries.succeeded + others.succeeded;
  const released = canaries.released + others.released;
  // After a timeout, a device counts as failed if it was told to start (`released`) and has not succeeded.
  const failed = isTimeout(reason) ? released - succeeded : canaries.failed + others.failed;
  return defined({
    phase,
    reason: isReason(reason) ? reason : undefined,
    targets,
    canaries: canaries.targets,
    released,
    succeeded,
    failed,
    incapable: manifest?.incapable ?? facts.incapable ?? 0,
    startedAt: manifest?.createdAt,
    expiresAt: manifest?.expiresAt ?? new Date(expiresAtMs).toISOString(),
    completedAt: isTerminalRun(phase) ? new Date(nowMs).toISOString() : undefined,
    lastError: lastError === undefined ? undefined : bounded(lastError),
    awaitedDeployment: facts.awaitedDeployment,
    unprovenCanary: facts.unprovenCanary,
    refusedCopy: facts.refusedCopy,
    conditions: nextConditions(
      previous?.conditions,
      [acceptedCondition(facts.spec, "task"), completeCondition(facts, { targets, released, succeeded, failed })],
      nowMs,
      facts.generation,
    ),
    observedGeneration: facts.generation,
  });
}

function isReason(reason: TaskRunReason | RunStep): reason is TaskRunReason {
  return TASK_RUN_REASONS.includes(reason as TaskRunReason);
}

export function runningReason(canaries: WaveCounts, others: WaveCounts): TaskRunReason | RunStep {
  if (canaries.released < canaries.targets) return "Releasing";
  if (countPassed(canaries) < canaries.targets) return "CanariesReleased";
  if (others.released < others.targets) return "Releasing";
  return "AllReleased";
}

type Counts = Readonly<Record<"targets" | "released" | "succeeded" | "failed", number>>;

function completeCondition(facts: RunStatusFacts, counts: Counts): ConditionInput {
  const { phase, reason } = facts;
  const status = phase === "Complete" ? "True" : phase === "Failed" ? "False" : "Unknown";
  return { type: "Complete", status, reason, message: completeMessage(facts, counts) };
}

/**
 * Builds the message of a task run's `Complete` condition. Helm, Flux and Argo CD show nothing else about the run, so
 * the message must also explain why devices have not started.
 */
function completeMessage({ awaitedDeployment, lastError, phase, waitsFor }: RunStatusFacts, counts: Counts): string {
  const { failed, released, succeeded, targets } = counts;
  if (phase === "Planning") return waitsFor ?? "the task has no plan yet";
  if (targets === 0) return lastError ?? "the task has no targets";
  if (awaitedDeployment !== undefined) {
    const { device, name } = awaitedDeployment;
    return `deployment ${name} ${phase === "Running" ? "has yet to" : "did not"} recover on the canary ${device}`;
  }
  return `${succeeded} of ${targets} targets succeeded, ${failed} failed, ${targets - released} not released`;
}

export function runDeadlineMs({ metadata, spec }: Pick<TaskRun, "metadata" | "spec">): number {
  return Date.parse(metadata.creationTimestamp) + spec.deadlineSeconds * 1_000;
}

export function isTimeout(reason: TaskRunReason | RunStep): boolean {
  return reason === "DeadlineExceeded" || reason === "CanaryTimedOut";
}
