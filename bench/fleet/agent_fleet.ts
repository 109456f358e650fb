/**
 * Measures a fleet of real agents: at rest, after a server restart, and during a release to all.
 *
 * In the restart, the server gets SIGTERM and starts again at once. Times count from when it listens. A device is back
 * when its heartbeat is stored and its watches are current. In the release, each agent runs the self-test on a second
 * connection, shuts down, and starts again as the new version.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { systemClock } from "../../lib/deadline.ts";
import type { NatsServer } from "../../testing/servers/nats/nats_server.ts";
import type { LineServer } from "../measure/line_server.ts";
import { forgetPeak } from "../measure/process_memory.ts";
import { cpuS, deviceMessages, liveMib, memoryOf, nowS, serverCounts, sum } from "./meters.ts";
import {
  areWatchesCurrent,
  askHosts,
  type FleetRun,
  type Operator,
  registerDevices,
  releaseToAll,
  startBroker,
  startHosts,
  startOperator,
  takeWarnings,
  until,
  untilOnline,
} from "./processes.ts";
import { type Readings, renderNumber } from "./report.ts";

const HOUR_S = 3_600;

interface Fleet extends FleetRun {
  readonly server: NatsServer;
  readonly operator: Operator;
  readonly hosts: readonly LineServer[];
  readonly hostPids: readonly number[];
  /** The server's memory before the first device. */
  readonly empty: ServerMemory;
}

interface ServerMemory {
  readonly residentMib: number;
  readonly liveMib: number;
}

export async function measureAgents(run: FleetRun): Promise<Readings> {
  const bare = await bareGrowth(run);
  // The release comes last, so that it also proves that every agent has recovered from the restart.
  return await measurePhases(run, [measureRest, (fleet) => measureMemory(fleet, bare), measureRestart, measureRelease]);
}

/** The rest comes first here too, because agents learn the fleet's size from their heartbeats. */
export function measureAgentsRestart(run: FleetRun): Promise<Readings> {
  return measurePhases(run, [measureRest, measureRestart]);
}

async function measurePhases(
  run: FleetRun,
  phases: readonly ((fleet: Fleet) => Promise<Readings>)[],
): Promise<Readings> {
  const { directory, report, size } = run;
  await using stack = new AsyncDisposableStack();
  const broker = await startBroker(stack, directory, size);
  const { server } = broker;
  const operator = await startOperator(stack, broker, size);
  const empty = await serverMemory(server);
  report(`starting agents on nats-server ${(await serverCounts(server)).version}`);
  await registerDevices(operator, size);
  const startedS = nowS();
  const hosts = await startHosts(stack, broker, "agents", run);
  const fleet = { ...run, server, operator, empty, hosts, hostPids: hosts.map(({ pid }) => pid) };
  const readings: Readings = {};
  // Reported as they come, so that a fleet too large for a later phase still yields figures.
  const record = async (phase: Readings) => {
    Object.assign(readings, phase);
    for (const [name, value] of Object.entries(phase)) report(`${name}: ${renderNumber(value)}`);
    for (const [message, count] of await takeWarnings(hosts)) report(`agents warned ${count} times: ${message}`);
  };
  await record({ "start: until all are READY, s": nowS() - startedS });
  await until("all watches", () => areWatchesCurrent(hosts));
  await untilOnline(operator, size);
  for (const measure of phases) await record(await measure(fleet));
  return readings;
}

async function serverMemory(server: NatsServer): Promise<ServerMemory> {
  return { residentMib: memoryOf(server.pid).residentMib, liveMib: await liveMib(server) };
}

function growth(before: ServerMemory, after: ServerMemory): ServerMemory {
  return { residentMib: after.residentMib - before.residentMib, liveMib: after.liveMib - before.liveMib };
}

/** What the same users cost the same server if they only connect and subscribe. */
async function bareGrowth(run: FleetRun): Promise<ServerMemory> {
  const { directory, size } = run;
  await using stack = new AsyncDisposableStack();
  const broker = await startBroker(stack, directory, size);
  const empty = await serverMemory(broker.server);
  await startHosts(stack, broker, "bare", run);
  return growth(empty, await serverMemory(broker.server));
}

/** Starts a measurement. The returned function gives the counter's increase and its rate per second. */
async function meter(read: () => number | Promise<number>): Promise<() => Promise<{ total: number; perS: number }>> {
  const [first, startedS] = [await read(), nowS()];
  return async () => {
    const total = await read() - first;
    return { total, perS: total / (nowS() - startedS) };
  };
}

async function measureRest({ hostPids, hosts, operator, restS, server, size }: Fleet): Promise<Readings> {
  // Otherwise a host may collect the garbage of 2,500 starts during a later phase, which stalls all its agents at once.
  for (const host of hosts) await askHosts([host], "collect");
  // Nested, so that the cost of reading the outer meters is not counted as CPU at rest.
  const messages = await meter(() => deviceMessages(server));
  const heartbeats = await meter(async () => (await serverCounts(server)).heartbeats);
  const serverCpu = await meter(() => cpuS(server.pid));
  const operatorCpu = await meter(() => cpuS(operator.pid));
  const agentsCpu = await meter(() => sum(hostPids.map(cpuS)));
  await systemClock.sleep(restS * 1_000);
  return {
    "rest: agents' CPU per device and hour, ms": (await agentsCpu()).perS * 1_000 * HOUR_S / size,
    "rest: server CPU per device and hour, ms": (await serverCpu()).perS * 1_000 * HOUR_S / size,
    "rest: operator CPU per device and hour, ms": (await operatorCpu()).perS * 1_000 * HOUR_S / size,
    "rest: heartbeats per device and hour": (await heartbeats()).perS * HOUR_S / size,
    "rest: all requests per device and hour": (await messages()).perS * HOUR_S / size,
    "rest: consumers": (await serverCounts(server)).consumers,
  };
}

