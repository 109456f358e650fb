/**
 * Looks up what happened at a schedule's past ticks (the times at which it was due), so that no tick runs twice.
 *
 * This uses the history in NATS. The schedule's status holds only the latest run and the latest skipped tick, and can
 * lose both when the schedule is imported, moved or restored.
 *
 * Restoring NATS from a backup loses recent history too. So `fleetctl nats resume` records the time of the restore, and
 * schedules skip all ticks before that time.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { object } from "../../contracts/core/codec.ts";
import { instant } from "../../contracts/core/formats.ts";
import { HISTORY_SCHEMA, tickKey, type TickRecord, tickRecord } from "../../contracts/history/history_records.ts";
import type { TaskHistoryRecord, TaskRun } from "../../contracts/tasks/task_run.ts";
import { SKIP_REASONS, type TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { decodeEntry, type PastTicks, reportedValue } from "../ports/fleet_access.ts";
import type { ResourceStore } from "../ports/resource_store.ts";
import { type Column, toned } from "../display/blocks.ts";
import { withDetail } from "../display/format.ts";
import { reasonsText } from "../rollout/rollout_history.ts";
import { sameJson } from "../resources/same_json.ts";
import { openRunName, planSchedule, type SchedulePlan, type Trigger } from "./schedule_plan.ts";

/** The key of the last restore's time. It contains a dot, because a key without one is read as a task run's record. */
const RESTORE_KEY = "restore.latest";
const restoreRecord = object({ restoredAt: instant });

export async function recordRestore(history: KvBucket, restoredAt: string): Promise<void> {
  await history.put(RESTORE_KEY, new TextEncoder().encode(JSON.stringify({ restoredAt })));
}

export function pastTicksIn(history: () => Promise<KvBucket>): PastTicks {
  const maxBytes = documentMaxBytes(BUCKETS.taskHistory);
  return {
    async around(name, { dueAt, manual }) {
      const asRun: TickRecord = { schema: HISTORY_SCHEMA, name, uid: "*", dueAt, manual };
      const asSkips = SKIP_REASONS.map((reason) => ({ ...asRun, skipped: { reason, message: "" } }));
      const bucket = await history();
      const found = await Promise.all([asRun, ...asSkips].map((record) => snapshotMap(bucket, tickKey(record))));
      return found.flatMap((entries) => [...entries.values()])
        .flatMap((entry) => reportedValue(decodeEntry(entry, tickRecord, maxBytes)) ?? []);
    },
    async restoredAt() {
      const entry = await (await history()).get(RESTORE_KEY);
      return reportedValue(decodeEntry(entry, restoreRecord, maxBytes))?.restoredAt;
    },
  };
}

/**
 * Decides a schedule's next step: reads the inputs of {@link planSchedule} and calls it. The history is read only when
 * the schedule is about to start or skip a run, to check that it has not done so already.
 */
export async function readAndPlan(
  schedule: TaskSchedule,
  store: Pick<ResourceStore, "get">,
  history: PastTicks | undefined,
  clock: () => number,
): Promise<SchedulePlan & { readonly nowMs: number }> {
  const runNamed = async (name: string | undefined) => name === undefined ? null : await store.get("TaskRun", name);
  const askedAtMs = clock();
  const run = await runNamed(openRunName(schedule));
  const nowMs = clock();
  const handled: (Trigger & { readonly run: TaskRun | null })[] = [];
  const asked = new Set<string>();
  let restoredAt: string | undefined;
  while (true) {
    const plan = planSchedule(schedule, run, nowMs, askedAtMs, { handled, restoredAt });
    const { claim, lastSkipped } = plan.status;
    const trigger = [
      plan.create === undefined ? undefined : claim,
      sameJson(lastSkipped, schedule.status?.lastSkipped) ? undefined : lastSkipped,
    ].find((one) => one !== undefined && !asked.has(one.dueAt + one.manual));
    if (trigger === undefined || history === undefined) return { ...plan, nowMs };
    const { dueAt, manual } = trigger;
    asked.add(dueAt + manual);
    restoredAt ??= await history.restoredAt();
    for (const record of await history.around(schedule.metadata.name, trigger)) {
      if (record.dueAt !== dueAt || record.manual !== manual) continue;
      handled.push({ dueAt, manual, run: await runNamed(record.run) });
    }
  }
}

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

/** One occasion on which a schedule was due. `outcome` is undefined if the run was skipped or is still active. */
export type TickOutcome = TickRecord & { readonly outcome: TaskHistoryRecord | undefined };

/** Pairs each tick (a time at which a schedule was due) with the result of the run that it started, newest first. */
export function tickOutcomes(ticks: readonly TickRecord[], runs: readonly TaskHistoryRecord[]): TickOutcome[] {
  const byName = new Map(runs.map((run) => [run.name, run]));
  // Remove duplicates. Moving a schedule to another store, such as Kubernetes, gives it a new UID, and its latest
  // history records are then written again under that UID.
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
