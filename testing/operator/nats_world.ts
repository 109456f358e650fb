/**
 * An {@link InProcessFleet} on a real `nats-server`.
 *
 * @module
 */
import { connectAdminBus } from "../../lib/bus/admin_bus.ts";
import { type NatsServer, startNatsServer } from "../servers/nats/nats_server.ts";
import { InProcessFleet } from "./in_process_fleet.ts";

/** Short pauses, so that an outage in a test is over soon after it ends. */
const BOUNDS = { reconnectMinMs: 20, reconnectMaxMs: 100, requestTimeoutMs: 2_000 };

/**
 * Registers a test with a server and a world of its own.
 *
 * @param name What it shows
 * @param body The test
 */
export function testOnNats(name: string, body: (world: InProcessFleet, server: NatsServer) => Promise<void>): void {
  Deno.test(`operator on NATS: ${name}`, async () => {
    const server = await startNatsServer();
    const connect = () =>
      connectAdminBus({ servers: [server.url], name: "operator-test", auth: { kind: "none" }, bounds: BOUNDS });
    const world = await InProcessFleet.open({ connect, close: () => server.stop() });
    try {
      await body(world, server);
    } finally {
      await world.close();
    }
  });
}
