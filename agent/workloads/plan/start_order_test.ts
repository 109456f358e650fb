import { assertEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import {
  app,
  deploy,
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
import { LABELS } from "../container_labels.ts";

const healthCheck = { command: ["true"], startPeriodSeconds: 600 };

/** Listed against their order: web needs api, which needs the migration, which needs a healthy database. */
function stack(db: string, others: string): WorkloadContainer[] {
  return [
    app("web", others, 80, { dependsOn: [{ name: "api" }] }),
    app("api", others, undefined, {
      dependsOn: [{ name: "migrate", condition: "completed" }, { name: "db", condition: "healthy" }],
    }),
    app("migrate", others, undefined, { restartPolicy: "no", dependsOn: [{ name: "db", condition: "healthy" }] }),
    app("db", db, undefined, { healthCheck }),
  ];
}

function runningId({ engine }: WorkloadWorld, name: string): string {
  return engine.all.find(({ labels, phase }) => labels[LABELS.container] === name && phase === "running")?.id ?? "";
}

async function assertRuns(world: WorkloadWorld, expected: string[]): Promise<void> {
  await world.clock.advance(20_000);
  assertEquals(runs(world), expected);
}

/** Lets the database become healthy and the migration succeed, and checks that nothing starts before its time. */
async function comeUp(world: WorkloadWorld, db: string, others: string): Promise<void> {
  await assertRuns(world, [`db ${db}`]);
  world.engine.check(runningId(world, "db"));
  await assertRuns(world, [`db ${db}`, `migrate ${others}`]);
  world.engine.exit(runningId(world, "migrate"), 0);
  await assertRuns(world, [`api ${others}`, `db ${db}`, `web ${others}`]);
}

function stackTest(name: string, story: (world: WorkloadWorld) => Promise<void>): void {
  Deno.test(name, () =>
    WorkloadWorld.use(async (world) => {
      publish(world);
      world.begin();
      desire(world, stack("1", "2"));
      await comeUp(world, "1", "2");
      await until(world, "ready");
      await story(world);
    }));
}

const OLD_RUNS = ["api 2", "db 1", "web 2"];

stackTest("a change starts its containers in order, and is ready after the last", async (world) => {
  desire(world, stack("3", "4"));
  await comeUp(world, "3", "4");
  await until(world, "ready");
});

stackTest("the way back from a failed migration keeps the order, and runs no job again", async (world) => {
  desire(world, stack("3", "4"));
  await assertRuns(world, ["db 3"]);
  world.engine.check(runningId(world, "db"));
  await assertRuns(world, ["db 3", "migrate 4"]);
  world.engine.exit(runningId(world, "migrate"), 1);
  await assertRuns(world, ["db 1"]);
  world.engine.check(runningId(world, "db"));
  await assertRuns(world, OLD_RUNS);
  assertStringIncludes(view(world)?.error ?? "", "migrate: rolled back to the previous container: exited with code 1");
});

stackTest("a change is undone if a job keeps the others waiting for an hour", async (world) => {
  desire(world, stack("1", "4"));
  await world.clock.advance(3_500_000);
  assertEquals(runs(world), ["db 1", "migrate 4"]);
  await until(world, "failed", 200_000);
  assertEquals(runs(world), OLD_RUNS);
  assertStringIncludes(view(world)?.error ?? "", "waited an hour for");
});

stackTest("a change stops nothing while an unchanged container that it needs is unhealthy", async (world) => {
  world.engine.alter(runningId(world, "db"), { health: "unhealthy" });
  desire(world, stack("1", "4"));
  await assertRuns(world, OLD_RUNS);
  world.engine.check(runningId(world, "db"));
  await world.clock.advance(60_000);
  await assertRuns(world, ["db 1", "migrate 4"]);
});

stackTest("a drain does not wait for a job, and restores the old containers in order", async (world) => {
  desire(world, stack("1", "4"));
  await assertRuns(world, ["db 1", "migrate 4"]);
  await world.end();
  assertEquals(runs(world), OLD_RUNS);
});

stackTest("the next agent continues a change that may be migrating data, and runs its job once", async (world) => {
  desire(world, stack("1", "4"), { rollBack: false });
  await assertRuns(world, ["db 1", "migrate 4"]);
  const job = runningId(world, "migrate");
  await world.end();
  world.engine.exit(job, 0);
  world.begin();
  await until(world, "ready");
  assertEquals([runs(world), world.engine.named("web-1.migrate")?.id], [["api 4", "db 1", "web 4"], job]);
});

stackTest("after a boot the agent starts the containers in order, without NATS", async (world) => {
  reboot(world);
  assertEquals(runs(world), ["db 1"]);
  world.begin();
  await assertRuns(world, ["db 1"]);
  world.engine.check(runningId(world, "db"));
  await assertRuns(world, OLD_RUNS);
});

for (const event of ["change", "boot"]) {
  stackTest(`after a ${event}, a dependant starts within two seconds of its server being ready`, async (world) => {
    if (event === "change") desire(world, stack("3", "4"));
    else {
      reboot(world);
      world.begin();
    }
    await world.clock.advance(11_000);
    assertEquals(runs(world).length, 1);
    world.engine.isReady = () => true;
    await world.until("the dependant", () => runs(world).length > 1, 2_000);
    await assertRuns(world, event === "change" ? ["db 3", "migrate 4"] : OLD_RUNS);
  });
}

stackTest("containers that wait after a boot are pending, and a fix does not wait for them", async (world) => {
  const { desiredState } = world;
  reboot(world);
  world.desiredState = desiredState;
  world.begin();
  await until(world, "progressing");
  assertEquals(view(world)?.containers.map(({ reason, state }) => reason ?? state), [
    "Waiting",
    "Waiting",
    "completed",
    "ContainerStarting",
  ]);
  await deploy(world, stack("3", "2").map(({ healthCheck: _, dependsOn: __, ...one }) => one).toSpliced(2, 1));
  assertEquals(runs(world), ["api 2", "db 3", "web 2"]);
});

storyTest("the agent starts a container whose hardware appears after the boot, without NATS", async (world) => {
  reboot(world);
  world.engine.alter(runningId(world, "modem"), { phase: "created", state: "created" });
  world.begin();
  await assertRuns(world, ["modem 1"]);
}, [app("modem", "1", undefined, { devices: [{ source: "/dev/ttyUSB0" }] })]);

// A boot starts none of these, so a change keeps them and its rollback starts the same container again.
for (
  const kept of [{ dependsOn: [{ name: "b" }] }, { restartPolicy: "on-failure" }, { restartPolicy: "no" }] as const
) {
  const services = (tag: string) => [app("a", tag, undefined, kept as Partial<WorkloadContainer>), app("b", "2")];
  storyTest(`a rollback's start of a container with ${JSON.stringify(kept)} is no crash`, async (world) => {
    const { engine } = world;
    engine.after = (_, what) => {
      if (what === "start web-1.a_next") engine.exit(idOf(world, "a_next"), 1);
    };
    await world.clock.advance(60_000);
    desire(world, services("3"));
    await until(world, "failed");
    await assertRuns(world, ["a 1", "b 2"]);
    assertEquals(view(world)?.healthy, true);
    desire(world, services("1"));
    await until(world, "ready", 1_000);
    assertEquals(view(world)?.containers.map(({ restarts }) => restarts), [undefined, undefined]);
    engine.restart(idOf(world, "a"));
    await until(world, "ContainerRestarts");
  }, services("1"));
}
