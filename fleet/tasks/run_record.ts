/**
 * Builds the history record of a task run that has ended, or that was deleted before it ended.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import {
  FAILED_DEVICES_NAMED_MAX,
  TASK_PLAN_SCHEMA,
  type TaskHistoryRecord,
  type TaskPlanManifest,
  type TaskRun,
} from "../../contracts/tasks/task_run.ts";
import type { Tally } from "../rollout/tally.ts";
import { isTimeout, runDeadlineMs, type WaveCounts } from "./run_state.ts";
import { starterOf } from "./starter.ts";

const NOTHING_LATE = { lateSucceeded: 0, lateFailed: 0 } as const;

/** Builds the history record of a run. Null for a run that has not ended. */
export function historyRecord(run: TaskRun): TaskHistoryRecord | null {
  const { metadata, spec, status } = run;
  if (status?.completedAt === undefined || status.reason === undefined || status.expiresAt === undefined) return null;
  const { canaries, completedAt, expiresAt, failed, incapable, lastError, phase, reason, released } = status;
  return defined({
    schema: TASK_PLAN_SCHEMA,
    runId: metadata.uid,
    name: metadata.name,
    spec,
    phase,
    reason,
    targets: status.targets,
    canaries,
    released,
    succeeded: status.succeeded,
    failed,
    incapable,
    ...NOTHING_LATE,
    createdAt: metadata.creationTimestamp,
    startedAt: status.startedAt,
    expiresAt,
    completedAt,
    lastError,
    startedBy: starterOf(run),
  });
}

/** Builds the history record of a task run that was deleted before it had a plan, and so involved no device. */
export function recordOfUnplannedRun(run: TaskRun, deletedAtMs: number): TaskHistoryRecord {
  const { metadata, spec, status } = run;
  return defined({
    schema: TASK_PLAN_SCHEMA,
    runId: metadata.uid,
    name: metadata.name,
    spec,
    phase: "Planning",
    reason: "Deleted",
    targets: 0,
    canaries: 0,
    released: 0,
    succeeded: 0,
    failed: 0,
    incapable: 0,
    ...NOTHING_LATE,
    createdAt: metadata.creationTimestamp,
    expiresAt: new Date(runDeadlineMs(run)).toISOString(),
    completedAt: new Date(deletedAtMs).toISOString(),
    lastError: status?.lastError,
    startedBy: starterOf(run),
  });
}

interface DeletedRunFacts {
  readonly deletedAtMs: number;
  readonly canaries: WaveCounts;
  readonly others: WaveCounts;
  readonly lastError?: string | undefined;
  readonly startedBy?: string | undefined;
}

/**
 * Builds the history record of a run that was deleted while it was running. It uses the run's stored plan instead of
 * the deleted resource, so even a `fleet-operator` process that never saw the run can write it.
 */
export function recordOfInterruptedRun(manifest: TaskPlanManifest, facts: DeletedRunFacts): TaskHistoryRecord {
  const { canaries, deletedAtMs, lastError, others, startedBy } = facts;
  return defined({
    schema: TASK_PLAN_SCHEMA,
    runId: manifest.runId,
    name: manifest.name,
    spec: manifest.spec,
    phase: "Running",
    reason: "Deleted",
    targets: manifest.targets,
    canaries: manifest.canaries,
    released: canaries.released + others.released,
    succeeded: canaries.succeeded + others.succeeded,
    failed: canaries.failed + others.failed,
    incapable: manifest.incapable,
    ...NOTHING_LATE,
    createdAt: manifest.runCreatedAt,
    startedAt: manifest.createdAt,
    expiresAt: manifest.expiresAt,
    completedAt: new Date(deletedAtMs).toISOString(),
    lastError,
    startedBy,
  });
}

/**
 * Adds summaries to a run's history record: its failures by reason, some failed devices, and its progress over time.
 *
 * @param unfinished The devices that were told to start, and have no result in time
 */
export function withOutcomes(
  record: TaskHistoryRecord,
  tally: Tally,
  unfinished: Iterable<string> = [],
): TaskHistoryRecord {
  const { createdAt, failed, reason, startedAt = createdAt } = record;
  const timedOut = reason !== "Deleted" && isTimeout(reason) ? failed - tally.failed.size : 0;
  const failedIds = [...tally.failedDevices().map(([id]) => id), ...timedOut > 0 ? unfinished : []];
  return {
    ...record,
    reasons: tally.reasons(timedOut),
    progress: tally.progress(Date.parse(startedAt)),
    ...failedIds.length > 0 && { failedDevices: failedIds.slice(0, FAILED_DEVICES_NAMED_MAX).sort() },
  };
}

/** The time from which results count as late: the run's deadline or its end, whichever comes first. */
export function lateFromMs(
  { expiresAt, completedAt = expiresAt }: { readonly completedAt?: string | undefined; readonly expiresAt: string },
): number {
  return Math.min(Date.parse(completedAt), Date.parse(expiresAt));
}

/**
 * Whether `record` should replace `stored` in the task history. That happens in two cases:
 *
 * - The run was recorded as deleted, but a restore brought it back and it has now ended.
 * - More devices have reported late results.
 */
export function isNewerRecord(record: TaskHistoryRecord, stored: TaskHistoryRecord): boolean {
  if (stored.reason === "Deleted" && record.reason !== "Deleted") return true;
  return record.lateSucceeded > stored.lateSucceeded || record.lateFailed > stored.lateFailed;
}
