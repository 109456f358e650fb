import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { tickKey, type TickRecord } from "../../contracts/history/history_records.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { uuidOf } from "../../testing/samples/agent_samples.ts";
import { ago, FLEET_NOW_MS, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runSpec, taskRun } from "../../testing/samples/task_samples.ts";
import { readAndPlan, recordRestore } from "./past_ticks.ts";

const TICK = ago(600_000);

/** A schedule whose status is from before its tick of ten minutes ago, and a history from another UID. */
async function forgetful(record?: Partial<TickRecord>) {
  const fleet = await MemoryFleet.open();
  const schedule: TaskSchedule = {
    apiVersion: taskRun().apiVersion,
    kind: "TaskSchedule",
    metadata: { ...taskRun().metadata, name: "daily", creationTimestamp: ago(86_400_000) },
    spec: { schedule: { daily: { at: "11:50" } }, template: runSpec() },
    status: { cron: "50 11 * * *", since: ago(86_400_000), nextTick: TICK },
  };
  const tick = { schema: 1, name: "daily", uid: uuidOf(7), dueAt: TICK, manual: false, ...record };
  if (record !== undefined) await fleet.reportAt(BUCKETS.taskHistory, tickKey(tick), tick, 0);
  const plan = (laterMs = 0, spec = {}) =>
    readAndPlan(
      { ...schedule, spec: { ...schedule.spec, ...spec } },
      fleet.store,
      fleet.access.pastTicks,
      () => FLEET_NOW_MS + laterMs,
    );
  return { fleet, plan };
}

Deno.test("a tick runs unless the history shows it as run or skipped", async () => {
  const skipped = { reason: "Suspended", message: "why" };
  const cases: [Partial<TickRecord> | undefined, boolean][] = [
    [undefined, true],
    [{ run: "gone" }, false],
    [{ skipped }, false],
    [{ skipped, dueAt: ago(3_600_000) }, true],
    [{ run: "gone", name: "other" }, true],
    [{ run: "gone", manual: true }, true],
  ];
  for (const [record, runs] of cases) {
    const { create, status } = await (await forgetful(record)).plan();
    const outcome = [create !== undefined, status.lastTick, status.lastSkipped];
    assertEquals(outcome, [runs, runs ? undefined : TICK, undefined], JSON.stringify(record));
  }
});

Deno.test("a tick that ran long ago is not reported as missed", async () => {
  const { status } = await (await forgetful({ run: "gone" })).plan(6 * 3_600_000);
  assertEquals([status.lastTick, status.lastSkipped], [TICK, undefined]);
});

Deno.test("a request that is in the history does not run again", async () => {
  const runRequestedAt = ago(60_000);
  const { plan } = await forgetful({ run: "gone", manual: true, dueAt: runRequestedAt });
  const { create, status } = await plan(0, { runRequestedAt, suspend: true });
  assertEquals([create, status.lastRequest], [undefined, runRequestedAt]);
});

Deno.test("a schedule follows the run of a forgotten tick, and starts no second one beside it", async () => {
  const { fleet, plan } = await forgetful({ run: "active" });
  await fleet.store.create("TaskRun", { name: "active", labels: {}, spec: runSpec({ deadlineSeconds: 86_400 }) });
  const { create, status } = await plan(0, { runRequestedAt: ago(0) });
  assertEquals([create, status.lastRun?.name, status.lastSkipped?.reason], [undefined, "active", "RunActive"]);
});

Deno.test("a tick from before a restore is skipped, and a later one runs", async () => {
  const { fleet, plan } = await forgetful();
  const history = await fleet.bus.bucket(BUCKETS.taskHistory);
  await recordRestore(history, ago(600_001));
  assertEquals((await plan()).status.claim?.dueAt, TICK);
  await recordRestore(history, ago(599_999));
  const { create, status } = await plan();
  assertEquals([create, status.lastSkipped?.reason], [undefined, "TooLate"]);
  assertEquals((await fleet.access.taskHistory()).unreadable, []);
});
