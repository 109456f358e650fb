/**
 * The record that stays of a run: of one that has ended, and of one that was deleted before it had.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import {
  TASK_PLAN_SCHEMA,
  type TaskHistoryRecord,
  type TaskPlanManifest,
  type TaskRun,
} from "../../contracts/task_run.ts";
import { runDeadlineMs, type WaveCounts } from "./run_state.ts";

/** Members of a record that count what came after the end: nothing yet. */
const NOTHING_LATE = { lateSucceeded: 0, lateFailed: 0 } as const;

/**
 * The record of an ended run; null for one that has not ended.
 *
 * @param run The run with its terminal status
 */
export function historyRecord({ metadata, spec, status }: TaskRun): TaskHistoryRecord | null {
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
  });
}

/**
 * The record of a run that was deleted before it had a plan: no device has heard of it.
 *
 * @param run The run as it was seen last
 * @param deletedAtMs When it was found deleted, in ms
 */
export function deletedUnplanned(run: TaskRun, deletedAtMs: number): TaskHistoryRecord {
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
  });
}

/** Where the devices of a deleted run stood. */
export interface DeletedRunFacts {
  readonly deletedAtMs: number;
  readonly canaries: WaveCounts;
  readonly others: WaveCounts;
  /** The latest error; absent for none. */
  readonly lastError?: string | undefined;
}

/**
 * The record of a run that was deleted while it ran. Its plan says whose it was, so that any operator can write it.
 *
 * @param manifest The frozen plan
 * @param facts Where its devices stood
 */
export function deletedWhileRunning(manifest: TaskPlanManifest, facts: DeletedRunFacts): TaskHistoryRecord {
  const { canaries, deletedAtMs, lastError, others } = facts;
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
  });
}

/**
 * From when on a result is late for a run, in ms: the deadline, or the end where that came first.
 *
 * @param times Deadline of the run, and its end once it is over
 */
export function lateFromMs(
  { expiresAt, completedAt = expiresAt }: { readonly completedAt?: string | undefined; readonly expiresAt: string },
): number {
  return Math.min(Date.parse(completedAt), Date.parse(expiresAt));
}

/**
 * Whether a record knows more than the one that is stored. Late results only ever become more; a run that was taken for
 * deleted may come back with its store, and end.
 *
 * @param record The record
 * @param stored What is stored
 */
export function isNewerRecord(record: TaskHistoryRecord, stored: TaskHistoryRecord): boolean {
  if (stored.reason === "Deleted" && record.reason !== "Deleted") return true;
  return record.lateSucceeded > stored.lateSucceeded || record.lateFailed > stored.lateFailed;
}
