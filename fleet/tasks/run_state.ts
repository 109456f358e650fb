/**
 * What a run does next (DESIGN 7, Phase and Release of intents): pure, in the order in which the checks decide.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { bounded } from "../../contracts/formats.ts";
import { NAMED_DEVICES_MAX } from "../../contracts/limits.ts";
import {
  isTerminalRun,
  TASK_RUN_REASONS,
  type TaskPlanManifest,
  type TaskRun,
  type TaskRunPhase,
  type TaskRunReason,
  type TaskRunSpec,
  type TaskRunStatus,
} from "../../contracts/task_run.ts";
import { acceptedCondition, type ConditionInput, nextConditions } from "../conditions.ts";

/** Waves of a run, in the order in which they are released. */
export type Wave = "canaries" | "others";

/** Where the devices of a wave stand. Results that came too late are in neither count. */
export interface WaveCounts {
  readonly targets: number;
  /** Devices that have got their intent, ended ones included. */
  readonly released: number;
  readonly succeeded: number;
  readonly failed: number;
}

/** What a running run is decided on. */
export interface RunFacts {
  /** The broker's clock, in ms. */
  readonly nowMs: number;
  /** The run's deadline, in ms. */
  readonly expiresAtMs: number;
  readonly canaries: WaveCounts;
  readonly others: WaveCounts;
}

/** What a running run does next. */
export type RunDecision =
  | { readonly kind: "complete" }
  | { readonly kind: "fail"; readonly reason: TaskRunReason }
  /** Intents for the devices of a wave that have none. */
  | { readonly kind: "release"; readonly wave: Wave }
  /** Nothing until a result comes, or the deadline. */
  | { readonly kind: "wait"; readonly untilMs: number };

/**
 * Decides what a running run does next.
 *
 * @param facts Where its devices stand
 */
export function decideRun({ canaries, expiresAtMs, nowMs, others }: RunFacts): RunDecision {
  // The first canary that fails stops the run, whatever else is under way.
  if (canaries.failed > 0) return { kind: "fail", reason: "CanaryFailed" };
  const failed = others.failed;
  const ended = canaries.succeeded + others.succeeded + failed;
  // Before the deadline is looked at: results that came in time count, also when they are looked at after it.
  if (ended === canaries.targets + others.targets) {
    return failed === 0 ? { kind: "complete" } : { kind: "fail", reason: "DevicesFailed" };
  }
  const canariesDone = canaries.succeeded === canaries.targets;
  if (nowMs >= expiresAtMs) return { kind: "fail", reason: canariesDone ? "DeadlineExceeded" : "CanaryTimedOut" };
  if (canaries.released < canaries.targets) return { kind: "release", wave: "canaries" };
  if (!canariesDone) return { kind: "wait", untilMs: expiresAtMs };
  if (others.released < others.targets) return { kind: "release", wave: "others" };
  return { kind: "wait", untilMs: expiresAtMs };
}

/** What is known of a run that has no plan. */
export interface PlanningFacts {
  readonly nowMs: number;
  readonly expiresAtMs: number;
  /** Targets that were found; null while they could not be looked for. */
  readonly targets: number | null;
  /** Most targets of a plan. */
  readonly targetsMax: number;
  /** Whether a device that is a canary by its label cannot do it. Default false */
  readonly lacksCanary?: boolean;
  /** Whether devices that matched may yet say that they can do it. Default false */
  readonly isUnsettled?: boolean;
}

/** What a run without a plan does next. */
export type PlanningDecision =
  | { readonly kind: "freeze" }
  | { readonly kind: "retry" }
  | { readonly kind: "fail"; readonly reason: TaskRunReason };

/**
 * Decides what a run without a plan does next. That nothing is known is never "no targets" (`Fleet tasks`, Placement).
 *
 * @param facts What is known
 */
export function decidePlanning(
  { expiresAtMs, isUnsettled = false, lacksCanary = false, nowMs, targets, targetsMax }: PlanningFacts,
): PlanningDecision {
  if (nowMs >= expiresAtMs) return { kind: "fail", reason: "DeadlineExceeded" };
  if (targets === null || isUnsettled) return { kind: "retry" };
  if (targets === 0) return { kind: "fail", reason: "NoTargets" };
  // Every canary must succeed before the others go, and this one never will (`Fleet tasks`, Canary release).
  if (lacksCanary) return { kind: "fail", reason: "CanaryIncapable" };
  return targets > targetsMax ? { kind: "fail", reason: "TooManyTargets" } : { kind: "freeze" };
}

