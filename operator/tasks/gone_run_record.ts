/**
 * What stays of a run that is not in the store any more, from what stands in the buckets: whoever writes it, and whenever,
 * it is the same.
 *
 * @module
 */
import { BUCKETS, runFilter, splitSystemUpgradeKey } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/errors.ts";
import type { TaskHistoryRecord } from "../../contracts/task_run.ts";
import { deletedUnplanned, deletedWhileRunning, historyRecord } from "../../fleet/tasks/history.ts";
import { loadPlan, type TaskPlan } from "../../fleet/tasks/plan.ts";
import { errorLine, RunProgress } from "./run_progress.ts";
import { readRecord } from "./run_records.ts";
import { readResult } from "./run_statuses.ts";
import type { TaskContext } from "./task_context.ts";

/**
 * The record of a run that is gone; null when nobody knows anything of it, or its record cannot be read.
 *
 * Intents are counted as they stand: none may be withdrawn before.
 *
 * @param context What it reads with
 * @param runId UID of the run
 * @throws {FleetError} as the buckets do
 */
export async function goneRunRecord(context: TaskContext, runId: string): Promise<TaskHistoryRecord | null> {
  const { runs, time } = context;
  const stored = await readRecord(context, runId);
  if (stored !== null) return stored.record;
  const run = runs.goneRun(runId);
  const ended = run === undefined ? null : historyRecord(run);
  if (ended !== null) return ended;
  const deletedAtMs = time.nowMs();
  const plan = await readPlan(context, runId);
  if (plan !== null) return await countedRecord(context, plan, deletedAtMs);
  return run === undefined ? null : deletedUnplanned(run, deletedAtMs);
}

async function readPlan({ bucket, fleet }: TaskContext, runId: string): Promise<TaskPlan | null> {
  try {
    return await loadPlan(await bucket(BUCKETS.taskPlan), runId, (id) => fleet.device(id)?.id ?? id);
  } catch (error) {
    if (isFleetError(error, "E_TASK_PLAN_LOST")) return null;
    throw error;
  }
}

async function countedRecord(
  { bucket, intents }: TaskContext,
  plan: TaskPlan,
  deletedAtMs: number,
): Promise<TaskHistoryRecord> {
  const { expiresAt, runId } = plan.manifest;
  const progress = new RunProgress(plan);
  for (const deviceId of intents.of(runId).keys()) progress.release(deviceId);
  // What comes from now on is late, and counted as such.
  const lateFromMs = Math.min(deletedAtMs, Date.parse(expiresAt));
  const statuses = await bucket(BUCKETS.systemUpgradeStatus);
  await statuses.snapshot(runFilter(runId), (entry) => {
    const deviceId = splitSystemUpgradeKey(entry.key)?.deviceId;
    if (entry.deleted || deviceId === undefined) return;
    progress.take(deviceId, readResult(entry, { deviceId, runId }, lateFromMs), entry.receivedAtMs);
  });
  const { latestError } = progress;
  return deletedWhileRunning(plan.manifest, {
    deletedAtMs,
    canaries: progress.counts("canaries"),
    others: progress.counts("others"),
    ...(latestError === null ? {} : { lastError: errorLine(latestError) }),
  });
}
