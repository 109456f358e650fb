/** Containers whose state or health Podman reports wrongly. */
import { assertEquals, assertNotEquals } from "@std/assert";
import {
  app,
  deploy,
  desire,
  idOf,
  NEW,
  NEW_RUNS,
  OLD_RUNS,
  runs,
  storyTest,
  until,
} from "../../../testing/agent/workload_stories.ts";

const STOPPING = { phase: "other", state: "stopping" } as const;

storyTest("a container that is stuck in stopping is replaced by a change", async (world) => {
  world.engine.alter(idOf(world, "ui"), STOPPING);
  await deploy(world, NEW);
  assertEquals(runs(world), NEW_RUNS);
});

storyTest("a container that is stuck in stopping is removed with its deployment", async (world) => {
  world.engine.alter(idOf(world, "ui"), STOPPING);
  world.desire([]);
  await world.until("the removal", () => world.engine.all.length === 0, 11_000);
});

storyTest("a dead container that Podman cannot start again is recreated within a minute", async (world) => {
  const id = idOf(world, "ui");
  world.engine.exit(id, 137);
  world.engine.alter(id, { isStuck: true });
  await world.clock.advance(60_000);
  assertEquals(runs(world), OLD_RUNS);
  assertNotEquals(idOf(world, "ui"), id);
});

storyTest("an unhealthy container is not restarted while the disk is full", async (world) => {
  const { engine } = world;
  engine.after = (_, what) => void (what === "start web-1.ui_next" && engine.check(idOf(world, "ui_next")));
  desire(world, [app("ui", "2", 0, { healthCheck: { command: ["true"], restart: true } })]);
  await until(world, "ready");
  const startedAtS = () => engine.named("web-1.ui")?.startedAtS;
  const before = startedAtS();
  engine.free = 0;
  engine.alter(idOf(world, "ui"), { health: "unhealthy" });
  await world.clock.advance(600_000);
  assertEquals([runs(world), startedAtS()], [["ui 2"], before]);
  engine.free = 1e9;
  await world.clock.advance(60_000);
  assertEquals(startedAtS(), before, "the check has yet to run on a disk with room");
  await world.until("the restart", () => startedAtS() !== before, 121_000);
}, [app("ui", "1")]);
