/**
 * Copies each tick from a schedule's status to the history. It is apart from the controller, so that a full history
 * never delays a run.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { tickKey, type TickRecord } from "../../contracts/history.ts";
import { TASK_HISTORY_MAX_AGE_S } from "../../contracts/limits.ts";
import { tickRecords } from "../../fleet/schedules/history.ts";
import { storeSource } from "../../fleet/stores/store_source.ts";
import type { OperatorContext } from "../controller/context.ts";
import { documentBytes } from "../runtime/documents.ts";

export function recordTicks({ bucket, inform, queue, store, time }: OperatorContext): void {
  const unwritten = new Map<string, TickRecord>();
  const writes = queue("tick", async (key) => {
    const record = unwritten.get(key);
    // A conflict means that it has been recorded already.
    if (record !== undefined) await (await bucket(BUCKETS.taskHistory)).create(key, documentBytes(record));
    unwritten.delete(key);
    return null;
  });
  inform(storeSource(store, "TaskSchedule"), {
    onPut: ({ resource }) => {
      for (const record of resource === undefined ? [] : tickRecords(resource)) {
        const key = tickKey(record);
        if (unwritten.has(key) || time.nowMs() - Date.parse(record.dueAt) > TASK_HISTORY_MAX_AGE_S * 1_000) continue;
        unwritten.set(key, record);
        writes.add(key);
      }
    },
  });
}
