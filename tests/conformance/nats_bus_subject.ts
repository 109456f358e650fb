/**
 * The world of the conformance suites on a real `nats-server`.
 *
 * @module
 */
import { startNatsServer } from "../../testing/servers/nats/nats_server.ts";
import { openTestBus, STEADY_WATCH } from "../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import type { BusSubject } from "../../testing/conformance/bus_subject.ts";

/** Starts a server and connects to it. */
export async function openNatsBusSubject(): Promise<BusSubject> {
  const server = await startNatsServer();
  const bus = await openTestBus(server, { bounds: STEADY_WATCH });
  const behind = await openTestBus(server);
  let connected = true;
  bus.onStatus(({ kind }) => {
    if (kind === "connected" || kind === "disconnected") connected = kind === "connected";
  });
  return {
    bus,
    connectDevice: (deviceId) => openTestBus(server, { bounds: STEADY_WATCH, deviceId }),
    async deleteBucket(name) {
      await behind.deleteBucket(name);
    },
    async beginOutage() {
      await server.kill9();
      await waitUntil("the loss", () => !connected);
    },
    async endOutage() {
      await server.restart();
      await waitUntil("the reconnection", () => connected);
    },
    async close() {
      await bus.close();
      await behind.close();
      await server.stop();
    },
  };
}
