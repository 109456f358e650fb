/**
 * Writes what stays of runs into `task-history`: once, and again when late results have come.
 *
 * Guarantee: of several operators the one that has seen more late results writes the newer record.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes, runKey } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { LOST_RACE_PAUSE_MS } from "../../contracts/limits.ts";
import { type TaskHistoryRecord, taskHistoryRecord } from "../../contracts/task_run.ts";
import { isNewerRecord } from "../../fleet/tasks/history.ts";
import { OBSERVED } from "../runtime/observer.ts";
import type { WriteThrottle } from "../runtime/status_write.ts";
import type { TaskContext } from "./task_context.ts";

/** A record as it is stored. */
export interface StoredRecord {
  readonly revision: number;
  /** Null when it cannot be read. */
  readonly record: TaskHistoryRecord | null;
}

/**
 * Reads what stays of a run; null when nothing is stored.
 *
 * @param context Where its bucket is
 * @param runId UID of the run
 * @throws {FleetError} as the bucket does
 */
export async function readRecord(
  { bucket }: Pick<TaskContext, "bucket">,
  runId: string,
): Promise<StoredRecord | null> {
  const entry = await (await bucket(BUCKETS.taskHistory)).get(runKey(runId));
  if (entry === null) return null;
  const { revision } = entry;
  try {
    return { revision, record: decodeBytes(taskHistoryRecord, entry.value, documentMaxBytes(BUCKETS.taskHistory)) };
  } catch (error) {
    if (isFleetError(error, "E_DECODE")) return { revision, record: null };
    throw error;
  }
}

/** Records of runs. */
export class RunRecords {
  readonly #context: Pick<TaskContext, "bucket" | "log" | "writes">;
  readonly #throttle: WriteThrottle;
  /** Late results in the record of each run that has one. */
  readonly #written = new Map<string, string>();

  /**
   * @param context What it works with
   * @param throttle Spaces out the writes of each record: late results may come many at a time
   */
  constructor(context: Pick<TaskContext, "bucket" | "log" | "writes">, throttle: WriteThrottle) {
    this.#context = context;
    this.#throttle = throttle;
  }

  /** Whether a run has a record. */
  async has(runId: string): Promise<boolean> {
    return await readRecord(this.#context, runId) !== null;
  }

  /** Forgets what it knows of a run. */
  forget(runId: string): void {
    this.#written.delete(runId);
  }

  /** Writes a record if its turn has come. @returns when to try again, in ms; null when it is as it must be */
  async write(record: TaskHistoryRecord): Promise<number | null> {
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

  /** @returns whether the record is as it must be */
  async #replace(record: TaskHistoryRecord): Promise<boolean> {
    const { log, writes } = this.#context;
    // Read first: at each start of an operator every ended run is looked at, and most have their record.
    const stored = await readRecord(this.#context, record.runId);
    if (stored?.record === null) {
      log.state(`history ${record.runId}`, "the record of a run cannot be read", { uid: record.runId }, "warn");
      return true;
    }
    if (stored !== null && !isNewerRecord(record, stored.record)) return true;
    const written = await writes.writeHistory(record, stored?.revision ?? null);
    return written === OBSERVED || written.ok;
  }
}
