import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { reboot } from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { uuidOf } from "../../../testing/samples/agent_samples.ts";
import { containerOf, entryOf } from "../../../testing/samples/workload_samples.ts";

const CHECK = { command: ["/bin/sh", "-c", "exit 1"] };

/** Runs a test on a device whose one container is running. */
function test(
  title: string,
  changes: Partial<WorkloadContainer>,
  run: (world: WorkloadWorld, id: string) => Promise<void>,
): void {
  Deno.test(title, () =>
    WorkloadWorld.use(async (world) => {
      world.desire([entryOf(1, [containerOf("app", changes)])]);
      world.begin();
      await world.clock.advance(10_000);
      await run(world, world.engine.all[0]?.id ?? "");
    }));
}

/** Calls `fail` in each second in which the container runs. @returns the seconds at which the agent stopped it */
async function stopsWhile(world: WorkloadWorld, seconds: number, fail: () => void): Promise<number[]> {
  const stops: number[] = [];
  let second = 0;
  world.engine.before = (_, what) => void (what.startsWith("stop ") && stops.push(second));
  for (; second < seconds; second++) {
    if (world.running().length > 0) fail();
    await world.clock.advance(1_000);
  }
  return stops;
}

/** The times between stops, in whole tens of seconds. A stop on the full second counts for the one before. */
function gapsOf(stops: readonly number[]): number[] {
  return stops.slice(1).map((second, index) => Math.floor((second - (stops[index] ?? 0) + 1) / 10) * 10);
}

test(
  "the agent reports all 48 restarts between two checks, and leaves a recovered container running",
  {},
  async (world, id) => {
    world.engine.restart(id, 48);
    await world.until("the report", () => world.life.view("web-1")?.phase === "failed");
    assertStringIncludes(world.life.view("web-1")?.error ?? "", "app: restarted 48 times");
    await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
    const containers = [{ name: "app", state: "running", restarts: 48 }] as const;
    assertEquals(world.life.states("web-1"), containers);

    await world.end();
    world.begin();
    await world.clock.advance(60_000);
    assertEquals([world.life.shown, world.life.states("web-1")], [["web-1 ready"], containers]);
    assertEquals(world.changes(), ["create web-1.app", "start web-1.app"]);
  },
);

test("a container recovers from a crash although its image's own check fails", {}, async (world, id) => {
  world.engine.restart(id);
  world.engine.failImageCheck(id);
  await world.until("the report", () => world.life.view("web-1")?.phase === "failed");
  await world.clock.advance(300_000);
  assertEquals(world.life.view("web-1")?.phase, "ready");
});

for (const restartPolicy of ["always", "on-failure"] as const) {
  test(
    `a crash loop backs off up to a minute for an hour, and then 5 minutes, under the policy ${restartPolicy}`,
    { restartPolicy },
    async (world, id) => {
      let crashes = 0;
      const stops = await stopsWhile(world, 4_600, () => {
        world.engine.restart(id, 3);
        crashes += 3;
      });
      const inFirstHour = stops.filter((second) => second < 3_600).length;
      assertEquals(gapsOf(stops), [10, 20, 40, ...Array(inFirstHour - 3).fill(60), 300, 300, 300]);
      assertEquals(world.life.view("web-1")?.containers[0]?.restarts, crashes + stops.length);
      assertEquals(world.life.shown.slice(world.life.shown.indexOf("web-1 ready") + 1), [
        "web-1 failed ContainerRestarts",
      ]);

      await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
      const again = await stopsWhile(world, 100, () => world.engine.restart(id, 3));
      assertEquals(gapsOf(again)[0], 10);
    },
  );
}

test(
  "the count of restarts survives backoffs and agent restarts, and is saved only when the agent stops",
  {},
  async (world, id) => {
    const total = () => world.life.view("web-1")?.containers[0]?.restarts ?? 0;
    await stopsWhile(world, 100, () => world.engine.restart(id, 3));
    await world.until("ready", () => world.life.view("web-1")?.phase === "ready");
    const before = total();
    assertEquals([before > 10, world.kept.restarts], [true, undefined]);
    await world.end();
    world.engine.restart(id, 2);
    world.begin();
    await world.clock.advance(1_000);
    assertEquals(total(), before + 2);
  },
);

test("a container that Podman does not restart is started within a minute of each exit", {}, async (world, id) => {
  for (let exits = 0; exits < 12; exits++) {
    world.engine.exit(id, 1);
    world.life.loop.wake();
    await world.until("its start", () => world.running().length === 1, 60_000);
  }
});

