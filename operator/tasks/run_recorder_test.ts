import { assertEquals, assertMatch, assertObjectMatch } from "@std/assert";
import { BUCKETS, runKey } from "../../contracts/buckets.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { SETTLE_S, TaskWorld } from "../../testing/operator/task_world.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { scriptedGroups } from "../../testing/scripted/scripted_groups.ts";

for (const operator of ["running", "stopped"]) {
  Deno.test(`an active run that is deleted while the operator is ${operator} leaves a record with its counts`, async () => {
    await using world = await TaskWorld.open(["d1", "d2", "d3"]);
    await world.createRun();
    await world.report("d1", "succeeded");
    await world.report("d2", "failed");
    await world.report("d3", "upgrading");
    if (operator === "stopped") await world.stop();
    await world.deleteRun();
    if (operator === "stopped") {
      await world.restart();
      await world.advanceS(SETTLE_S);
    }
    const record = await world.record();
    assertObjectMatch(record, { name: "upgrade", phase: "Running", reason: "Deleted", spec: runSpec() });
    assertObjectMatch(record, { targets: 3, released: 3, succeeded: 1, failed: 1 });
    assertMatch(record.lastError ?? "", /^d2: /);
    assertEquals([record.reasons?.[0]?.deviceId, record.progress?.at(-1)?.succeeded], ["d2", 1]);
    assertEquals(await world.intents(), ["d3"]);

    await world.report("d3", "succeeded");
    assertEquals(await world.record(), { ...record, lateSucceeded: 1 });
    assertEquals(await world.intents(), []);
  });
}

Deno.test("a run that is deleted before it is planned leaves a record", async () => {
  await using world = await TaskWorld.open(["d1"], { groups: scriptedGroups(() => Promise.reject(new Error("away"))) });
  await world.createRun();
  await world.deleteRun();
  assertObjectMatch(await world.record(), { phase: "Planning", reason: "Deleted", targets: 0 });
});

Deno.test("an ended run's record keeps its outcome and late results through restarts and the run's deletion", async () => {
  await using world = await TaskWorld.open(["c1", "c2"]);
  await world.createRun();
  await world.report("c2", "upgrading");
  await world.report("c1", "failed");
  await world.report("c2", "failed");
  const record = await world.record();
  assertObjectMatch(record, { reason: "CanaryFailed", failed: 1, lateFailed: 1 });
  await world.restart();
  await world.deleteRun();
  await world.restart();
  await world.advanceS(SETTLE_S);
  assertEquals(await world.record(), record);
});

Deno.test("a record that this operator cannot read is not overwritten", async () => {
  await using world = await TaskWorld.open(["d1"]);
  await world.createRun();
  const history = await world.bucket(BUCKETS.taskHistory);
  const revision = await history.put(runKey(world.runId), bytesOf({ schema: 99 }));
  await world.report("d1", "succeeded");
  await world.assertStatus({ phase: "Complete" });
  assertEquals((await history.get(runKey(world.runId)))?.revision, revision);
});
