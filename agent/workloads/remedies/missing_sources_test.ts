import { assert, assertEquals } from "@std/assert";
import { app, desire, reboot, runs, storyTest } from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { WORKLOAD_RESYNC_MS } from "../../config.ts";

const FILMS = "/mnt/usb/films";
const PLAYER = app("player", "1", undefined, { volumes: [{ type: "bind", source: FILMS, target: "/films" }] });

function bootWithoutDisk(world: WorkloadWorld): void {
  const { desiredState } = world;
  world.engine.missingSources.add(FILMS);
  reboot(world);
  world.desiredState = desiredState;
  world.begin();
}

/** What the agent asks Podman to change within some passes. */
async function changesWithin(world: WorkloadWorld, passes: number): Promise<string[]> {
  const before = world.changes().length;
  await world.clock.advance(passes * WORKLOAD_RESYNC_MS);
  return world.changes().slice(before);
}

/** Waits until a try has just failed, and the longest backoff begins. */
async function untilLongBackoff(world: WorkloadWorld): Promise<void> {
  await changesWithin(world, 20);
  const before = world.changes().length;
  await world.until("the next try", () => world.changes().length > before, 10 * WORKLOAD_RESYNC_MS);
}

async function assertStartsWithDisk(world: WorkloadWorld): Promise<void> {
  await untilLongBackoff(world);
  assertEquals(await changesWithin(world, 1), [], "the backoff holds while the folder is missing");
  world.engine.missingSources.clear();
  await changesWithin(world, 1);
  assert(runs(world).includes("player 1"));
}

storyTest("a container starts within a minute after its folder appears", async (world) => {
  bootWithoutDisk(world);
  await assertStartsWithDisk(world);
}, [PLAYER]);

storyTest("an update is applied within a minute after its folder appears", async (world) => {
  world.engine.missingSources.add(FILMS);
  desire(world, [PLAYER]);
  await assertStartsWithDisk(world);
}, [app("player", "2")]);

storyTest("a container that also fails with its folder gets only one early retry", async (world) => {
  bootWithoutDisk(world);
  await untilLongBackoff(world);
  world.engine.broken.set("web-1.player", "no such program");
  world.engine.missingSources.clear();
  assertEquals(await changesWithin(world, 1), ["start web-1.player"]);
  assertEquals(await changesWithin(world, 2), []);
}, [PLAYER]);
