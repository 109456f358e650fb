/** What becomes of an image's own volume when its deployment leaves the device. */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { app, publish, until } from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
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

afterLeaving("a volume stays although an earlier agent's wait for its deployment has ended", async (world, volume) => {
  await world.end();
  const volumes = world.kept.volumes?.map((one) => ({ ...one, isSpared: true, leftHours: 0 }));
  world.kept = keptWorkloads({ ...world.kept, volumes }, "");
  world.begin();
  await world.clock.advance(2 * HOUR_MS);
  assert(world.engine.volumes.has(volume));
  world.desire([entryOf(1, DB)]);
  await until(world, "ready");
  assertEquals(volumeOf(world), volume);
});
