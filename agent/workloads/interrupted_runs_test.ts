import { assertEquals, assertStringIncludes } from "@std/assert";
import { app, idOf, runs, storyTest, until, view } from "../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../testing/agent/workload_world.ts";

const SERVER_AND_JOB = [
  app("server", "1", undefined, { restartPolicy: "on-failure" }),
  app("job", "2", undefined, { restartPolicy: "on-failure" }),
];

function exitNow(world: WorkloadWorld, name: string): void {
  world.engine.exit(idOf(world, name), 0);
  world.engine.alter(idOf(world, name), { exitedAtS: Math.floor(world.clock.nowMs() / 1_000) });
}

/** Stops the agent and then the server, which exits with 0. */
async function shutDown(world: WorkloadWorld): Promise<void> {
  await world.end();
  exitNow(world, "server");
  world.bootId = crypto.randomUUID();
}

async function assertRunsAfterStart(world: WorkloadWorld, expected: string[]): Promise<void> {
  world.begin();
  await until(world, "ready");
  assertEquals(runs(world), expected);
}

storyTest("a server starts after each shutdown, and a job that has just finished does not", async (world) => {
  exitNow(world, "job");
  world.life.loop.wake();
  await world.until("the job's end", () => view(world)?.containers[1]?.state === "completed");
  for (let boots = 0; boots < 3; boots++) {
    await shutDown(world);
    await assertRunsAfterStart(world, ["server 1"]);
    assertEquals(view(world)?.containers.map(({ restarts }) => restarts), [undefined, undefined]);
  }
  assertEquals(world.kept.interruptedRuns, undefined);
}, SERVER_AND_JOB);

storyTest("a job that finished unseen before the agent stopped does not run again", async (world) => {
  await world.clock.advance(6_000);
  exitNow(world, "job");
  await world.clock.advance(10_000);
  assertEquals(view(world)?.containers[1]?.state, "running");
  await shutDown(world);
  await assertRunsAfterStart(world, ["server 1"]);
}, SERVER_AND_JOB);

storyTest("a job that finishes while the agent restarts does not run again, even after a power cut", async (world) => {
  await world.end();
  exitNow(world, "job");
  await assertRunsAfterStart(world, ["server 1"]);
  const { kept } = world;
  await world.end();
  world.kept = kept;
  world.engine.powerCut();
  world.bootId = "second-boot";
  await assertRunsAfterStart(world, ["server 1"]);
}, SERVER_AND_JOB);

storyTest("a server that could not start during one boot starts in the next", async (world) => {
  await shutDown(world);
  world.begin(false);
  await world.clock.advance(600_000);
  assertEquals([runs(world), view(world)?.phase], [["job 2"], "progressing"]);
  await world.end();
  world.bootId = "third-boot";
  await assertRunsAfterStart(world, ["job 2", "server 1"]);
}, SERVER_AND_JOB);

storyTest("a server starts after a shutdown that ends a restarted agent before its first listing", async (world) => {
  // A restart count makes every agent process save when it ends.
  world.engine.alter(idOf(world, "job"), { restarts: 1 });
  await world.clock.advance(60_000);
  await world.end();
  world.engine.away = true;
  world.begin();
  await world.clock.advance(1_000);
  await shutDown(world);
  world.engine.away = false;
  await assertRunsAfterStart(world, ["job 2", "server 1"]);
}, SERVER_AND_JOB);

storyTest("a container that must not restart is reported as failed if a shutdown stops it", async (world) => {
  await shutDown(world);
  world.begin();
  await until(world, "ContainerFailed");
  assertStringIncludes(view(world)?.error ?? "", "server: was stopped by a shutdown");
  assertEquals(runs(world), []);
}, [app("server", "1", undefined, { restartPolicy: "no" })]);
