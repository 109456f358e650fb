/**
 * Writes each finished run's record to `task-history`, and updates it when devices report after the deadline. If
 * several operator processes write the same record, the version with the most late results is kept.
 *
 * @module
 */
import { BUCKETS, runKey } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { type TaskHistoryRecord, taskHistoryRecord } from "../../contracts/tasks/task_run.ts";
import {
  historyRecord,
  isNewerRecord,
  recordOfInterruptedRun,
  recordOfUnplannedRun,
  withOutcomes,
} from "../../fleet/tasks/run_record.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import { WriteThrottle } from "../controller/status_write.ts";
import { decodeRecord, type StoredRecord, writeRecord } from "../history/records.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";
import { readPlan, type RequeueMs, type TaskContext } from "./context.ts";
import { RunProgress, RunResults } from "./progress.ts";
import { starterOf } from "../../fleet/tasks/starter.ts";

export class RunHistory {
  readonly #context: TaskContext;
  /** Spaces out the writes of each record, because late results can arrive in bursts. */
  readonly #throttle: WriteThrottle;
  /** For each run, the numbers of late successes and late failures that were last written to its history record. */
  readonly #written = new Map<string, string>();

  constructor(context: TaskContext) {
    this.#context = context;
    this.#throttle = new WriteThrottle(context.statusWriteIntervalMs, context.clock);
  }

  async has(runId: string): Promise<boolean> {
    return await this.#read(runId) !== undefined;
  }

  forget(runId: string): void {
    this.#written.delete(runId);
  }

  /**
   * Writes a run's record to the history, unless the previous write was too recent.
   *
   * @returns the delay before another try, or null once the stored record is up to date
   */
  async write(record: TaskHistoryRecord): Promise<RequeueMs> {
    const { lateFailed, lateSucceeded, runId } = record;
    const late = `${lateSucceeded} ${lateFailed}`;
    if (this.#written.get(runId) === late) return null;
    const waitMs = this.#throttle.waitMs(runId);
    if (waitMs > 0) return waitMs;
    this.#throttle.mark(runId);
    if (!await this.#replace(record)) return LOST_RACE_PAUSE_MS;
    this.#written.set(runId, late);
    return null;
  }

  /**
   * Rebuilds the history record of a deleted task run. Call it before deleting the run's start requests to devices,
   * because they show which devices were told to start.
   *
   * @returns null when nothing is known about the run, or its stored record is malformed
   */
  async reconstructRecord(runId: string): Promise<TaskHistoryRecord | null> {
    const stored = await this.#read(runId);
    if (stored !== undefined) return stored.value ?? null;
    const run = this.#context.runs.goneRun(runId);
    const ended = run === undefined ? null : historyRecord(run);
    if (ended !== null) return ended;
    const deletedAtMs = this.#context.time.nowMs();
    const counted = await this.#count(runId, deletedAtMs);
    if (counted === null) return run === undefined ? null : recordOfUnplannedRun(run, deletedAtMs);
    const { manifest, progress: { counts, tally } } = counted;
    return withOutcomes(
      recordOfInterruptedRun(manifest, {
        deletedAtMs,
        ...counts,
        lastError: tally.lastError,
        startedBy: run && starterOf(run),
      }),
      tally,
    );
  }

  /**
   * Counts the results that arrived before both `endMs` and the run's deadline.
   *
   * @returns null if the run's plan (its stored spec and list of target devices) is missing or unreadable
   */
  async #count(runId: string, endMs: number) {
    const plan = await readPlan(this.#context, runId).catch((error) => {
      if (isFleetError(error, "E_TASK_PLAN_LOST")) return null;
      throw error;
    });
    if (plan === null) return null;
    const { manifest } = plan;
    const progress = new RunProgress(plan);
    for (const deviceId of this.#context.intents.of(runId).keys()) progress.release(deviceId);
    await new RunResults(this.#context, {
      runId,
      workload: workloadOf(manifest.spec),
      lateFromMs: Math.min(endMs, Date.parse(manifest.expiresAt)),
      onResult: (deviceId, result, receivedAtMs) => progress.recordResult(deviceId, result, receivedAtMs),
    }).list();
    return { manifest, progress };
  }

  /**
   * Adds the failure reasons and the progress over time to a record. They are computed from the devices' statuses,
   * which expire long before the record. So later updates reuse the details in the stored record.
   */
  async #addDetails(record: TaskHistoryRecord, stored: TaskHistoryRecord | undefined): Promise<TaskHistoryRecord> {
    if (record.progress !== undefined) return record;
    if (stored?.reason === record.reason) return { ...stored, ...record };
    const counted = await this.#count(record.runId, Date.parse(record.completedAt));
    return counted === null
      ? record
      : withOutcomes(record, counted.progress.tally, counted.progress.withoutTimelyResult);
  }

  /**
   * Writes a record, unless the stored one is at least as new or is malformed.
   *
   * @returns false after a conflict
   */
  async #replace(record: TaskHistoryRecord): Promise<boolean> {
    const { runId } = record;
    // Read before writing. At startup, the operator process gets here for every ended run, and most need no write.
    const stored = await this.#read(runId);
    if (stored?.problem !== undefined) {
      this.#context.log.state(`history ${runId}`, "the history record of a run is malformed", { uid: runId }, "warn");
      return true;
    }
    if (stored !== undefined && !isNewerRecord(record, stored.value)) return true;
    return await writeRecord(this.#context, runKey(runId), await this.#addDetails(record, stored?.value), stored);
  }

  async #read(runId: string): Promise<StoredRecord<TaskHistoryRecord> | undefined> {
    const entry = await (await this.#context.bucket(BUCKETS.taskHistory)).get(runKey(runId));
    return entry === null ? undefined : decodeRecord(taskHistoryRecord, entry);
  }
}
