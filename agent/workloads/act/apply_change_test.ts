/**
 * A container that serves is replaced by one that runs, or serves on: whatever the new one does, and whenever the agent is
 * asked to stop.
 *
 * @module
 */
import { assert, assertEquals, assertLess, assertStringIncludes } from "@std/assert";
import { CONTAINER_STOP_SHORT_S } from "../../../contracts/core/limits.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { containerOf, entryOf } from "../../../testing/samples/workload_samples.ts";
import { CONTAINER_PROVEN_MS, DRAIN_MUTATION_TIMEOUT_MS } from "../../config.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { REPLACE_RETRY_MS, REPLACE_TRIES_MAX } from "./slot_attempts.ts";

const OLD = containerOf("app");
const NEW = containerOf("app", { command: ["/bin/srve"] });
const DAY_MS = 86_400_000;

/** A device that runs the first generation; the second one is desired by the test. */
async function withOld(test: (world: WorkloadWorld) => Promise<void>): Promise<void> {
  await WorkloadWorld.use(async (world) => {
    world.desire([entryOf(1, [OLD])]);
    world.begin();
    await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
    await test(world);
  });
}

function replaceTest(name: string, test: (world: WorkloadWorld) => Promise<void>): void {
  Deno.test(`a replacement: ${name}`, () => withOld(test));
}

/** The only container is like the old one, and runs. */
function assertRestored({ engine }: WorkloadWorld, old: EngineContainer | undefined): void {
  const shown = engine.all.map(({ imageId, labels, name, phase }) => [name, imageId, labels, phase]);
  assertEquals(shown, [["web-1.app", old?.imageId, old?.labels, "running"]]);
}

const stops = (world: WorkloadWorld) => world.changes().filter((call) => call === "stop web-1.app").length;

replaceTest("a missing program restores the old container, and is not retried forever", async (world) => {
  const [old] = world.engine.all;
  world.engine.broken.set("web-1.app_next", 'exec: "/bin/srve": no such file or directory');
  world.desire([entryOf(1, [NEW], 2), entryOf(2, [OLD])]);
  await world.until("failed", () => world.life.view("web-1")?.phase === "failed");
  assertEquals(world.running(), ["web-1.app", "web-2.app"]);
  assertEquals(world.engine.named("web-1.app")?.labels, old?.labels);
  const { error, reason } = world.life.view("web-1") ?? {};
  assertEquals(reason, "StartFailed");
  assertEquals(
    error,
    'app: rolled back to the previous container: Cannot start web-1.app_next: exec: "/bin/srve": no such file or directory',
  );
  await world.clock.advance(REPLACE_RETRY_MS - 60_000);
  assertEquals(stops(world), 1);
  await world.clock.advance(DAY_MS);
  assertEquals(stops(world), REPLACE_TRIES_MAX);
  assertEquals(world.engine.all.length, 2);
  assertEquals(world.life.view("web-1")?.phase, "failed");
  // Another generation is another try, also of the same container.
  world.engine.broken.clear();
  world.desire([entryOf(1, [NEW], 3), entryOf(2, [OLD])]);
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
  assertEquals(world.life.view("web-1")?.generation, 3);
  assertEquals(world.engine.all.length, 2);
});

replaceTest("a port moves from one container to another without delay", async (world) => {
  world.desire([entryOf(1, [OLD]), entryOf(2, [OLD])]);
  await world.until("both", () => world.running().length === 2);
  const holder = world.engine.named("web-2.app")?.id;
  world.engine.broken.set("web-1.app_next", "port 80 is taken");
  world.engine.after = () => {
    if (!world.engine.all.some(({ id }) => id === holder)) world.engine.broken.delete("web-1.app_next");
  };
  world.desire([entryOf(1, [NEW], 2), entryOf(2, [NEW], 2)]);
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready", REPLACE_RETRY_MS / 2);
  assertEquals(world.running(), ["web-1.app", "web-2.app"]);
});

