import { assertEquals, assertStringIncludes } from "@std/assert";
import {
  app,
  desire,
  idOf,
  publish,
  reboot,
  runs,
  storyTest,
  until,
  view,
} from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { NO_DESIRED_STATE } from "../desired_state.ts";

const SERVER_AND_JOB = [
  app("server", "1", undefined, { restartPolicy: "on-failure" }),
  app("job", "2", undefined, { restartPolicy: "on-failure" }),
];

function exitNow(world: WorkloadWorld, name: string, code = 0): void {
  world.engine.exit(idOf(world, name), code);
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
  // The agent looks only once a minute when the workload is ten minutes old.
  await world.clock.advance(606_000);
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

const MIGRATION = [
  app("migrate", "1", undefined, { restartPolicy: "no" }),
  app("report", "2", undefined, { restartPolicy: "no" }),
  app("api", "3", undefined, { dependsOn: [{ name: "migrate", condition: "completed" }] }),
];

/** Runs a story on a device whose first workload has begun its migration. */
function duringMigration(name: string, story: (world: WorkloadWorld) => Promise<void>): void {
  Deno.test(name, () =>
    WorkloadWorld.use(async (world) => {
      publish(world);
      desire(world, MIGRATION);
      world.begin();
      await world.until("the jobs", () => runs(world).length === 2);
      await story(world);
    }));
}

async function assertMigratesAgain(world: WorkloadWorld): Promise<void> {
  world.bootId = "second-boot";
  world.desiredState = NO_DESIRED_STATE;
  world.begin();
  await world.clock.advance(60_000);
  assertEquals(runs(world), ["migrate 1"]);
  exitNow(world, "migrate");
  await world.until("the application", () => runs(world).includes("api 3"), 10_000);
  assertEquals(runs(world), ["api 3"]);
}

for (const code of [0, 1, 137, 143]) {
  duringMigration(`only an awaited job runs again after a shutdown has ended it with code ${code}`, async (world) => {
    await world.end();
    for (const name of ["migrate", "report"]) exitNow(world, name, code);
    await assertMigratesAgain(world);
  });
}

for (const damage of ["no", "its"]) {
  duringMigration(`an awaited job runs again after a power cut that has damaged ${damage} container`, async (world) => {
    reboot(world);
    if (damage === "its") world.engine.damageContainer(idOf(world, "migrate"));
    await assertMigratesAgain(world);
  });
}

duringMigration("an awaited job that has failed just before a shutdown does not run again", async (world) => {
  for (const name of ["migrate", "report"]) exitNow(world, name, 1);
  await until(world, "ContainerFailed");
  await world.end();
  world.bootId = "second-boot";
  world.begin();
  await world.clock.advance(120_000);
  assertEquals([runs(world), view(world)?.error], [[], "migrate: exited with code 1 and will not be restarted"]);
});

Deno.test("an awaited job runs again after a shutdown that came before the agent had ever listed it", () =>
  WorkloadWorld.use(async (world) => {
    publish(world);
    desire(world, MIGRATION);
    world.engine.after = (_, what) => void (what === "start web-1.migrate" && world.life.end());
    await world.clock.advanceUntil(world.begin().ended, 60_000);
    world.engine.after = () => {};
    exitNow(world, "migrate", 137);
    world.bootId = "second-boot";
    world.desiredState = NO_DESIRED_STATE;
    world.begin();
    await world.until("the job's second run", () => runs(world).includes("migrate 1"), 60_000);
  }));