/**
 * Whether the group source still authorizes a device for a run. Labels are not looked at: what was frozen stays
 * (DESIGN 7, Phase).
 *
 * @param allowedGroups Groups of the run
 * @param groups Groups of the device now; null when the device is gone
 */
export function isAuthorized(allowedGroups: readonly string[], groups: readonly string[] | null): boolean {
  return groups !== null && allowedGroups.some((group) => groups.includes(group));
}

/**
 * What a run is doing that no {@link TaskRunReason} names. Only the condition `Complete` says it: a status with a reason
 * that is not in their list could not be read by operators and `fleetctl`s of before.
 */
export const RUN_STEPS = [
  /** Planning waits for what the updaters of some devices can do. */
  "WaitingForUpdaters",
  /** Targets of the present wave are getting their intents. */
  "Releasing",
] as const;
/** One of {@link RUN_STEPS}. */
export type RunStep = (typeof RUN_STEPS)[number];

/** What the status of a run is made of. */
export interface RunStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: TaskRunSpec;
  readonly phase: TaskRunPhase;
  readonly reason: TaskRunReason | RunStep;
  /** What planning waits for, for people. Default that there is no plan. */
  readonly waitsFor?: string;
  /** The run's deadline, in ms. */
  readonly expiresAtMs: number;
  /** Absent before the plan is frozen. */
  readonly manifest?: TaskPlanManifest | undefined;
  readonly canaries: WaveCounts;
  readonly others: WaveCounts;
  /** Of planning, where there is no plan to count it. */
  readonly incapable?: number;
  /** The latest error that still says something of the run; absent for none. */
  readonly lastError?: string | undefined;
}

/**
 * Makes the next status.
 *
 * @param previous What was written last
 * @param facts What is known now
 */
export function nextRunStatus(previous: TaskRunStatus | undefined, facts: RunStatusFacts): TaskRunStatus {
  const { canaries, expiresAtMs, lastError, manifest, nowMs, others, phase, reason } = facts;
  const targets = canaries.targets + others.targets;
  const succeeded = canaries.succeeded + others.succeeded;
  const released = canaries.released + others.released;
  // A run that ended for its deadline: who was told and has not succeeded has failed it.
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
    conditions: nextConditions(
      previous?.conditions,
      [acceptedCondition(facts.spec, "run"), completeCondition(facts, { targets, released, succeeded, failed })],
      nowMs,
      facts.generation,
    ),
    observedGeneration: facts.generation,
  });
}

function isReason(reason: TaskRunReason | RunStep): reason is TaskRunReason {
  return TASK_RUN_REASONS.includes(reason as TaskRunReason);
}

/**
 * What a running run is doing.
 *
 * @param canaries Where its canaries stand
 * @param others Where its other targets stand
 */
export function runningReason(canaries: WaveCounts, others: WaveCounts): TaskRunReason | RunStep {
  if (canaries.released < canaries.targets) return "Releasing";
  if (canaries.succeeded < canaries.targets) return "CanariesReleased";
  if (others.released < others.targets) return "Releasing";
  return "AllReleased";
}

type Counts = Readonly<Record<"targets" | "released" | "succeeded" | "failed", number>>;

function completeCondition({ phase, reason, waitsFor }: RunStatusFacts, counts: Counts): ConditionInput {
  const status = phase === "Complete" ? "True" : phase === "Failed" ? "False" : "Unknown";
  const { failed, released, succeeded, targets } = counts;
  const message = phase === "Planning"
    ? waitsFor ?? "the plan is not made yet"
    : targets === 0
    ? "the run has no targets"
    : `${succeeded} of ${targets} targets succeeded, ${failed} failed, ${targets - released} not released`;
  return { type: "Complete", status, reason, message };
}

/**
 * The deadline of a run, in ms: its creation plus `deadlineSeconds` (DESIGN 7).
 *
 * @param run The run
 */
export function runDeadlineMs({ metadata, spec }: Pick<TaskRun, "metadata" | "spec">): number {
  return Date.parse(metadata.creationTimestamp) + spec.deadlineSeconds * 1_000;
}

export function isTimeout(reason: TaskRunReason | RunStep): boolean {
  return reason === "DeadlineExceeded" || reason === "CanaryTimedOut";
}

/** Lists the first few names and counts the rest, so that a status does not grow with the fleet. */
export function someNames(names: readonly string[]): string {
  const more = names.length - NAMED_DEVICES_MAX;
  return names.slice(0, NAMED_DEVICES_MAX).join(", ") + (more > 0 ? ` and ${more} more` : "");
}
