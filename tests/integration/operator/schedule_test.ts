import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { historyFilter } from "../../../contracts/history/history_records.ts";
import { SCHEDULE_UID_LABEL, type TaskSchedule } from "../../../contracts/tasks/task_schedule.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { starterOf } from "../../../fleet/tasks/starter.ts";
import { changeFields } from "../../../fleetctl/changes/write.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { SCHEDULE_RUNS_KEPT } from "../../../operator/schedules/schedules.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import type { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { endedStatus, runSpec } from "../../../testing/samples/task_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Stores a daily schedule, created an hour ago, whose tick is the present minute. */
async function dueSchedule(world: InProcessFleet, suspend = false): Promise<TaskSchedule> {
  const store = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources), { nowMs: () => Date.now() - 3_600_000 });
  const spec = { schedule: { daily: { at: new Date().toISOString().slice(11, 16) } }, template: runSpec(), suspend };
  await store.create("TaskSchedule", { name: "nightly", labels: {}, spec });
  return await world.until("TaskSchedule", "nightly", () => true);
}

testOnNats("two operators create one run for a tick, and it outlives suspension and deletion", async (world) => {
  const tasks = new FleetTasks(world);
  const gate = Promise.withResolvers<void>();
  try {
    await Promise.all([world.operator(), world.operator()]);
    await tasks.devices(["d1"], { gate: (phase) => phase === "succeeded" ? gate.promise : Promise.resolve() });
    await dueSchedule(world);
    const { status } = await world.until(
      "TaskSchedule",
      "nightly",
      ({ status }) => status?.lastRun?.phase === "Running",
    );
    const runRequestedAt = new Date().toISOString();
    await changeFields("run", world.store, "TaskSchedule", "nightly", () => ({ suspend: true, runRequestedAt }));
    await world.until("TaskSchedule", "nightly", ({ status }) => status?.lastSkipped?.reason === "RunActive");
    await world.store.delete("TaskSchedule", "nightly");
    gate.resolve();
    await tasks.until(status?.lastRun?.name ?? "", { phase: "Complete", succeeded: 1 });
    assertEquals((await world.store.list("TaskRun")).map(starterOf), ["schedule nightly"]);
  } finally {
    gate.resolve();
    await tasks.close();
  }
});

testOnNats("a schedule's oldest runs move to the history, and other runs stay", async (world) => {
  const tasks = new FleetTasks(world);
  try {
    const { metadata: { uid } } = await dueSchedule(world, true);
    const uids = [];
    for (let index = 0; index < SCHEDULE_RUNS_KEPT + 2; index++) {
      const { metadata: { name, resourceVersion, uid: runId }, spec } = await tasks.create(
        `r${index}`,
        {},
        60_000 - index,
      );
      const labels = { [SCHEDULE_UID_LABEL]: index === 0 ? "another" : uid };
      const written = await world.store.replace("TaskRun", { name, labels, spec }, resourceVersion);
      const version = written.ok ? written.resource.metadata.resourceVersion : "";
      await world.store.replaceStatus("TaskRun", name, endedStatus(Date.now()), version);
      uids.push(runId);
    }
    await world.operator();
    await waitUntil("r1 to be deleted", async () => await world.store.get("TaskRun", "r1") === null);
    assertEquals((await tasks.history(uids[1] ?? "")).reason, "AllSucceeded");
    assertEquals((await world.store.list("TaskRun")).length, SCHEDULE_RUNS_KEPT + 1);
  } finally {
    await tasks.close();
  }
});

testOnNats("neither a schedule that is created again nor a copy of its run repeats a tick", async (world) => {
  const tasks = new FleetTasks(world);
  try {
    await world.operator();
    await tasks.devices(["d1"]);
    const { spec } = await dueSchedule(world);
    const { status } = await world.until("TaskSchedule", "nightly", (s) => s.status?.lastRun?.phase === "Complete");
    const history = await world.bus.bucket(BUCKETS.taskHistory);
    await waitUntil("the tick's record", async () => (await snapshotMap(history, historyFilter("tick"))).size > 0);
    const { metadata: { labels = {}, name } } = await tasks.until(status?.lastRun?.name ?? "", {});
    await world.store.delete("TaskSchedule", "nightly");
    await world.store.delete("TaskRun", name);

    const earlier = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources), {
      nowMs: () => Date.now() - 3_600_000,
    });
    await earlier.create("TaskSchedule", { name: "nightly", labels: {}, spec });
    const again = await world.until("TaskSchedule", "nightly", ({ status }) => status?.lastTick !== undefined);
    assertEquals([again.status?.lastRun, await world.store.list("TaskRun")], [undefined, []]);

    await world.store.create("TaskRun", { name, labels, spec: spec.template });
    const copy = await tasks.until(name, { phase: "Failed", refusedCopy: true });
    assertStringIncludes(copy.status?.lastError ?? "", "never claimed it");
    assertEquals(tasks.written.length, 1);
    await world.store.delete("TaskRun", name);
    await tasks.create(name);
    await tasks.until(name, { phase: "Complete", succeeded: 1 });
  } finally {
    await tasks.close();
  }
});
