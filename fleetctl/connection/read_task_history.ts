/**
 * Reads what stays of runs that are over.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { type TaskHistoryRecord, taskHistoryRecord } from "../../contracts/task_run.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import type { TaskHistory } from "../../fleet/fleet_access.ts";
import { readReported } from "./read_reported.ts";

/**
 * Reads all records, the latest first.
 *
 * @param bus The connection
 * @throws {FleetError} as the bucket does
 */
export async function readTaskHistory(bus: Pick<Bus, "bucket">): Promise<TaskHistory> {
  const found: TaskHistoryRecord[] = [];
  const unreadable: string[] = [];
  for (const [key, entry] of await snapshotMap(await bus.bucket(BUCKETS.taskHistory), "*")) {
    const record = readReported(entry, taskHistoryRecord, documentMaxBytes(BUCKETS.taskHistory));
    if (record.kind === "value") found.push(record.value);
    else unreadable.push(key);
  }
  found.sort((a, b) => Date.parse(b.completedAt) - Date.parse(a.completedAt) || (a.runId < b.runId ? -1 : 1));
  return { found, unreadable: unreadable.sort() };
}