test("a container that runs for 20 s between crashes is not stopped", {}, async (world, id) => {
  let second = 0;
  assertEquals(await stopsWhile(world, 300, () => void (second++ % 20 === 0 && world.engine.restart(id))), []);
});

test("a crash loop backs off although Podman needs 15 s for each listing", {}, async (world, id) => {
  let hasStopped = false;
  world.engine.before = async (_, what) => {
    if (what.startsWith("stop ")) hasStopped = true;
    if (what !== "list" || hasStopped) return;
    await world.clock.sleep(15_000);
    // Podman answers between two runs, because it locks the container while it restarts it.
    world.engine.restart(id, 10);
    world.engine.exit(id, 1);
  };
  world.life.loop.wake();
  await world.until("the stop", () => hasStopped, 120_000);
});

test("a backoff does not keep a crashing change from being taken back", {}, async (world) => {
  world.desire([entryOf(1, [containerOf("app", { env: { BAD: "1" } })], 2)]);
  await world.clock.advance(20_000);
  const id = world.engine.named("web-1.app")?.id ?? "";
  await stopsWhile(world, 60, () => world.engine.restart(id, 3));
  assertEquals([world.life.view("web-1")?.reason, world.running()], ["RolledBack", ["web-1.app"]]);
});

test("a change whose container keeps turning unhealthy and is restarted is taken back", {}, async (world) => {
  world.desire([entryOf(1, [containerOf("app", { healthCheck: { ...CHECK, restart: true } })], 2)]);
  await world.clock.advance(1_000);
  const id = world.engine.named("web-1.app_next")?.id ?? "";
  world.engine.alter(id, { health: "healthy" });
  await world.clock.advance(20_000);
  await stopsWhile(world, 120, () => world.engine.check(id));
  assertEquals(world.life.view("web-1")?.reason, "RolledBack");
});

test("a fix does not wait for a backoff", {}, async (world, id) => {
  await stopsWhile(world, 450, () => world.engine.restart(id));
  assertEquals(world.running(), []);
  world.desire([entryOf(1, [containerOf("app", { env: { FIXED: "1" } })], 2)]);
  await world.until("ready", () => world.life.view("web-1")?.phase === "ready", 15_000);
  assertEquals(world.life.states("web-1"), [{ name: "app", state: "running" }]);
});

test("an unhealthy container is restarted only on request, with backoff", { healthCheck: CHECK }, async (world, id) => {
  assertEquals(await stopsWhile(world, 130, () => world.engine.check(id)), []);
  world.desire([entryOf(1, [containerOf("app", { healthCheck: { ...CHECK, restart: true } })], 2)]);
  const stops = await stopsWhile(world, 950, () => world.engine.check(id));
  assertEquals(gapsOf(stops), [10, 20, 40, 80, 160, 300, 300]);
  assertEquals(world.life.view("web-1")?.reason, "ContainerUnhealthy");
  assertEquals(world.life.view("web-1")?.containers[0]?.restarts, stops.length);
  assert(world.engine.named("web-1.app")?.id === id && world.running().length === 1);
});

test(
  "after a boot without NATS, an unhealthy container is restarted",
  { healthCheck: { ...CHECK, restart: true } },
  async (world, id) => {
    reboot(world);
    world.begin();
    assertEquals(gapsOf(await stopsWhile(world, 120, () => world.engine.check(id))), [10, 20, 40]);
  },
);

for (const restartPolicy of ["always", "unless-stopped"] as const) {
  test(
    `after a boot without NATS, a crash loop backs off under the policy ${restartPolicy}`,
    { restartPolicy },
    async (world, id) => {
      reboot(world);
      world.begin();
      const stops = await stopsWhile(world, 120, () => world.engine.restart(id, 3));
      assertEquals([gapsOf(stops), (stops[0] ?? Infinity) < 15], [[10, 20, 40], true]);
    },
  );
}

test("a container is looked after while its deployment's entry is unreadable", {}, async (world, id) => {
  world.desire([], { unreadable: new Map([[uuidOf(1), "it is not JSON"]]) });
  await world.engine.stop(id);
  await world.until("its start", () => world.running().length === 1, 60_000);
  assertEquals(world.life.views[0]?.reason, "EntryUnreadable");
});

test("a boot without NATS does not bring back a deployment that was being removed", {}, async (world) => {
  world.engine.after = (_, what) => what.startsWith("remove ") ? new Promise(() => {}) : undefined;
  world.desire([]);
  await world.until("the removal", () => world.engine.all.length === 0);
  reboot(world);
  world.begin();
  await world.clock.advance(120_000);
  assertEquals(world.engine.all, []);
});
