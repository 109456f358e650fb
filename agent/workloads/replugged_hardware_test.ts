import { assertEquals } from "@std/assert";
import { app, reboot, runs, storyTest } from "../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../testing/agent/workload_world.ts";
import { WORKLOAD_RESYNC_MS } from "../config.ts";

const PORT = "/dev/ttyUSB0";
const devices = [{ source: PORT, target: "/dev/meter" }];

/** The stops and starts within three passes. */
async function restartsOf(world: WorkloadWorld): Promise<string[]> {
  const before = world.changes().length;
  await world.clock.advance(3 * WORKLOAD_RESYNC_MS);
  return world.changes().slice(before).filter((change) => /^(?:stop|start) /.test(change));
}

for (const hasNats of [true, false]) {
  const condition = hasNats ? "and that is no crash" : "also without NATS";
  storyTest(
    `a container runs on without its hardware, and restarts once when it is back, ${condition}`,
    async (world) => {
      if (!hasNats) {
        reboot(world);
        world.begin();
        await world.clock.advance(10_000);
      }
      const shown = [...world.life.shown];
      for (let times = 0; times < 3; times++) {
        world.engine.unplug(PORT);
        assertEquals(await restartsOf(world), []);
        world.engine.plug(PORT);
        assertEquals(await restartsOf(world), ["stop web-1.reader", "start web-1.reader"]);
      }
      assertEquals([runs(world), world.engine.all.length, world.life.shown], [["reader 1", "ui 2"], 2, shown]);
    },
    [app("reader", "1", undefined, { devices }), app("ui", "2")],
  );
}

storyTest("a job is not restarted for its hardware", async (world) => {
  world.engine.unplug(PORT);
  world.engine.plug(PORT);
  assertEquals(await restartsOf(world), []);
}, [app("flasher", "1", undefined, { devices, restartPolicy: "no" })]);
