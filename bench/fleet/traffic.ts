/**
 * Measures what a device at rest sends and receives, by default and on a metered link. The total is the kernel's count
 * for the connections of real agents that have had a release and a deployment.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { heartbeat } from "../../contracts/devices/device.ts";
import { DEVICE_DOCUMENT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { systemClock } from "../../lib/deadline.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import type { LineServer } from "../measure/line_server.ts";
import { MIB, nowS, sum, wireBytes } from "./meters.ts";
import {
  type FleetRun,
  makeDeviceRoot,
  type Operator,
  registerDevices,
  releaseToAll,
  startBroker,
  startHost,
  startOperator,
  until,
} from "./processes.ts";
import type { Readings } from "./report.ts";
import { deviceIds } from "./simulated_device.ts";

const TRAFFIC_HOST = new URL("./traffic_host.ts", import.meta.url);

/** Enough to even out the jitter of rereads. */
const DEVICES = 3;
const IMAGE = "registry.example/app:1";
const FIRST_HEARTBEATS = 10;
const HOUR_S = 3_600;
const MONTH_S = 30 * 24 * HOUR_S;
const SERVER_PING_INTERVAL_MS = 120_000;

/**
 * At these speeds, heartbeats and the server's pings are still 300 ms apart. That is above Linux's delayed
 * acknowledgement and its shortest retransmission timeout, so the packets are the same as in real time.
 */
const LINKS = {
  default: { speed: 100, aimMib: 65, isMetered: false },
  metered: { speed: 400, aimMib: 10, isMetered: true },
};
type Link = (typeof LINKS)[keyof typeof LINKS];

interface TrafficRun extends Pick<FleetRun, "directory" | "report"> {
  /** How long to watch, in real seconds. */
  readonly watchS: number;
  readonly isRealTime: boolean;
}

export async function measureTraffic(run: TrafficRun): Promise<Record<string, Readings>> {
  const measured = await Promise.allSettled(
    Object.entries(LINKS).map(async ([name, link]) => {
      const report = (progress: string) => run.report(`${name}: ${progress}`);
      return [name, await measureLink({ ...run, report }, run.isRealTime ? { ...link, speed: 1 } : link)] as const;
    }),
  );
  return Object.fromEntries(measured.map((result) => {
    if (result.status === "rejected") throw result.reason;
    return result.value;
  }));
}

async function measureLink({ directory, report, watchS }: TrafficRun, link: Link): Promise<Readings> {
  const { aimMib, isMetered, speed } = link;
  await using stack = new AsyncDisposableStack();
  // The server allows as much time for an answer as it does at its usual interval.
  const pings = `ping_interval: "${SERVER_PING_INTERVAL_MS / speed}ms"\nping_max: ${2 * speed}\n`;
  const broker = await startBroker(stack, directory, DEVICES, pings);
  const { caFile, server, url } = broker;
  const operator = await startOperator(stack, broker, DEVICES);
  await registerDevices(operator, DEVICES);
  const root = await makeDeviceRoot(server);
  const host = stack.use(startHost(TRAFFIC_HOST, caFile, [url, caFile, root, `${DEVICES}`, `${speed}`, IMAGE]));
  await host.readLine();
  await releaseToAll(operator, DEVICES, [host]);
  await deploy(operator, "first");
  if (isMetered) await meterAll(operator);
  await untilSettled(operator, isMetered);
  // On a fast clock, the deadlines of the upgrade's drain pass too soon.
  await ask(host, "warnings");
  report(`watching for ${watchS} s`);

  const read = async () => ({
    atS: nowS(),
    wireBytes: await wireBytes([host.pid], server.port),
    parts: await ask<Readings>(host, "parts"),
  });
  const before = await read();
  await systemClock.sleep(watchS * 1_000);
  const after = await read();
  const [warning] = await ask<string[]>(host, "warnings");
  if (warning !== undefined) throw new Error(`Cannot measure the traffic at rest: an agent warned: ${warning}`);
  const watchedS = (after.atS - before.atS) * speed;
  const monthlyMib = (bytes: number) => bytes / DEVICES / watchedS * MONTH_S / MIB;
  const totalMib = monthlyMib(after.wireBytes - before.wireBytes);
  const parts = Object.entries(after.parts)
    .map(([part, bytes]) => [`  ${part}`, monthlyMib(bytes - (before.parts[part] ?? 0))] as const);
  await ask(host, "real-time");
  return {
    "speed of the clock": speed,
    "hours watched": watchedS / HOUR_S,
    "aim: MiB a month": aimMib,
    "MiB a month": totalMib,
    ...Object.fromEntries(parts),
    "  TCP's acknowledgements": totalMib - sum(parts.map(([, mib]) => mib)),
    "until a change arrives, s": await measureArrivalS(operator),
  };
}

async function ask<T>(host: LineServer, question: string): Promise<T> {
  await host.writeLine(question);
  return JSON.parse(await host.readLine());
}

async function createDeployment({ store }: Operator, name: string): Promise<void> {
  const containers = [{ name, image: IMAGE }];
  const { spec } = deployment({ name, podmanV0: { containers }, soakSeconds: 0 });
  await store.create("FleetDeployment", { name, labels: {}, spec });
}

async function deploy(operator: Operator, name: string): Promise<void> {
  await createDeployment(operator, name);
  await until("the deployment", async () => {
    return (await operator.store.get("FleetDeployment", name))?.status?.ready === DEVICES;
  });
}

async function meterAll({ store }: Operator): Promise<void> {
  for (const id of deviceIds(DEVICES)) {
    await until(`the spec of ${id}`, async () => {
      const version = (await store.get("Device", id))?.metadata.resourceVersion ?? "";
      return (await store.changeSpec("Device", id, { metered: true }, version)).ok;
    });
  }
}

/** An agent's first heartbeats cost more, and a metered one has yet to announce its interval. */
async function untilSettled({ bus }: Operator, isMetered: boolean): Promise<void> {
  const heartbeats = await bus.bucket(BUCKETS.deviceHeartbeat);
  for (const id of deviceIds(DEVICES)) {
    await until(`${id} to settle`, async () => {
      const entry = await heartbeats.get(id);
      const beat = entry && decodeBytes(heartbeat, entry.value, DEVICE_DOCUMENT_MAX_BYTES);
      return beat !== null && (isMetered ? beat.intervalMs !== undefined : beat.sequence > FIRST_HEARTBEATS);
    });
  }
}

/** From creating a deployment until the server has the first report on it. */
async function measureArrivalS(operator: Operator): Promise<number> {
  const statuses = await operator.bus.bucket(BUCKETS.deploymentStatus);
  const known = await snapshotMap(statuses, ">");
  const startedMs = Date.now();
  await createDeployment(operator, "second");
  const { receivedAtMs } = await until("a report", async () => {
    return [...await snapshotMap(statuses, ">")].find(([key]) => !known.has(key))?.[1];
  });
  return (receivedAtMs - startedMs) / 1_000;
}