replaceTest("the next agent remembers a rollback", async (world) => {
  world.engine.broken.set("web-1.app_next", "no such file or directory");
  world.desire([entryOf(1, [NEW], 2)]);
  await world.until("failed", () => world.life.view("web-1")?.phase === "failed");
  const { error } = world.life.view("web-1") ?? {};
  await world.clock.advance(60_000);
  for (let agents = 0; agents < 3; agents++) {
    await world.end();
    world.begin();
    await world.clock.advance(REPLACE_RETRY_MS / 2);
    assertEquals([world.life.view("web-1")?.phase, world.life.view("web-1")?.error], ["failed", error]);
  }
  assertEquals(stops(world), 1);
});

replaceTest("a container that exits right after starting is rolled back", async (world) => {
  const [old] = world.engine.all;
  world.engine.after = (_, what) => {
    if (what === "start web-1.app_next") world.engine.exit(world.engine.named("web-1.app_next")?.id ?? "", 3);
  };
  world.desire([entryOf(1, [NEW], 2)]);
  await world.until("failed", () => world.life.view("web-1")?.phase === "failed");
  assertStringIncludes(world.life.view("web-1")?.error ?? "", "exited with code 3 right after starting");
  assertRestored(world, old);
});

replaceTest("a container that Podman restarts right after it starts is rolled back", async (world) => {
  const [old] = world.engine.all;
  world.desire([entryOf(1, [NEW], 2)]);
  await world.until("the start", () => world.engine.named("web-1.app_next")?.phase === "running");
  await world.clock.advance(CONTAINER_PROVEN_MS / 2);
  world.engine.restart(world.engine.named("web-1.app_next")?.id ?? "");
  await world.until("failed", () => world.life.view("web-1")?.phase === "failed");
  assertEquals(world.life.view("web-1")?.reason, "ContainerRestarts");
  assertRestored(world, old);
});

replaceTest("a container that has stopped by the end of its startup check is rolled back", async (world) => {
  const [old] = world.engine.all;
  world.desire([entryOf(1, [NEW], 2)]);
  await world.until("the start", () => world.engine.named("web-1.app_next")?.phase === "running");
  world.engine.alter(world.engine.named("web-1.app_next")?.id ?? "", { phase: "created", state: "initialized" });
  await world.until("failed", () => world.life.view("web-1")?.phase === "failed");
  assertRestored(world, old);
});

replaceTest("a new container must run for a while, and does not delay other containers meanwhile", async (world) => {
  const [old] = world.engine.all;
  world.desire([entryOf(1, [NEW], 2), entryOf(2, [OLD])]);
  await world.until("the start", () => world.engine.named("web-1.app_next")?.phase === "running");
  await world.until("the other", () => world.engine.named("web-2.app")?.phase === "running", CONTAINER_PROVEN_MS / 2);
  assertEquals(world.life.view("web-1")?.reason, "Changing");
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
  assertEquals(world.running(), ["web-1.app", "web-2.app"]);
  assert(world.engine.all.every(({ id }) => id !== old?.id));
  assertEquals(stops(world), 1);
});

const CHECKED = containerOf("app", { healthCheck: { command: ["/check"], startPeriodSeconds: 60 } });

replaceTest("a container with a health check must pass it", async (world) => {
  const [old] = world.engine.all;
  world.desire([entryOf(1, [CHECKED], 2)]);
  await world.until("the start", () => world.engine.named("web-1.app_next")?.phase === "running");
  await world.clock.advance(90_000);
  assertEquals(world.life.view("web-1")?.reason, "Changing");
  world.engine.alter(world.engine.named("web-1.app_next")?.id ?? "", { health: "healthy" });
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
  assert(world.engine.all.every(({ id }) => id !== old?.id));
});

replaceTest("a failing or silent health check restores the old container", async (world) => {
  const [old] = world.engine.all;
  for (const [index, health] of (["unhealthy", "starting"] as const).entries()) {
    world.engine.after = (_, what) => {
      if (what === "start web-1.app_next") {
        world.engine.alter(world.engine.named("web-1.app_next")?.id ?? "", { health });
      }
    };
    world.desire([entryOf(1, [CHECKED], 2 + index)]);
    await world.until(health, () => {
      const { generation, reason } = world.life.view("web-1") ?? {};
      return generation === 2 + index && reason === "ContainerUnhealthy";
    });
    assertRestored(world, old);
  }
});

