import { assert, assertEquals, assertLess } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import {
  app,
  deploy,
  desire,
  idOf,
  imageOf,
  publish,
  reboot,
  runs,
  storyTest,
  until,
  view,
  volume,
} from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { LABELS } from "../container_labels.ts";

/** Both api and worker use db, but only api says so. */
function stack(db = "1", api = "1", worker = "1", ofApi: Partial<WorkloadContainer> = {}): WorkloadContainer[] {
  return [app("db", db), app("api", api, undefined, { dependsOn: [{ name: "db" }], ...ofApi }), app("worker", worker)];
}

function test(title: string, story: (world: WorkloadWorld) => Promise<void>): void {
  storyTest(title, async (world) => {
    await world.clock.advance(120_000);
    await story(world);
  }, stack());
}

/** Lets the named containers exit in each second in which they run. @returns the number of exits */
async function exitFor({ clock, engine }: WorkloadWorld, seconds: number, ...names: string[]): Promise<number> {
  let exits = 0;
  for (let second = 0; second < seconds; second++) {
    await clock.advance(1_000);
    for (const { id, labels, phase } of engine.all) {
      if (phase !== "running" || !names.includes(labels[LABELS.container] ?? "")) continue;
      engine.restart(id);
      exits++;
    }
  }
  return exits;
}

const failures = ({ life }: WorkloadWorld) => life.shown.filter((line) => line.includes("failed"));

function restart({ life }: WorkloadWorld, target: { container?: string }) {
  return life.loop.restart({ deployment: "web-1", ...target }, 10_000, new AbortController().signal);
}

function boot(world: WorkloadWorld): void {
  const { desiredState } = world;
  reboot(world);
  world.desiredState = desiredState;
  world.begin();
}

const EVENTS: Record<string, (world: WorkloadWorld) => unknown> = {
  "a release of the server": (world) => desire(world, stack("2")),
  "a release of the server and its dependant": (world) => desire(world, stack("2", "2")),
  "a restart of the server": (world) => void restart(world, { container: "db" }),
  "a boot": boot,
  "a boot in which a second agent process takes over": async (world) => {
    boot(world);
    await world.clock.advance(2_000);
    await world.end();
    world.begin();
  },
};

for (const [event, happen] of Object.entries(EVENTS)) {
  test(`clients that exit after ${event} are slowed down, but have not crashed`, async (world) => {
    await happen(world);
    assertLess(await exitFor(world, 55, "api", "worker"), 55);
    await world.clock.advance(60_000);
    assertEquals([failures(world), view(world)?.phase, runs(world).length], [[], "ready", 3]);
    assertEquals(world.kept.downtimes, undefined);
  });

  test(`a client that exits more than a minute after ${event} has crashed`, async (world) => {
    await happen(world);
    await world.clock.advance(60_000);
    await exitFor(world, 1, "api");
    await until(world, "ContainerRestarts");
  });

  test(`a server that exits after ${event} has crashed`, async (world) => {
    await happen(world);
    await world.clock.advance(10_000);
    await exitFor(world, 1, "db");
    await until(world, "ContainerRestarts");
  });
}

storyTest("a dependant that exits while a first deployment starts has not crashed", async (world) => {
  await exitFor(world, 20, "api");
  await world.clock.advance(60_000);
  assertEquals([failures(world), view(world)?.phase], [[], "ready"]);
}, stack());

test("a rollback excuses the clients for a minute of its own", async (world) => {
  desire(world, stack("2", "2"));
  await exitFor(world, 75, "api");
  assertEquals([view(world)?.serving, runs(world).includes("db 1")], ["restored", true]);
  await exitFor(world, 30, "api", "worker");
  await world.clock.advance(60_000);
  assertEquals([view(world)?.healthy, runs(world)], [true, ["api 1", "db 1", "worker 1"]]);
});

test("a server that breaks its untouched client is never ready, and is rolled back", async (world) => {
  const shown = world.life.shown.length;
  desire(world, stack("2"));
  for (let second = 0; second < 180 && view(world)?.reason !== "RolledBack"; second++) await exitFor(world, 1, "api");
  assertEquals(view(world)?.reason, "RolledBack");
  assert(!world.life.shown.slice(shown).includes("web-1 ready"));
});

for (
  const [who, name, next] of [
    ["whose server is unchanged", "api", stack("1", "2")],
    ["that names no server", "worker", stack("2", "1", "2")],
    ["without a restart policy", "api", stack("2", "2", "1", { restartPolicy: "no" })],
  ] as const
) {
  test(`a new container ${who} fails its startup check at its first exit`, async (world) => {
    desire(world, next);
    await world.clock.advance(1_000);
    world.engine.exit(idOf(world, `${name}_next`), 1);
    await until(world, "failed", 2_000);
  });
}

