/**
 * Three real servers that run the configuration of `fleetctl nats init`.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import { succeeds } from "./run_command.ts";
import { freePort } from "../free_port.ts";
import { eventuallyByCommand, startClusterServer } from "../servers/nats/nats_cluster.ts";
import type { NatsServer } from "../servers/nats/nats_server.ts";
import { openTestBus } from "../servers/nats/test_bus.ts";

/** Writes the control plane's files and data to `dir`, and returns once the servers pass `fleetctl nats check`. */
export async function startGeneratedCluster(dir: string, fleetSize = 1_000) {
  await using stack = new AsyncDisposableStack();
  // All three need the same ports, so each gets a loopback address that no other test uses.
  const network = `127.${randomInt(1, 255)}.${randomInt(255)}`;
  const hosts = [1, 2, 3].map((node) => `--host ${network}.${node} --listen ${network}.${node}`).join(" ");
  const port = freePort();
  const ports = `--port ${port} --route-port ${freePort(port)}`;
  await succeeds(`nats init --dir ${dir} --data-dir ${dir}/data --fleet-size ${fleetSize} ${hosts} ${ports}`);
  const servers: NatsServer[] = [];
  for (const node of [1, 2, 3]) {
    const options = { directory: `${dir}/nats-${node}`, jetStream: false, config: "include nats.conf" };
    servers.push(stack.adopt(await startClusterServer(options), (server) => server.stop()));
  }
  await eventuallyByCommand("the routes", () => succeeds(`nats check --dir ${dir}`));
  const admin = await openTestBus({ url: `tls://${network}.1:${port}` }, {
    tls: { caFile: `${dir}/ca.pem` },
    auth: { kind: "password", user: "admin@admins", password: { file: `${dir}/admins/admin/password` } },
  });
  stack.defer(() => admin.close());
  const owned = stack.move();
  return { dir, servers, admin, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
