/**
 * The world of the conformance suites on a real `nats-server`.
 *
 * @module
 */
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { connectAdminBus } from "../../lib/bus/admin/admin_bus.ts";
import { embeddedSubject, type StoreSubject } from "../../testing/conformance/store_subject.ts";
import { startShippedServer } from "../../testing/servers/nats/nats_server.ts";
import { openTestBus, STEADY_WATCH } from "../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import type { BusSubject } from "../../testing/conformance/bus_subject.ts";

/** Starts a server, by default the one that a release ships, and connects to it. */
export async function openNatsBusSubject(start = startShippedServer): Promise<BusSubject> {
  const server = await start();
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

/** Starts a server in the same way, and opens the embedded store on it. */
export async function openNatsStoreSubject(start = startShippedServer): Promise<StoreSubject> {
  const server = await start();
  const bus = await connectAdminBus({ servers: [server.url], name: "resource-store-test", auth: { kind: "none" } });
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  return await embeddedSubject(bus, async () => {
    await bus.close();
    await server.stop();
  });
}
