import { assert, assertEquals } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { app, desire, idOf, runs, storyTest, until, view } from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { isRoutineExit } from "./routine_exits.ts";

const worker = (more: Partial<WorkloadContainer> = {}) => app("worker", "2", undefined, more);
const CHECKED = worker({ healthCheck: { command: ["true"], restart: true } });
const OLD = [app("worker", "1")];

/** Judges a run that has lasted an hour, has passed no check and has exited with 0, unless `now` says otherwise. */
function judge(now: Partial<EngineContainer>, wanted = worker(), ...others: WorkloadContainer[]): boolean {
  const engine = new FakeEngine();
  engine.add({ name: "worker", startedAtS: 1_000 });
  const [container] = engine.all;
  assert(container !== undefined);
  const restarted = { ...container, startedAtS: 4_600, restarts: 1, previousExitCode: 0, ...now };
  return isRoutineExit({ container, hasPassedCheck: false }, restarted, wanted, [wanted, ...others]);
}

Deno.test("an exit with 0 is routine only after a run of a minute", () => {
  assertEquals([59, 60, 61].map((seconds) => judge({ startedAtS: 1_000 + seconds })), [false, true, true]);
});

Deno.test("an exit is not routine with an error, after a missed run, or without a passed check", () => {
  assertEquals([judge({ previousExitCode: 1 }), judge({ restarts: 2 }), judge({}, CHECKED)], [false, false, false]);
});

Deno.test("an exit is not routine if the container may have clients", () => {
  assertEquals(judge({}, app("worker", "2", 81)), false);
  assertEquals(judge({}, worker({ networkMode: "host" })), false);
  assertEquals(judge({}, worker(), app("ui", "3", undefined, { dependsOn: [{ name: "worker" }] })), false);
  assertEquals(judge({}, worker({ dependsOn: [{ name: "db" }] }), app("db", "3")), true);
});

async function pass({ clock, engine }: WorkloadWorld, seconds: number): Promise<void> {
  engine.passTime(seconds);
  await clock.advance(seconds * 1_000);
}

/** Runs a story that begins when a change has put `wanted` in service, and so could still be rolled back. */
function workerTest(
  title: string,
  wanted: WorkloadContainer,
  story: (world: WorkloadWorld, id: string) => Promise<void>,
): void {
  storyTest(title, async (world) => {
    await pass(world, 70);
    desire(world, [wanted]);
    await pass(world, 2);
    if (wanted.healthCheck) world.engine.check(idOf(world, "worker_next"));
    await until(world, "ready");
    await pass(world, 70);
    world.life.shown.length = 0;
    await story(world, idOf(world, "worker"));
  }, OLD);
}

workerTest("a worker with routine exits stays ready, and they count as restarts", CHECKED, async (world, id) => {
  for (let exits = 0; exits < 15; exits++) {
    world.engine.restart(id, 1, 0);
    await pass(world, 40);
    assertEquals(world.life.states("web-1")?.[0]?.reason, "ContainerStarting");
    world.engine.check(id);
    await pass(world, 20);
  }
  assertEquals([world.life.shown, runs(world), view(world)?.excusedExitAt], [["web-1 ready"], ["worker 2"], undefined]);
  assertEquals(world.life.states("web-1"), [{ name: "worker", state: "running", restarts: 15 }]);
});

workerTest("an exit is routine too if the agent sees it before Podman's restart", worker(), async (world, id) => {
  world.engine.before = (_, what) => void (what.startsWith("start ") && world.engine.restart(id, 1, 0));
  for (let exits = 0; exits < 5; exits++) {
    world.engine.exit(id, 0);
    await world.until("the restart", () => runs(world).length === 1);
    await pass(world, 70);
  }
  assertEquals([world.life.shown, runs(world)], [["web-1 ready"], ["worker 2"]]);
  assertEquals(view(world)?.containers[0]?.restarts, 5);
});

workerTest(
  "a worker stays ready if a listing shows its old run with the new run's health",
  CHECKED,
  async (world, id) => {
    world.engine.alter(id, { health: "starting" });
    await pass(world, 6);
    world.engine.restart(id, 1, 0);
    await pass(world, 10);
    assertEquals(world.life.shown, ["web-1 ready"]);
  },
);

workerTest("exits with an unknown code are crashes, and roll the change back", worker(), async (world, id) => {
  world.engine.hasEvents = false;
  for (let exits = 0; exits < 3; exits++) {
    world.engine.restart(id, 1, 0);
    await pass(world, 70);
  }
  assertEquals([view(world)?.reason, runs(world)], ["RolledBack", ["worker 1"]]);
});

workerTest("a second exit is a crash if the check has not passed since the first", CHECKED, async (world, id) => {
  for (let exits = 0; exits < 2; exits++) {
    world.engine.restart(id, 1, 0);
    await pass(world, 70);
  }
  assertEquals(world.life.shown, ["web-1 ready", "web-1 failed ContainerRestarts"]);
});

workerTest("a stop for failed checks is a crash, although the worker exits with 0", CHECKED, async (world, id) => {
  // The start that follows the stop fails, so that the agent lists the exit code.
  world.engine.broken.set("web-1.worker", "busy");
  world.engine.alter(id, { health: "unhealthy" });
  await world.until("the stop", () => runs(world).length === 0);
  await pass(world, 1);
  world.engine.broken.clear();
  await world.until("the start", () => runs(world).length === 1);
  world.engine.check(id);
  await pass(world, 10);
  assertEquals(view(world)?.reason, "ContainerRestarts");
});

workerTest("routine exits do not keep a worker from recovering after a crash", worker(), async (world, id) => {
  for (const code of [1, 0, 0]) {
    world.engine.restart(id, 1, code);
    await pass(world, 70);
  }
  assertEquals(world.life.shown, ["web-1 failed ContainerRestarts", "web-1 ready"]);
});

for (const [code, expected] of [[0, "worker 2"], [1, "worker 1"]] as const) {
  storyTest(`${expected} runs if the new worker exits with ${code} while a startup check waits`, async (world) => {
    const healthCheck = { command: ["true"], startPeriodSeconds: 600 };
    desire(world, [CHECKED, app("slow", "3", undefined, { healthCheck })]);
    await pass(world, 2);
    const [id, slowId] = [idOf(world, "worker_next"), idOf(world, "slow_next")];
    world.engine.check(id);
    await pass(world, 90);
    world.engine.restart(id, 1, code);
    await pass(world, 10);
    for (const one of [id, slowId]) world.engine.check(one);
    await pass(world, 10);
    assertEquals([view(world)?.phase, runs(world).at(-1)], [code === 0 ? "ready" : "failed", expected]);
  }, OLD);
}
