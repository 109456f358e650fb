/**
 * A real server that runs the configuration of `fleetctl nats init`, on a free loopback port.
 *
 * @module
 */
import { ACCOUNTS, USERS } from "../../../fleetctl/nats/accounts.ts";
import { ensurePassword, writeControlFiles } from "../../../fleetctl/nats/folder/control_files.ts";
import { Folder } from "../../../fleetctl/nats/folder/folder.ts";
import { type Plan, PLAN_DEFAULTS } from "../../../fleetctl/nats/plan.ts";
import { findConnections, kick } from "../../../lib/bus/admin/server_connections.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import { startShippedServer, websocketPortOf } from "./nats_server.ts";
import { openTestBus, type TestBus } from "./test_bus.ts";

/** With `joinTokens` or an issuer, the server asks a callout; start it with `callout/callout.json`. */
export interface ControlPlaneOptions extends Partial<Plan> {
  /** Devices that log in by password. */
  readonly deviceIds?: readonly string[];
  /** Starts another version of the server than the one that a release ships. */
  readonly start?: typeof startShippedServer;
  /** Where the temporary folder goes. */
  readonly parent?: string;
}

export type ControlPlane = Awaited<ReturnType<typeof startControlPlane>>;

export async function startControlPlane(
  { deviceIds = [], parent, start = startShippedServer, ...choices }: ControlPlaneOptions = {},
) {
  await using stack = new AsyncDisposableStack();
  const dir = await Deno.makeTempDir({ prefix: "control-plane-", ...(parent && { dir: parent }) });
  stack.defer(() => Deno.remove(dir, { recursive: true }));
  const host = ["127.0.0.1"];
  const plan = { ...PLAN_DEFAULTS, host, listen: host, dataDir: `${dir}/data`, targetDir: dir, ...choices };
  const init = async (ports: Partial<Plan>) => {
    const folder = new Folder(dir);
    for (const id of deviceIds) ensurePassword(folder, `devices/${id}`);
    await writeControlFiles(folder, { ...plan, ...ports }, Date.now());
    await folder.save();
  };
  // The server picks a port, also for a `websocketPort` of -1, which the second run writes into every file.
  await init({ port: -1 });
  const server = await start({ directory: dir, jetStream: false, config: "include nats-1/nats.conf" });
  stack.defer(() => server.stop());
  const websocket = plan.websocketPort === undefined ? {} : { websocketPort: await websocketPortOf(server) };
  await init({ port: server.port, ...websocket });
  const [url, caFile] = [`tls://127.0.0.1:${server.port}`, `${dir}/ca.pem`];
  const owned = stack.move();

  /** The connection is closed with the control plane. */
  async function open(options: Partial<BusOptions>): Promise<TestBus> {
    return owned.adopt(await openTestBus({ url }, { tls: { caFile }, ...options }), (bus) => bus.close());
  }
  const auth = (
    user: string,
    owner: string,
  ) => ({ kind: "password", user, password: { file: `${dir}/${owner}/password` } } as const);
  return {
    dir,
    server,
    url,
    caFile,
    open,
    connect: (role: keyof typeof USERS | "admin", bounds: BusOptions["bounds"] = {}) =>
      open({ bounds, auth: role === "admin" ? auth("admin@admins", "admins/admin") : auth(USERS[role], role) }),
    connectDevice: (deviceId: string, bounds: BusOptions["bounds"] = {}) =>
      open({ deviceId, bounds, auth: auth(deviceId, `devices/${deviceId}`) }),
    /** Makes the server close a device's connections, so that the device must log in again. */
    async disconnectDevice(deviceId: string): Promise<void> {
      const { core } = await open({ auth: auth(USERS.system, "system") });
      const { found } = await findConnections(core, ACCOUNTS.devices, deviceId);
      if (found.length === 0) throw new Error(`Cannot disconnect ${deviceId}: it is not connected`);
      for (const connection of found) await kick(core, connection);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
