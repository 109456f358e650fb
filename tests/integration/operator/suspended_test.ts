import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";
import { startChild } from "../../../testing/child_process.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import type { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { withConfig } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const fleetOperator = await fromBundle("fleet-operator");

const BOUNDS = { heartbeatIntervalMs: 100, staleAfterMs: 2_000, statusWriteIntervalMs: 20 };

/** Reports the time between each two heartbeats of these devices, by the server's clock. */
async function measureSilences(
  { bus }: InProcessFleet,
  ids: readonly string[],
  signal: AbortSignal,
  report: (silenceMs: number) => void,
): Promise<void> {
  const heardMs = new Map<string, number>();
  for await (const event of (await bus.bucket(BUCKETS.deviceHeartbeat)).watch("*", signal)) {
    if (event.kind !== "entry" || !ids.includes(event.entry.key)) continue;
    const { key, receivedAtMs } = event.entry;
    report(receivedAtMs - (heardMs.get(key) ?? receivedAtMs));
    heardMs.set(key, receivedAtMs);
  }
}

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
    const ending = new AbortController();
    let silences: number[] = [];
    const measuring = measureSilences(world, ids, ending.signal, (silenceMs) => silences.push(silenceMs));
    try {
      await waitUntil("a suspension during which the live devices were heard", async () => {
        silences = [];
        const before = await statuses();
        await waitUntil("the dying device", async () => {
          await dying.heartbeat();
          return (await world.store.get("Device", "dying"))?.status?.liveness === "Online";
        });
        operator.kill("SIGSTOP");
        // The length of the suspension is the subject.
        await new Promise((resolve) => setTimeout(resolve, BOUNDS.staleAfterMs + 500));
        operator.kill("SIGCONT");
        await world.untilDevice("dying", ({ liveness }) => liveness === "Stale");
        const after = await statuses();
        // A busy machine can silence the live devices too, and the operator is then right to call them Stale.
        if (silences.some((silenceMs) => silenceMs > BOUNDS.staleAfterMs / 2) && `${after}` !== `${before}`) {
          return false;
        }
        assertEquals(after, before);
        return true;
      }, 120_000);
    } finally {
      ending.abort();
      await measuring;
      operator.kill("SIGCONT");
      await operator.stop();
    }
  });
});