replaceTest("an agent that is asked to stop does not wait for a health check", async (world) => {
  const [old] = world.engine.all;
  world.desire([entryOf(1, [CHECKED], 2)]);
  await world.until("the start", () => world.engine.named("web-1.app_next")?.phase === "running");
  await world.clock.advance(2 * CONTAINER_PROVEN_MS);
  world.life.end();
  await world.clock.advanceUntil(world.life.gate.idle(), 1_000);
  assertRestored(world, old);
});

replaceTest("if neither container starts, both are retried until one does", async (world) => {
  world.engine.broken.set("web-1.app_next", "no such file or directory");
  world.engine.broken.set("web-1.app", "bind: address already in use");
  world.desire([entryOf(1, [NEW], 2)]);
  await world.until("failed", () => world.life.view("web-1")?.phase === "failed");
  assertStringIncludes(world.life.view("web-1")?.error ?? "", "the previous container also failed to start");
  assertEquals([world.life.view("web-1")?.serving, world.life.view("web-1")?.healthy], ["none", false]);
  world.engine.broken.delete("web-1.app");
  await world.until("the old one", () => world.running().length === 1, 600_000);
  assertEquals(world.running(), ["web-1.app"]);
  await world.until("the report of the old one", () => world.life.view("web-1")?.serving === "restored", 600_000);
});

replaceTest("a new target cancels a replacement that is still being verified", async (world) => {
  world.desire([entryOf(1, [NEW], 2)]);
  await world.until("the start", () => world.engine.named("web-1.app_next")?.phase === "running");
  world.desire([]);
  await world.until("gone", () => world.engine.all.length === 0, 60_000);
});

/** The engine calls of one complete replacement. */
async function replacementCalls(world: WorkloadWorld): Promise<number> {
  const first = world.engine.calls.length;
  world.desire([entryOf(1, [NEW], 2)]);
  await world.until(
    "ready",
    () => world.life.view("web-1")?.generation === 2 && world.life.view("web-1")?.phase === "ready",
  );
  return world.engine.calls.length - first;
}

Deno.test("a replacement leaves a running container whenever the agent is stopped", async () => {
  let calls = 0;
  await withOld(async (world) => void (calls = await replacementCalls(world)));
  assert(calls > 8, `${calls} calls`);
  for (let nth = 0; nth < calls; nth++) {
    await withOld(async (world) => {
      const first = world.engine.calls.length;
      let ended = "";
      world.engine.before = (call, what) => {
        if (call !== first + nth) return;
        ended = what;
        world.life.end();
      };
      world.desire([entryOf(1, [NEW], 2)]);
      await world.until(`call ${nth}`, () => ended !== "");
      await world.clock.advanceUntil(world.life.gate.idle(), DRAIN_MUTATION_TIMEOUT_MS);
      assertEquals(world.running().length, 1, `reported to end at ${ended}: ${JSON.stringify(world.engine.all)}`);
      await world.clock.advanceUntil(world.life.ended, 1_000);
      // The next agent finishes what this one rolled back.
      const life = world.begin();
      await world.until(`ready after ${ended}`, () => life.view("web-1")?.phase === "ready");
      assertEquals(world.engine.all.map(({ name }) => name), ["web-1.app"]);
    });
  }
});

Deno.test("a replacement's short stop and verification fit within a drain", () => {
  // The old container takes all its time, or the new one does when it is rolled back; never both in one drain.
  assertLess(CONTAINER_STOP_SHORT_S * 1_000 + CONTAINER_PROVEN_MS, DRAIN_MUTATION_TIMEOUT_MS);
});

replaceTest(
  "an old container that does not stop within the drain is kept, so it can be restarted",
  async (world) => {
    const [old] = world.engine.all;
    world.engine.before = (_, what) => what === "stop web-1.app" ? new Promise(() => {}) : undefined;
    world.desire([entryOf(1, [NEW], 2)]);
    await world.until("the stop", () => stops(world) === 1);
    world.life.end();
    await world.clock.advance(DRAIN_MUTATION_TIMEOUT_MS);
    assert(world.engine.all.some(({ id }) => id === old?.id));
    world.engine.before = () => {};
    world.forsake();
    const life = world.begin();
    await world.until("ready", () => life.view("web-1")?.phase === "ready");
    assertEquals(world.running(), ["web-1.app"]);
  },
);
