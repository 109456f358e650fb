import { assertEquals, assertObjectMatch } from "@std/assert";
import { type BucketName, BUCKETS, systemUpgradeKey } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { TaskWorld } from "../../testing/operator/task_world.ts";
import { WITHDRAW_BATCH } from "./ended_runs.ts";

Deno.test("a deleted run loses more than a batch of intents at once, but an accepted intent only with its result", async () => {
  await using world = await TaskWorld.open(Array.from({ length: WITHDRAW_BATCH + 2 }, (_, index) => `d${index}`));
  await world.createRun();
  await world.report("d1", "accepted");
  await world.deleteRun();
  assertEquals(await world.intents(), ["d1"]);
  await world.report("d1", "failed");
  assertEquals(await world.intents(), []);
});

Deno.test("an intent that another operator writes after the end of its run is withdrawn", async () => {
  await using world = await TaskWorld.open(["c1", "c2", "d1"]);
  await world.createRun();
  await world.report("c2", "accepted");
  await world.report("c1", "failed");
  await (await world.bucket(BUCKETS.systemUpgradeIntent)).put(systemUpgradeKey("d1", world.runId), bytesOf({}));
  await world.advanceS(1);
  assertEquals(await world.intents(), ["c2"]);
});

Deno.test("a failed run's intents are withdrawn while the history is unavailable, and its record follows", async () => {
  await using world = await TaskWorld.open(["c1", "c2"]);
  let isUnavailable = true;
  const timeout = new FleetError("timed out", { code: "E_BUS_TIMEOUT", retry: "transient" });
  const bucket = (name: BucketName) =>
    isUnavailable && name === BUCKETS.taskHistory ? Promise.reject(timeout) : world.bucket(name);
  await world.restart({ bucket });
  await world.createRun();
  await world.report("c1", "failed");
  assertEquals(await world.intents(), []);
  isUnavailable = false;
  await world.advanceS(1);
  assertObjectMatch(await world.record(), { reason: "CanaryFailed", released: 2 });
});
