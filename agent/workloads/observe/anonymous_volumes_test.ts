/** What becomes of an image's own volume when its deployment leaves the device. */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { defined } from "../../../contracts/core/defined.ts";
import { createLogger } from "../../../lib/log.ts";
import { app, publish, until } from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
import { engineError } from "../../podman/engine_error.ts";
import { NO_DESIRED_STATE } from "../desired_state.ts";
import { keptWorkloads } from "../kept_workloads.ts";

const HOUR_MS = 60 * 60_000;
const DB = [app("db", "1", undefined, { volumes: [{ type: "named", source: "backups", target: "/backups" }] })];

const volumeOf = ({ engine }: WorkloadWorld, name = "web-1.db") =>
  engine.volumesOf(engine.named(name)?.id ?? "")[0]?.name;

/** Runs a story on a device that a database has just left. */
function afterLeaving(name: string, story: (world: WorkloadWorld, volume: string) => Promise<void>): void {
  Deno.test(name, () =>
    WorkloadWorld.use(async (world) => {
      publish(world);
      world.desire([entryOf(1, DB)]);
      world.begin();
      await until(world, "ready");
      const volume = volumeOf(world);
      assert(volume !== undefined);
      world.desire([]);
      await world.until("the removal", () => world.engine.all.length === 0);
      await story(world, volume);
      assert(world.engine.volumes.has("backups"));
      assertEquals(keptWorkloads(world.kept, ""), world.kept);
    }));
}

/** Restarts the agent as if it had run until only this much of the wait was left. */
async function restartWith(world: WorkloadWorld, leftHours: number): Promise<void> {
  await world.end();
  world.kept = { ...world.kept, volumes: (world.kept.volumes ?? []).map((volume) => ({ ...volume, leftHours })) };
  world.begin();
}

afterLeaving("a deployment that returns gets its volume back, and keeps it for good", async (world, volume) => {
  await restartWith(world, 1);
  world.desire([entryOf(1, DB)]);
  await until(world, "ready");
  await world.clock.advance(2 * HOUR_MS);
  assertEquals(volumeOf(world), volume);
  assertEquals(world.kept.volumes?.map(({ isSpared }) => isSpared), [undefined]);
});

afterLeaving("a new deployment gets the volume only if it has the same name", async (world, volume) => {
  world.desire([entryOf(2, DB), entryOf(3, DB, 1, "web-1")]);
  await until(world, "ready");
  assertEquals(volumeOf(world), volume);
  assertNotEquals(volumeOf(world, "web-2.db") ?? volume, volume);
});

afterLeaving("a deployment that is deleted and created again at once keeps its volume", async (world, volume) => {
  for (const digit of [1, 2]) {
    world.desire([entryOf(digit, DB, 1, "web-1")]);
    await until(world, "ready");
  }
  assertEquals([volumeOf(world), world.engine.volumes.size], [volume, 2]);
});

afterLeaving("the wait for a deployment is 30 days long, whatever the clock says", async (world, volume) => {
  world.clock.setNowMs(world.clock.nowMs() + 100_000 * HOUR_MS);
  await world.clock.advance(2.5 * HOUR_MS);
  assertEquals(world.kept.volumes?.map(({ leftHours }) => leftHours), [30 * 24 - 2]);
  await restartWith(world, 1);
  await world.clock.advance(HOUR_MS - 60_000);
  assert(world.engine.volumes.has(volume));
  await world.clock.advance(120_000);
  assertEquals([world.engine.volumes.has(volume), world.kept.volumes], [false, undefined]);
});

afterLeaving("no volume is deleted while the device does not know its deployments", async (world, volume) => {
  world.desiredState = NO_DESIRED_STATE;
  await restartWith(world, 0);
  await world.clock.advance(HOUR_MS);
  world.desire([entryOf(1, DB)]);
  await until(world, "ready");
  assertEquals(volumeOf(world), volume);
});

afterLeaving("a volume that Podman fails to delete is deleted later", async (world, volume) => {
  world.engine.before = (_, what) => {
    if (what.startsWith("remove volume")) throw engineError("E_ENGINE_REFUSED", "Cannot remove it: it is busy");
  };
  await restartWith(world, 0);
  await world.clock.advance(120_000);
  world.engine.before = () => {};
  await world.clock.advance(120_000);
  assert(!world.engine.volumes.has(volume));
});

afterLeaving("a volume waits anew after an older agent has saved it", async (world, volume) => {
  await world.end();
  const asOlder = (world.kept.volumes ?? []).map((one) =>
    defined({ ...one, deployment: undefined, leftHours: undefined })
  );
  world.kept = { ...world.kept, volumes: asOlder };
  world.begin();
  await world.clock.advance(1_000);
  assertEquals(world.kept.volumes?.map(({ leftHours }) => leftHours), [30 * 24]);
  world.desire([entryOf(1, DB)]);
  await until(world, "ready");
  assertEquals(volumeOf(world), volume);
});

afterLeaving("the agent logs a volume that it deletes, once", async (world, volume) => {
  const lines: string[] = [];
  world.log = createLogger({ sink: (line) => lines.push(line), format: "json" });
  await restartWith(world, 1);
  await world.clock.advance(2 * HOUR_MS);
  const deletions = lines.filter((line) => line.includes("deleted a volume")).map((line) => JSON.parse(line));
  assertEquals(deletions.map((one) => [one.deployment, one.volume, one.target]), [["web-1", volume, "/anonymous"]]);
});
