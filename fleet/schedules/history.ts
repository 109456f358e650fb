/**
 * What became of a schedule's ticks. Its status knows only the latest run and the latest skip.
 *
 * @module
 */
import { HISTORY_SCHEMA, type TickRecord } from "../../contracts/history.ts";
import type { TaskHistoryRecord } from "../../contracts/task_run.ts";
import type { TaskSchedule } from "../../contracts/task_schedule.ts";
import { type Column, toned } from "../display/blocks.ts";
import { withDetail } from "../display/format.ts";
import { reasonsText } from "../rollout/history.ts";

export function tickRecords(
  { metadata: { name, uid }, status: { lastRun, lastSkipped } = {} }: TaskSchedule,
): TickRecord[] {
  const records: TickRecord[] = [];
  const head = { schema: HISTORY_SCHEMA, name, uid };
  if (lastRun !== undefined) records.push({ ...head, dueAt: lastRun.dueAt, manual: lastRun.manual, run: lastRun.name });
  if (lastSkipped !== undefined) {
    const { dueAt, manual, message, reason } = lastSkipped;
    records.push({ ...head, dueAt, manual, skipped: { reason, message } });
  }
  return records;
}

/** `outcome` is undefined for a skipped tick, and while its run is active. */
export type TickOutcome = TickRecord & { readonly outcome: TaskHistoryRecord | undefined };

/** Newest first. */
export function tickOutcomes(ticks: readonly TickRecord[], runs: readonly TaskHistoryRecord[]): TickOutcome[] {
  const byName = new Map(runs.map((run) => [run.name, run]));
  // A moved schedule has a new UID, under which its latest ticks are recorded again.
  const distinct = new Map(ticks.map((tick) => [[tick.name, tick.dueAt, tick.manual, tick.run].join(), tick]));
  return [...distinct.values()].map((tick) => ({ ...tick, outcome: byName.get(tick.run ?? "") }))
    .sort((a, b) => Date.parse(b.dueAt) - Date.parse(a.dueAt));
}

export const TICK_COLUMNS: readonly Column<TickOutcome>[] = [
  { title: "DUE", cell: ({ dueAt, manual }) => withDetail(dueAt, manual ? "run-now" : undefined) },
  { title: "TASK", cell: ({ run }) => run },
  {
    title: "RESULT",
    cell: ({ outcome, skipped }) =>
      outcome
        ? toned(outcome.reason, outcome.phase === "Complete" ? "good" : "bad")
        : toned(skipped ? `Skipped (${skipped.reason})` : "Started", "busy"),
  },
  { title: "DONE", align: "right", cell: ({ outcome }) => outcome && `${outcome.succeeded}/${outcome.targets}` },
  {
    title: "DETAILS",
    cuttable: true,
    cell: ({ outcome, skipped }) => skipped?.message ?? reasonsText(outcome?.reasons),
  },
];
