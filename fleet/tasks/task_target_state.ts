/**
 * Where a target of a run stands, by what stands in the buckets: the list behind the counts of its status.
 *
 * @module
 */
import type { SystemUpgradeStatus } from "../../contracts/system_upgrade.ts";
import { judgeResult } from "./task_result.ts";

/** How a target stands in its run. */
export const TASK_TARGET_STATES = [
  /** It was never released. */
  "waiting",
  /** It was released and has not said anything; its intent was taken back, or is gone for its age. */
  "withdrawn",
  /** It has its intent, and has not said anything of it. */
  "unanswered",
  /** It has accepted the attempt. */
  "running",
  "succeeded",
  "failed",
  /** It ended when the run was over, or at its deadline or after it: no count of the run has its result. */
  "late",
] as const;
/** One of {@link TASK_TARGET_STATES}. */
export type TaskTargetState = (typeof TASK_TARGET_STATES)[number];

/** What stands in the buckets of one target. */
export interface TaskTargetFacts {
  readonly deviceId: string;
  readonly runId: string;
  readonly hasIntent: boolean;
  /** Whether it has ever got an intent, as far as anybody knows. */
  readonly wasReleased: boolean;
  /** What it says, and when the broker received it, in ms; null for nothing that can be read. */
  readonly status: { readonly value: SystemUpgradeStatus; readonly receivedAtMs: number } | null;
}

/**
 * The state of a target.
 *
 * @param facts What stands in the buckets
 * @param lateFromMs From then on a result is late, in ms
 */
export function taskTargetState(facts: TaskTargetFacts, lateFromMs: number): TaskTargetState {
  const { deviceId, hasIntent, runId, status, wasReleased } = facts;
  const result = status === null
    ? null
    : judgeResult(status.value, status.receivedAtMs, { deviceId, runId }, lateFromMs);
  if (result === null || result.kind === "ignored") {
    if (hasIntent) return "unanswered";
    return wasReleased ? "withdrawn" : "waiting";
  }
  if (result.kind === "accepted") return "running";
  return result.isLate ? "late" : result.kind;
}
