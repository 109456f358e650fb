import { assertEquals } from "@std/assert";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";
import { startChild } from "../../../testing/child_process.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { withConfig } from "../../../testing/temp_files.ts";

const fleetOperator = await fromBundle("fleet-operator");

const BOUNDS = { heartbeatIntervalMs: 100, staleAfterMs: 2_000, statusWriteIntervalMs: 20 };

testOnNats("an operator that was stopped for long calls only the dead device Stale", async (world, server) => {
  const ids = Array.from({ length: 10 }, (_, index) => `d${index}`);
  for (const id of ids) world.device(id);
  // It is not run, so it sends only the heartbeats that the test asks for.
  const dying = new ScriptedDevice(world.bus, "dying");
  await dying.publishInfo();
  await withConfig({ nats: { servers: [server.url] }, fleetSize: 1_000, bounds: BOUNDS }, async (path) => {
    const operator = startChild({ command: fleetOperator(["--config", path]) });
    const statuses = () =>
      Promise.all(ids.map(async (id) => {
        const { status } = await world.untilDevice(id, ({ liveness }) => liveness === "Online");
        return status?.livenessSince;
      }));
    try {
      const before = await statuses();
      await dying.heartbeat();
      await world.untilDevice("dying", ({ liveness }) => liveness === "Online");
      operator.kill("SIGSTOP");
      // The length of the suspension is the subject.
      await new Promise((resolve) => setTimeout(resolve, BOUNDS.staleAfterMs + 500));
      operator.kill("SIGCONT");
      await world.untilDevice("dying", ({ liveness }) => liveness === "Stale");
      assertEquals(await statuses(), before);
    } finally {
      operator.kill("SIGCONT");
      await operator.stop();
    }
  });
});