test("neither a server's crash nor a restart of the agent excuses a client", async (world) => {
  await world.end();
  world.begin();
  await exitFor(world, 1, "db", "api");
  await until(world, "failed");
  assertEquals(view(world)?.containers.map(({ state }) => state), ["restarting", "restarting", "running"]);
});

test("restarts of the agent do not prolong the minute after a boot", async (world) => {
  boot(world);
  for (let restarts = 0; restarts < 3; restarts++) {
    await world.clock.advance(19_000);
    await world.end();
    world.begin();
  }
  await world.clock.advance(5_000);
  await exitFor(world, 1, "api");
  await until(world, "ContainerRestarts");
});

test("a clock that is set back between two agent processes prolongs a downtime by at most a minute", async (world) => {
  boot(world);
  await world.clock.advance(10_000);
  await world.end();
  world.clock.setNowMs(world.clock.nowMs() - 3_600_000);
  world.begin();
  await world.clock.advance(61_000);
  await exitFor(world, 1, "api");
  await until(world, "ContainerRestarts");
});

test("a ready deployment stays ready through excused exits", async (world) => {
  await deploy(world, stack("2"));
  const shown = [...world.life.shown];
  await exitFor(world, 30, "api");
  await world.clock.advance(60_000);
  assertEquals(world.life.shown, shown);
});

test("a requested restart succeeds although a dependant exits until its server listens", async (world) => {
  const answer = restart(world, {});
  await exitFor(world, 6, "api");
  assertEquals((await answer).problem, undefined);
});

test("a dependant that has yet to start does not excuse its server", async (world) => {
  const job = app("migrate", "1", undefined, { restartPolicy: "no" });
  desire(world, [
    ...stack("1", "2", "1", { dependsOn: [{ name: "db" }, { name: "migrate", condition: "completed" }] }),
    job,
  ]);
  await world.clock.advance(70_000);
  assertEquals(runs(world), ["db 1", "migrate 1", "worker 1"]);
  await exitFor(world, 1, "db");
  await world.until("the crash", () => view(world)?.containers[0]?.reason === "ContainerRestarts", 60_000);
});

for (const firstExitS of [1, 5, 10]) {
  test(`backoff does not hide a client that exits from second ${firstExitS} of the soak on`, async (world) => {
    await deploy(world, stack("2"));
    await world.clock.advance(firstExitS * 1_000);
    await exitFor(world, 75 - firstExitS, "api");
    assertEquals(view(world)?.phase, "failed");
  });
}

test("a container that cannot start excuses the others for only a minute", async (world) => {
  world.engine.broken.set("web-1.worker", "no such file");
  boot(world);
  await world.clock.advance(61_000);
  await exitFor(world, 1, "api");
  await world.until("the crash", () => view(world)?.containers[1]?.reason === "ContainerRestarts", 60_000);
});

for (const seconds of [1, 5, 14]) {
  test(`a good release arrives if the agent dies after ${seconds} s of excused exits`, async (world) => {
    desire(world, stack("2", "2"));
    await exitFor(world, seconds, "api");
    world.engine.before = () => new Promise(() => {});
    await world.clock.advance(5_000);
    world.forsake();
    world.engine.before = () => {};
    world.begin();
    await exitFor(world, 20, "api");
    await until(world, "ready");
    assertEquals([failures(world), runs(world)], [[], ["api 2", "db 2", "worker 1"]]);
  });
}

test("a client that never recovers fails its startup check, however often that is resumed", async (world) => {
  desire(world, stack("2", "2"));
  await exitFor(world, 1, "api");
  world.engine.before = () => new Promise(() => {});
  await world.clock.advance(5_000);
  world.forsake();
  world.engine.before = () => {};
  for (let restarts = 0; restarts < 5; restarts++) {
    world.begin();
    await exitFor(world, 14, "api");
    // A stopping agent still gives a new container its five seconds.
    await Promise.all([world.end(), exitFor(world, 6, "api")]);
  }
  assertEquals(runs(world).filter((run) => run.startsWith("db")), ["db 1"]);
});

test("an application that exits at once after its migration is rolled back within seconds", async (world) => {
  const job = app("migrate", "1", undefined, { restartPolicy: "no" });
  desire(world, [...stack("1", "2", "1", { dependsOn: [{ name: "migrate", condition: "completed" }] }), job]);
  await world.clock.advance(1_000);
  world.engine.exit(idOf(world, "migrate_next"), 0);
  await exitFor(world, 3, "api");
  assertEquals([view(world)?.serving, runs(world)], ["restored", ["api 1", "db 1", "worker 1"]]);
});

