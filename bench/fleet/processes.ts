/**
 * The processes of a fleet benchmark: nats-server with TLS and a user per device, the built operator, and the device hosts.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { defined } from "../../contracts/core/defined.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { openStore } from "../../fleet/access/open_store.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { connectBus } from "../../lib/bus/client/connect.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { deployment, release } from "../../testing/samples/operator_samples.ts";
import type { NatsServer } from "../../testing/servers/nats/nats_server.ts";
import { fleetAccountsConfig } from "../../testing/servers/nats/server_config.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { type LineServer, startLineServer } from "../measure/line_server.ts";
import { memoryOf, MONITORING_CONFIG } from "./meters.ts";
import { deviceIds, PASSWORD } from "./simulated_device.ts";
import { forEachInTurn } from "./turns.ts";
import type { EarlierRelease } from "../../testing/builds/earlier_release.ts";
import { FleetOperator, type OperatorSetup } from "../../testing/operator/fleet_operator.ts";
import { startTlsNatsServer } from "../../testing/servers/nats/tls_server.ts";

const DEVICE_HOST = new URL("./device_host.ts", import.meta.url);

/** Keeps each host within V8's default heap and its garbage collection pauses short. */
export const DEVICES_PER_HOST = 2_500;
const PHASE_TIMEOUT_MS = 1_200_000;
const POLL_MS = 200;
const YEAR_MS = 365 * 86_400_000;
/**
 * Saves CPU for the server. Collecting the garbage of thousands of agents in one heap costs far more than it does on as
 * many devices, and its pauses make their requests time out.
 */
const HOST_V8_FLAGS = "--v8-flags=--single-threaded-gc,--min-semi-space-size=256,--max-semi-space-size=256," +
  "--initial-old-space-size=2048,--max-old-space-size=4096,--no-memory-reducer,--stack-trace-limit=0,--expose-gc";
/** Lets `malloc` use huge pages. A host touches hundreds of times as much memory as one agent does. */
const HOST_MALLOC_SETTING = "GLIBC_TUNABLES=glibc.malloc.hugetlb=1";
const RELEASE = release({ name: "next" });

export function until<T>(what: string, condition: () => Promise<T>): Promise<Exclude<T, false | null | undefined>> {
  return waitUntil(what, condition, PHASE_TIMEOUT_MS, POLL_MS);
}

export interface FleetRun {
  readonly size: number;
  /** How long to watch the fleet at rest, and again once it is back after the restart. */
  readonly restS: number;
  readonly heartbeatS: number;
  readonly directory: string;
  readonly baseline: EarlierRelease | undefined;
  readonly report: (progress: string) => void;
}

export interface Broker {
  readonly server: NatsServer;
  readonly url: string;
  readonly caFile: string;
}

/**
 * @param users Number of devices that may log in
 * @param program Default the usual `nats-server`
 */
export async function startBroker(
  stack: AsyncDisposableStack,
  parent: string,
  users: number,
  config = "",
  program?: string,
): Promise<Broker> {
  const accounts = fleetAccountsConfig({
    programs: [{ user: "operator", password: PASSWORD }],
    devices: deviceIds(users).map((deviceId) => ({ deviceId, password: PASSWORD })),
  });
  const { server, caFile } = stack.use(
    await startTlsNatsServer({
      parent,
      jetStream: true,
      // A certificate that expires soon would be an urgent finding of every `status`.
      notAfter: new Date(Date.now() + YEAR_MS),
      config: MONITORING_CONFIG + config + accounts,
      ...defined({ program }),
    }),
  );
  // An orderly end takes long with this many connections.
  stack.defer(() => server.kill9());
  return { server, url: `tls://127.0.0.1:${server.port}`, caFile };
}

/** A running operator, and a connection with its rights. */
export interface Operator {
  readonly pid: number;
  readonly bus: Bus;
  readonly store: ResourceStore;
}

export type OperatorChoice = Pick<OperatorSetup, "program" | "metrics" | "bounds">;

/** What the operator and `fleetctl` are configured with. */
export function loginOf({ caFile, server: { directory }, url }: Broker) {
  return { directory, servers: [url], user: "operator", password: PASSWORD, caFile };
}

/** Resolves when the buckets exist. */
export async function startOperator(
  stack: AsyncDisposableStack,
  broker: Broker,
  fleetSize: number,
  choice?: OperatorChoice,
): Promise<Operator> {
  const { caFile, url } = broker;
  const login = loginOf(broker);
  const operator = await FleetOperator.create({ ...login, bounds: {}, ...choice, fleetSize });
  const child = stack.adopt(operator.start(), () => operator.kill9());
  const auth = { kind: "password", user: login.user, password: { value: PASSWORD } } as const;
  const bus = await connectBus({ servers: [url], name: "bench", auth, tls: { caFile } });
  stack.defer(() => bus.close());
  const store = await until("the buckets", async () => {
    await child.requireRunning();
    return await openStore({ bus }).catch(() => null);
  });
  return { pid: child.pid, bus, store };
}

