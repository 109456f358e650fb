import { assertEquals, assertMatch } from "@std/assert";
import { app, idOf, reboot, runs, storyTest, until, view } from "../../../testing/agent/workload_stories.ts";
import { WORKLOAD_RESYNC_MS } from "../../config.ts";
import { engineError } from "../../podman/engine_error.ts";

const STACK = [app("api", "1", undefined, { dependsOn: [{ name: "db" }] }), app("db", "2")];

for (const hasNats of [true, false]) {
  const condition = hasNats ? "and stay ready" : "also without NATS";
  storyTest(
    `containers that started without a name server restart once when there is one, ${condition}`,
    async (world) => {
      const { engine, desiredState } = world;
      engine.networking.deviceNameServers = [];
      reboot(world);
      if (hasNats) world.desiredState = desiredState;
      world.begin();
      await world.clock.advance(3 * WORKLOAD_RESYNC_MS);
      const before = world.changes().length;
      engine.networking.deviceNameServers = ["192.0.2.1"];
      await world.clock.advance(3 * WORKLOAD_RESYNC_MS);
      assertEquals(world.changes().slice(before), [
        "stop web-1.api",
        "stop web-1.db",
        "start web-1.db",
        "start web-1.api",
      ]);
      assertEquals(runs(world), ["api 1", "db 2"]);
      if (!hasNats) return;
      await until(world, "ready", 0);
      assertEquals(view(world)?.containers.map(({ restarts }) => restarts), [undefined, undefined]);
    },
    STACK,
  );
}

storyTest("a container that fails to start after its restart is started later, also without NATS", async (world) => {
  const { engine } = world;
  engine.networking.deviceNameServers = [];
  reboot(world);
  engine.broken.set("web-1.db", "address already in use");
  engine.networking.deviceNameServers = ["192.0.2.1"];
  world.begin();
  await world.clock.advance(5_000);
  assertEquals(runs(world), []);
  engine.broken.clear();
  await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
  assertEquals(runs(world), ["db 2"]);
}, [app("db", "2")]);

storyTest("a job that is running gets a name server without a restart", async (world) => {
  world.engine.networking.deviceNameServers = [];
  await world.engine.stop(world.engine.named("web-1.job")?.id ?? "");
  await world.engine.start(world.engine.named("web-1.job")?.id ?? "");
  const before = world.changes().length;
  world.engine.networking.deviceNameServers = ["192.0.2.53"];
  await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
  assertEquals(world.changes().slice(before), []);
  assertEquals(world.engine.networking.nameServersOf.get(idOf(world, "job")), ["192.0.2.53"]);
}, [app("job", "1", undefined, { restartPolicy: "no" })]);

storyTest("containers follow each change of a flapping uplink within a minute, without a restart", async (world) => {
  const { networking } = world.engine;
  const before = world.changes().length;
  for (const server of ["192.0.2.1", "192.0.2.2", "192.0.2.1"]) {
    for (const servers of [[], [server]]) {
      networking.deviceNameServers = servers;
      await world.clock.advance(60_000);
    }
    for (const { name } of STACK) assertEquals(networking.nameServersOf.get(idOf(world, name)), [server]);
  }
  assertEquals(world.changes().slice(before), []);
}, STACK);

storyTest("containers follow a new search domain within a minute, although the name server stays", async (world) => {
  const { networking } = world.engine;
  await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
  const before = world.changes().length;
  networking.deviceSearchDomains = ["shop.test"];
  await world.clock.advance(60_000);
  for (const { name } of STACK) assertEquals(networking.searchDomainsOf.get(idOf(world, name)), ["shop.test"]);
  assertEquals(world.changes().slice(before), []);
}, STACK);

storyTest("a container restarts only once, although the uplink fails again during the restart", async (world) => {
  const { engine, engine: { networking } } = world;
  networking.nameServersOf.set(idOf(world, "db"), []);
  engine.after = () => void (networking.deviceNameServers = []);
  const before = world.changes().length;
  for (let flaps = 0; flaps < 3; flaps++) {
    networking.deviceNameServers = ["192.0.2.1"];
    await world.clock.advance(WORKLOAD_RESYNC_MS);
  }
  assertEquals(world.changes().slice(before), ["stop web-1.db", "start web-1.db"]);
  assertEquals(networking.nameServersOf.get(idOf(world, "db")), ["192.0.2.1"]);
}, [app("db", "2")]);

storyTest(
  "containers with the policy on-failure get their stop signal, and start again after a clean exit",
  async (world) => {
    const { engine } = world;
    const codes: unknown[] = [];
    engine.after = (_, call) => {
      if (call.startsWith("stop ")) codes.push(engine.named(call.slice("stop ".length))?.exitCode);
    };
    for (const { name } of STACK) engine.networking.nameServersOf.set(idOf(world, name), []);
    engine.networking.deviceNameServers = ["192.0.2.1"];
    await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
    assertEquals([codes, runs(world)], [[0, 0], ["api 1", "db 2"]]);
  },
  STACK.map((container) => ({ ...container, restartPolicy: "on-failure" })),
);

storyTest(
  "a refresh that fails is tried again after growing pauses, and one that succeeds is not repeated",
  async (world) => {
    const { networking } = world.engine;
    const tried: string[] = [];
    networking.refresh = (id) => {
      tried.push(id);
      return id === idOf(world, "db") ? Promise.resolve(true) : Promise.reject(engineError("E_ENGINE_REFUSED", "no"));
    };
    networking.deviceNameServers = ["192.0.2.1"];
    await world.clock.advance(30 * 60_000);
    assertEquals(STACK.map(({ name }) => tried.filter((id) => id === idOf(world, name)).length), [6, 1]);
  },
  STACK,
);

storyTest(
  "new name servers are noticed within half a minute, and Podman is asked no more often for that",
  async (world) => {
    const { clock, engine, engine: { networking } } = world;
    await clock.advance(10 * WORKLOAD_RESYNC_MS);
    const countLists = () => engine.calls.filter((call) => call.startsWith("list")).length;
    const before = countLists();
    await clock.advance(10 * WORKLOAD_RESYNC_MS);
    assertEquals(countLists() - before, 10);
    for (const server of ["192.0.2.1", "192.0.2.2", "192.0.2.3"]) {
      networking.deviceNameServers = [server];
      await clock.advance(30_000);
      assertEquals(networking.nameServersOf.get(idOf(world, "db")), [server]);
    }
  },
  STACK,
);

for (const cure of ["the disk has room again", "the container restarts", "the deployment is removed"]) {
  storyTest(`the heartbeat reports a refresh that keeps failing, until ${cure}`, async (world) => {
    const { clock, engine, engine: { free, networking }, life: { blockers } } = world;
    networking.refresh = () => Promise.reject(engineError("E_ENGINE_REFUSED", "Cannot refresh"));
    networking.deviceNameServers = ["192.0.2.1"];
    if (cure === "the disk has room again") engine.free = 0;
    await clock.advance(30_000);
    assertEquals(blockers.text(), undefined);
    await clock.advance(35 * 60_000);
    assertMatch(blockers.text() ?? "", /^network: web-1\.db: .*Cannot refresh$/);

    networking.refresh = () => Promise.resolve(true);
    engine.free = free;
    if (cure === "the container restarts") await engine.stop(idOf(world, "db"));
    if (cure === "the deployment is removed") world.desire([]);
    await clock.advance(WORKLOAD_RESYNC_MS);
    assertEquals(blockers.text(), undefined);
  }, [app("db", "2")]);
}