test("each excused exit is reported within five seconds, in a status that stays ready", async (world) => {
  await deploy(world, stack("2"));
  const reported = [view(world)?.excusedExitAt];
  for (let exits = 0; exits < 2; exits++) {
    await exitFor(world, 1, "api");
    await world.clock.advance(5_000);
    reported.push(view(world)?.excusedExitAt);
    await world.clock.advance(15_000);
    assertEquals([view(world)?.phase, view(world)?.excusedExitAt], ["ready", reported.at(-1)]);
  }
  assertEquals([reported[0], new Set(reported).size], [undefined, 3]);
});

test("the start after a pause for excused exits is reported like such an exit", async (world) => {
  await deploy(world, stack("2"));
  while (runs(world).includes("api 1")) await exitFor(world, 1, "api");
  const atStop = view(world)?.excusedExitAt;
  await world.until("the start", () => runs(world).includes("api 1"));
  assertLess(Date.parse(atStop ?? ""), Date.parse(view(world)?.excusedExitAt ?? ""));
});

test("an excused exit between two agent processes is reported", async (world) => {
  await deploy(world, stack("2"));
  await world.end();
  await exitFor(world, 1, "api");
  world.begin();
  await world.clock.advance(1_000);
  assert(view(world)?.excusedExitAt !== undefined);
});

test("a job that succeeds while its server starts has had no exit", async (world) => {
  await deploy(world, [...stack("2"), app("seed", "1", undefined, { restartPolicy: "on-failure" })]);
  world.engine.exit(idOf(world, "seed"), 0);
  await world.clock.advance(10_000);
  assertEquals([view(world)?.containers[3]?.state, view(world)?.excusedExitAt], ["completed", undefined]);
});

const CHANGES: Record<string, (world: WorkloadWorld) => Promise<void>> = {
  "a change": (world) => deploy(world, stack("1", "2")),
  "a change without rollBack": (world) => deploy(world, stack("1", "2", "1", volume(false))),
  "a change without rollBack and a boot": async (world) => {
    await deploy(world, stack("1", "2", "1", volume(false)));
    boot(world);
  },
  "a first workload whose job took long": async (world) => {
    world.desire([]);
    await world.clock.advance(1_000);
    const job = app("migrate", "1", undefined, { restartPolicy: "no" });
    desire(world, [...stack("1", "1", "1", { dependsOn: [{ name: "migrate", condition: "completed" }] }), job]);
    await world.clock.advance(900_000);
    world.engine.exit(idOf(world, "migrate"), 0);
    await until(world, "ready");
  },
  "a first workload whose download took long": async (world) => {
    world.desire([]);
    await world.clock.advance(1_000);
    world.engine.registry.set(imageOf("8"), world.clock.sleep(3_600_000));
    desire(world, stack("1", "8"));
    await until(world, "ready", 3_700_000);
  },
};

for (const [change, happen] of Object.entries(CHANGES)) {
  Deno.test(`for ten minutes after ${change}, an exit is reported within five seconds`, () =>
    WorkloadWorld.use(async (world) => {
      publish(world);
      world.begin();
      await deploy(world, stack());
      await world.clock.advance(3_600_000);
      await happen(world);
      await world.clock.advance(585_000);
      await exitFor(world, 1, "api");
      await until(world, "ContainerRestarts", 5_000);

      await world.clock.advance(300_000);
      const before = world.engine.calls.length;
      await world.clock.advance(600_000);
      assertEquals(world.engine.calls.slice(before).filter((call) => call === "list").length, 10);
    }));
}

test("a fix of the server is not blamed for the earlier crashes of its untouched client", async (world) => {
  await exitFor(world, 1, "api");
  await until(world, "ContainerRestarts");
  const shown = world.life.shown.length;
  world.engine.registry.set(imageOf("2"), world.clock.sleep(30_000));
  desire(world, stack("2"));
  await exitFor(world, 1, "api");
  await world.clock.advance(10_000);
  assertEquals([view(world)?.reason, view(world)?.healthy], ["Pulling", false]);
  await until(world, "ready", 40_000);
  assertEquals(world.life.shown.slice(shown).filter((line) => line.includes("failed")), []);

  await world.clock.advance(60_000);
  await exitFor(world, 1, "api");
  await until(world, "ContainerRestarts", 5_000);
});
