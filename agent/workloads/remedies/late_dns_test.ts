import { assertEquals } from "@std/assert";
import { app, reboot, runs, storyTest, until, view } from "../../../testing/agent/workload_stories.ts";
import { WORKLOAD_RESYNC_MS } from "../../config.ts";

const STACK = [app("api", "1", undefined, { dependsOn: [{ name: "db" }] }), app("db", "2")];

for (const hasNats of [true, false]) {
  const condition = hasNats ? "and stay ready" : "also without NATS";
  storyTest(
    `containers that started without a name server restart once when there is one, ${condition}`,
    async (world) => {
      const { engine, held } = world;
      engine.networking.deviceNameServers = [];
      reboot(world);
      if (hasNats) world.held = held;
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

storyTest("a job that is running is not restarted for a name server", async (world) => {
  world.engine.networking.deviceNameServers = [];
  await world.engine.stop(world.engine.named("web-1.job")?.id ?? "");
  await world.engine.start(world.engine.named("web-1.job")?.id ?? "");
  const before = world.changes().length;
  world.engine.networking.deviceNameServers = ["192.0.2.53"];
  await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
  assertEquals(world.changes().slice(before), []);
}, [app("job", "1", undefined, { restartPolicy: "no" })]);
