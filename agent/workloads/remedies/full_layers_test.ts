/** A change on a disk that the old containers have filled. */
import { assert, assertEquals } from "@std/assert";
import {
  app,
  desire,
  idOf,
  imageOf,
  NEW,
  NEW_RUNS,
  OLD_RUNS,
  runs,
  storyTest,
  until,
  view,
  withOld,
} from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { DiskFullError } from "../../podman/engine_error.ts";

const MIB = 1_024 * 1_024;

/** Leaves no space, and lets containers hold so many MiB of it. */
function fill({ engine }: WorkloadWorld, sizesMiB: Readonly<Record<string, number>>): void {
  engine.free = 0;
  for (const [name, size] of Object.entries(sizesMiB)) {
    engine.written.set(engine.named(`web-1.${name}`)?.id ?? "", size * MIB);
  }
}

/** Makes an image of the change need space. */
function needs({ engine }: WorkloadWorld, sizeMiB: number): void {
  engine.registry.set(imageOf("5"), async () => {
    if (engine.free < sizeMiB * MIB) throw new DiskFullError("Cannot pull: no space", sizeMiB * MIB - engine.free);
  });
}

const recreated = (world: WorkloadWorld) =>
  world.changes().slice(8).flatMap((change) => /^create web-1\.([a-z]+)$/.exec(change)?.[1] ?? []);

storyTest(
  "a change that has its images first recreates the old container that has filled the disk",
  async (world) => {
    fill(world, { api: 1, ui: 500 });
    world.isDiskFull = true;
    world.engine.after = () => void (world.isDiskFull = world.engine.free === 0);
    desire(world, NEW);
    await until(world, "ready", 10_000);
    assertEquals([runs(world), recreated(world)], [NEW_RUNS, ["ui"]]);
    assert(!world.life.shown.some((line) => line.includes("failed")), world.life.shown.join());
  },
);

storyTest("a change whose image does not fit recreates as many old containers as it takes", async (world) => {
  fill(world, { api: 200, ui: 300, cache: 100 });
  needs(world, 450);
  desire(world, NEW);
  await until(world, "ready", 10_000);
  assertEquals([runs(world), recreated(world)], [NEW_RUNS, ["ui", "api"]]);
});

storyTest("a change that fails after room was made for it is rolled back as a whole", async (world) => {
  fill(world, { ui: 500 });
  world.engine.broken.set("web-1.store_next", "no such program");
  desire(world, NEW);
  await until(world, "StartFailed");
  assertEquals(runs(world), OLD_RUNS);
});

const IN_VAIN = {
  "they hold too little for the image": { api: 200, ui: 300 },
  "the disk is full of something else": { ui: 63 },
  "the change leaves the container that fills the disk alone": { db: 900 },
};
for (const [condition, sizes] of Object.entries(IN_VAIN)) {
  storyTest(`no container is recreated if ${condition}`, async (world) => {
    const before = world.engine.all;
    fill(world, sizes);
    needs(world, "api" in sizes ? 600 : 1);
    desire(world, NEW);
    await world.clock.advance(600_000);
    assertEquals([world.engine.all, view(world)?.reason], [before, "ImageUnavailable"]);
  });
}

storyTest("a container that fills the disk again at once is recreated only once for a change", async (world) => {
  fill(world, { ui: 500 });
  world.engine.after = (_, what) => void (what === "start web-1.ui" && fill(world, { ui: 500 }));
  needs(world, 60);
  desire(world, NEW);
  await world.clock.advance(3_600_000);
  assertEquals([runs(world), recreated(world), view(world)?.reason], [OLD_RUNS, ["ui"], "ImageUnavailable"]);
});

storyTest("no container is recreated after the change window has closed", async (world) => {
  const id = idOf(world, "ui");
  fill(world, { ui: 500 });
  needs(world, 60);
  desire(world, NEW, { startBy: new Date(world.clock.nowMs() - 1).toISOString() });
  await world.clock.advance(600_000);
  assertEquals([idOf(world, "ui"), runs(world)], [id, OLD_RUNS]);
});

Deno.test("a deployment that has filled the disk can be removed", () =>
  withOld(async (world) => {
    fill(world, { ui: 500 });
    world.desire([]);
    await world.until("the removal", () => world.engine.all.length === 0, 10_000);
    assertEquals(world.engine.free, 500 * MIB);
  }, [app("db", "4"), app("ui", "2")]));