export async function registerDevice({ store }: Operator, name: string, labels = {}): Promise<void> {
  await store.create("Device", { name, labels, spec: { groups: RELEASE.spec.allowedGroups } });
}

export async function registerDevices(operator: Operator, size: number): Promise<void> {
  await forEachInTurn(deviceIds(size), (name) => registerDevice(operator, name));
}

/** With `count`, only the last devices are read. That will do if they came last, because the operator works in order. */
export async function untilOnline({ store }: Operator, size: number, count = size): Promise<void> {
  await forEachInTurn(
    deviceIds(size).slice(-count),
    (name) =>
      until(
        `${name} to be online`,
        async () => (await store.get("Device", name).catch(() => null))?.status?.liveness === "Online",
      ),
  );
}

/** Creates a release and resolves when its status counts every device as current. */
export async function releaseToAll(
  { store }: Operator,
  size: number,
  hosts: readonly LineServer[] = [],
): Promise<void> {
  const { metadata: { name }, spec } = RELEASE;
  // The waves are measured, but a soak would only add its own length.
  await store.create("AgentRelease", { name, labels: {}, spec: { ...spec, soakSeconds: 0 } });
  await until("the release to be counted", async () => {
    // Throws if a host has ended.
    for (const { pid } of hosts) memoryOf(pid);
    // An overloaded server may not answer in time.
    const status = (await store.get("AgentRelease", name).catch(() => null))?.status;
    const problem = status?.lastError ?? status?.rollout?.hold?.message;
    if (problem !== undefined) throw new Error(`Cannot upgrade every device: ${problem}`);
    return status?.current === size;
  });
}

/** Creates a deployment and resolves when its status counts every device as ready. */
export async function deployToAll(operator: Operator, size: number): Promise<void> {
  const { metadata: { name }, spec } = deployment({ name: "app", soakSeconds: 0 });
  await operator.store.create("FleetDeployment", { name, labels: {}, spec });
  await untilDeployed(operator, name, size);
}

/** Resolves when a deployment's status counts every device as ready with its current spec. */
export async function untilDeployed({ store }: Operator, name: string, size: number): Promise<void> {
  await until("the deployment to be counted", async () => {
    const { metadata, status } = await store.get("FleetDeployment", name).catch(() => null) ?? {};
    const problem = status?.lastError ?? status?.rollout?.hold?.message;
    if (problem !== undefined) throw new Error(`Cannot deploy to every device: ${problem}`);
    return status?.ready === size && status.observedGeneration === metadata?.generation;
  });
}

/** Runs a program that opens many connections. */
export function startHost(program: URL, caFile: string, args: readonly string[]): LineServer {
  // Each connection parses the whole trust store, so it holds one certificate.
  const trust = ["DENO_TLS_CA_STORE=system", `SSL_CERT_FILE=${caFile}`, "SSL_CERT_DIR="];
  const command = [Deno.execPath(), "run", "--allow-all", HOST_V8_FLAGS, fileURLToPath(program), ...args];
  return startLineServer("env", [...trust, HOST_MALLOC_SETTING, ...command]);
}

/** The folders whose free space heartbeats report. All devices share them. */
export async function makeDeviceRoot({ directory }: NatsServer): Promise<string> {
  const root = `${directory}/root`;
  for (const path of [managedPaths(root).binariesDirectory, `${root}/var`, `${root}/boot/firmware`]) {
    await Deno.mkdir(path, { recursive: true });
  }
  return root;
}

/** Resolves when every device is up. */
export async function startHosts(
  stack: AsyncDisposableStack,
  { caFile, server, url }: Broker,
  kind: "agents" | "bare",
  { heartbeatS, size }: FleetRun,
): Promise<LineServer[]> {
  const root = await makeDeviceRoot(server);
  const hosts: LineServer[] = [];
  for (let first = 0; first < size; first += DEVICES_PER_HOST) {
    const count = Math.min(DEVICES_PER_HOST, size - first);
    hosts.push(
      stack.use(startHost(DEVICE_HOST, caFile, [kind, url, root, `${first}`, `${count}`, `${heartbeatS}`])),
    );
  }
  await Promise.all(hosts.map((host) => host.readLine()));
  return hosts;
}

/** Each host's answer to a question of `device_host.ts`. @throws {Error} if a host has ended */
export function askHosts(
  hosts: readonly LineServer[],
  question: "behind" | "requests" | "collect" | "stall",
): Promise<number[]> {
  return Promise.all(hosts.map((host) => host.writeLine(question).then(() => host.readLine()).then(Number)));
}

/** @throws {Error} if a host has ended */
export async function areWatchesCurrent(hosts: readonly LineServer[]): Promise<boolean> {
  return (await askHosts(hosts, "behind")).every((count) => count === 0);
}

/** How often the agents have logged each warning since the last call. */
export async function takeWarnings(hosts: readonly LineServer[]): Promise<Map<string, number>> {
  const warnings = new Map<string, number>();
  for (const host of hosts) {
    await host.writeLine("warnings");
    const counted: [string, number][] = JSON.parse(await host.readLine());
    for (const [message, count] of counted) warnings.set(message, (warnings.get(message) ?? 0) + count);
  }
  return warnings;
}