async function measureMemory(
  { empty, operator, server, size }: Fleet,
  bare: ServerMemory,
): Promise<Readings> {
  const full = await serverMemory(server);
  const agents = growth(empty, full);
  const kibEach = (mib: number) => mib * 1_024 / size;
  return {
    "memory: server live per device, KiB": kibEach(agents.liveMib),
    "memory: server live per bare connection, KiB": kibEach(bare.liveMib),
    "memory: live, device / bare": agents.liveMib / bare.liveMib,
    "memory: server RSS per device, KiB": kibEach(agents.residentMib),
    "memory: server RSS per bare connection, KiB": kibEach(bare.residentMib),
    "memory: RSS, device / bare": agents.residentMib / bare.residentMib,
    "memory: server RSS, MiB": full.residentMib,
    "memory: operator RSS, MiB": memoryOf(operator.pid).residentMib,
  };
}

async function measureRelease({ hostPids, hosts, operator, server, size }: Fleet): Promise<Readings> {
  for (const { pid } of [server, operator]) forgetPeak(pid);
  const serverCpu = await meter(() => cpuS(server.pid));
  const operatorCpu = await meter(() => cpuS(operator.pid));
  const agentsCpu = await meter(() => sum(hostPids.map(cpuS)));
  const startedS = nowS();
  await releaseToAll(operator, size, hosts);
  return {
    "release: until all are counted, s": nowS() - startedS,
    "release: server CPU, s": (await serverCpu()).total,
    "release: operator CPU, s": (await operatorCpu()).total,
    "release: agents' CPU, s": (await agentsCpu()).total,
    "release: server peak RSS, MiB": memoryOf(server.pid).peakMib,
    "release: operator peak RSS, MiB": memoryOf(operator.pid).peakMib,
    "release: stored per device, KiB": (await serverCounts(server)).storedBytes / 1_024 / size,
  };
}

/** The most cores that a process uses in any second while `work` runs. */
async function peakCores(pid: number, work: Promise<unknown>): Promise<number> {
  let isDone = false;
  work.finally(() => isDone = true).catch(() => {});
  let peak = 0;
  while (!isDone) {
    const cpu = await meter(() => cpuS(pid));
    await systemClock.sleep(1_000);
    peak = Math.max(peak, (await cpu()).perS);
  }
  await work;
  return peak;
}

/** Leaves out the heartbeats that succeeded, since routine ones go on meanwhile. */
async function requestsSinceRestart(hosts: readonly LineServer[]): Promise<number> {
  return sum(await askHosts(hosts, "requests"));
}

async function measureRestart({ hostPids, hosts, operator, restS, server, size }: Fleet): Promise<Readings> {
  const agentsCpu = await meter(() => sum(hostPids.map(cpuS)));
  const { connectionsOpen } = await serverCounts(server);
  const stoppedS = nowS();
  await server.restart();
  const listeningS = nowS();
  // The restart has emptied the heartbeat bucket, which is in memory.
  const beating = until("all heartbeats", async () => {
    const { heartbeatKeys } = await serverCounts(server);
    if (heartbeatKeys < size) return false;
    // Operators keep a few keys there too. Only theirs have two tokens.
    const others = await operator.bus.bucket(BUCKETS.deviceHeartbeat).then((bucket) => snapshotMap(bucket, "*.>"))
      .catch(() => null);
    return others !== null && heartbeatKeys - others.size === size && nowS();
  });
  const back = beating.then(() => until("all watches", () => areWatchesCurrent(hosts))).then(nowS);
  const peak = await peakCores(server.pid, back);
  const serverCpuS = cpuS(server.pid);
  const [agentsCpuS, requestsWhenBack] = [(await agentsCpu()).total, await requestsSinceRestart(hosts)];
  const laterPeak = await peakCores(server.pid, systemClock.sleep(restS * 1_000));
  const { connectionsAccepted, consumers } = await serverCounts(server);
  return {
    "restart: server down, s": listeningS - stoppedS,
    "restart: until all send heartbeats, s": await beating - listeningS,
    "restart: until all are back, s (aim: 60)": await back - listeningS,
    // With the one heartbeat that a reconnect needs.
    "restart: requests per reconnect (aim: 5)": requestsWhenBack / size + 1,
    "restart: requests per device afterwards": (await requestsSinceRestart(hosts) - requestsWhenBack) / size,
    "restart: agents' CPU, s": agentsCpuS,
    "restart: agents' longest stall, s": Math.max(...await askHosts(hosts, "stall")) / 1_000,
    "restart: server CPU, s": serverCpuS,
    "restart: server peak load, cores": peak,
    "restart: server peak load afterwards, cores": laterPeak,
    "restart: server peak RSS, MiB": memoryOf(server.pid).peakMib,
    "restart: connections per client": connectionsAccepted / connectionsOpen,
    "restart: consumers left": consumers,
  };
}
