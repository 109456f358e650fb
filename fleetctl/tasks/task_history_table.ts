/**
 * Table of tasks that are over.
 *
 * @module
 */
import type { TaskHistoryRecord } from "../../contracts/task_run.ts";
import { ageOf } from "../../fleet/display/format.ts";
import { type Column, NONE } from "../render/table.ts";

/**
 * Columns of `fleetctl task history`.
 *
 * @param nowMs The present by the broker's clock, in ms since the epoch
 */
export function taskHistoryColumns(nowMs: number): readonly Column<TaskHistoryRecord>[] {
  return [
    { title: "NAME", cell: ({ name }) => name },
    { title: "REASON", cell: ({ phase, reason }) => ({ text: reason, tone: phase === "Complete" ? "good" : "bad" }) },
    { title: "DONE", align: "right", cell: ({ succeeded, targets }) => `${succeeded}/${targets}` },
    {
      title: "FAILED",
      align: "right",
      cell: ({ failed }) => failed === 0 ? "0" : { text: String(failed), tone: "bad" },
    },
    // Results that came after the end, whatever they were.
    { title: "LATE", align: "right", cell: ({ lateFailed, lateSucceeded }) => `${lateFailed + lateSucceeded}` },
    { title: "OVER", cell: ({ completedAt }) => ageOf(completedAt, nowMs) },
    {
      title: "LAST ERROR",
      cuttable: true,
      cell: ({ lastError }) => lastError === undefined ? NONE : { text: lastError, tone: "bad" },
    },
  ];
}
