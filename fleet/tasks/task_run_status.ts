/**
 * The next status of a `TaskRun`: counts, one bounded error, and a condition that says in a line where it stands.
 *
 * @module
 */
import { bounded } from "../../contracts/formats.ts";
import type { TaskPlanManifest } from "../../contracts/task_plan.ts";
import {
  TASK_RUN_REASONS,
  type TaskRun,
  type TaskRunPhase,
  type TaskRunReason,
  type TaskRunSpec,
  type TaskRunStatus,
} from "../../contracts/task_run.ts";
import { acceptedCondition } from "../accepted_condition.ts";
import { type ConditionInput, nextConditions } from "../conditions.ts";
import type { WaveCounts } from "./task_decision.ts";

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
  readonly manifest?: TaskPlanManifest;
  readonly canaries: WaveCounts;
  readonly others: WaveCounts;
  /** Of planning, where there is no plan to count it. */
  readonly incapable?: number;
  /** The latest error that still says something of the run; absent for none. */
  readonly lastError?: string;
}

/**
 * Makes the next status.
 *
 * @param previous What was written last
 * @param facts What is known now
 */
export function nextRunStatus(previous: TaskRunStatus | undefined, facts: RunStatusFacts): TaskRunStatus {
  const { canaries, expiresAtMs, lastError, manifest, nowMs, others, phase, reason } = facts;
  const isOver = phase === "Complete" || phase === "Failed";
  const targets = canaries.targets + others.targets;
  const succeeded = canaries.succeeded + others.succeeded;
  const released = canaries.released + others.released;
  // A run that ended for its deadline: who was told and has not succeeded has failed it.
  const missing = reason === "DeadlineExceeded" || reason === "CanaryTimedOut";
  const failed = missing ? released - succeeded : canaries.failed + others.failed;
  return {
    phase,
    ...(isReason(reason) ? { reason } : {}),
    targets,
    canaries: canaries.targets,
    released,
    succeeded,
    failed,
    incapable: manifest?.incapable ?? facts.incapable ?? 0,
    ...(manifest === undefined ? {} : { startedAt: manifest.createdAt }),
    expiresAt: manifest?.expiresAt ?? new Date(expiresAtMs).toISOString(),
    ...(isOver ? { completedAt: new Date(nowMs).toISOString() } : {}),
    ...(lastError === undefined ? {} : { lastError: bounded(lastError) }),
    conditions: nextConditions(
      previous?.conditions,
      [acceptedCondition(facts.spec, "run"), completeCondition(facts, { targets, released, succeeded, failed })],
      nowMs,
      facts.generation,
    ),
    observedGeneration: facts.generation,
  };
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
