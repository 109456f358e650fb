import { assertEquals, assertStringIncludes } from "@std/assert";
import { app, crash, deploy, desire, idOf, storyTest, until, view } from "../../testing/agent/workload_stories.ts";

const limited = (tag: string) => [app("api", tag, undefined, { limits: { memoryMiB: 16 } })];
const NOTE = "it was killed, most likely for running out of memory (its limits.memoryMiB is 16)";

storyTest("a container that is killed at its memory limit is reported so, until it is stable", async (world) => {
  world.engine.restart(idOf(world, "api"), 2);
  world.engine.alter(idOf(world, "api"), { outOfMemory: "likely" });
  await until(world, "ContainerRestarts");
  assertEquals(view(world)?.error, `api: restarted 2 times without running stably (last exit code 1); ${NOTE}`);
  await until(world, "ready", 300_000);
  assertEquals(view(world)?.error, undefined);
}, limited("1"));

storyTest("a change whose container is killed in its startup check names the memory limit", async (world) => {
  desire(world, limited("2"));
  await world.clock.advance(1_000);
  world.engine.alter(idOf(world, "api_next"), { outOfMemory: "likely" });
  world.engine.exit(idOf(world, "api_next"), 137);
  await until(world, "ContainerFailed");
  assertStringIncludes(view(world)?.error ?? "", `exited with code 137 right after starting; ${NOTE}`);
}, limited("1"));

storyTest("a change that is rolled back later names the memory limit", async (world) => {
  await deploy(world, limited("2"));
  world.engine.alter(idOf(world, "api"), { outOfMemory: "likely" });
  await crash(world, "2");
  await until(world, "RolledBack");
  assertStringIncludes(view(world)?.error ?? "", `kept crashing after the change; ${NOTE}`);
}, limited("1"));
