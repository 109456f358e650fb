/**
 * An {@link InProcessFleet} with a broker of its own: in memory, or a real `nats-server`.
 *
 * @module
 */
import { connectAdminBus } from "../../lib/bus/admin/admin_bus.ts";
import type { BusBounds } from "../../lib/bus/nats_settings.ts";
import { MemoryBroker } from "../fakes/memory_bus.ts";
import { type NatsServer, startNatsServer } from "../servers/nats/nats_server.ts";
import { type BrokerAccess, InProcessFleet } from "./in_process_fleet.ts";

/** Short pauses, so that an outage in a test is over soon after it ends. A busy server has time to answer. */
const BOUNDS = { reconnectMinMs: 20, reconnectMaxMs: 100, requestTimeoutMs: 10_000 };

/** Connects to a server without a login. The fleet stops the server when it ends. */
export function natsBroker(server: NatsServer, bounds: Partial<BusBounds> = {}): BrokerAccess {
  return {
    connect: () => connectAdminBus({ servers: [server.url], name: "operator-test", auth: { kind: "none" }, bounds }),
    close: () => server.stop(),
  };
}

/** Registers a test with a server and a fleet of its own. */
export function testOnNats(name: string, body: (fleet: InProcessFleet, server: NatsServer) => Promise<void>): void {
  Deno.test(`operator on NATS: ${name}`, async () => {
    const server = await startNatsServer();
    await using fleet = await InProcessFleet.open(natsBroker(server, BOUNDS));
    await body(fleet, server);
  });
}

/** Runs a test with a fleet of its own, on a broker in memory. */
export async function withFleetInMemory(
  body: (fleet: InProcessFleet, broker: MemoryBroker) => Promise<void>,
): Promise<void> {
  const broker = new MemoryBroker();
  await using fleet = await InProcessFleet.open({ connect: () => Promise.resolve(broker.connect()) });
  await body(fleet, broker);
}
