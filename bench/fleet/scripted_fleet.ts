/**
 * One release to devices that only report: the work that `hawkbit.ts` gives hawkBit. They share a connection and cost this
 * machine little, so the server and the operator set the pace.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/agent_upgrade.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { DEVICE_SCHEMA } from "../../contracts/device.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { statusOf } from "../../testing/samples/agent_samples.ts";
import { cpuS, memoryOf, nowS, sum } from "./meters.ts";
import { type FleetRun, registerDevices, releaseToAll, startBroker, startOperator, untilOnline } from "./processes.ts";
import type { Readings } from "./report.ts";
import { deviceFacts, deviceIds, FIRST_VERSION } from "./simulated_device.ts";
import { forEachInTurn, IN_FLIGHT, turns } from "./turns.ts";

/** Times a release, and adds up what the processes of the server side use. */
export async function measureServerSide(pids: readonly number[], release: () => Promise<unknown>): Promise<Readings> {
  const [startedS, cpuBeforeS] = [nowS(), sum(pids.map(cpuS))];
  await release();
  return {
    "until all are counted, s": nowS() - startedS,
    "server-side CPU, s": sum(pids.map(cpuS)) - cpuBeforeS,
    "server-side RSS, MiB": sum(pids.map((pid) => memoryOf(pid).residentMib)),
  };
}

function infoOf(deviceId: string, agentVersion: string): Uint8Array {
  const { version: _, ...facts } = deviceFacts(agentVersion);
  const at = new Date().toISOString();
  const updater = { version: FIRST_VERSION, capabilities: ["https"] };
  const state = { updater, step: "ready", startedAt: at, updatedAt: at };
  return bytesOf({ schema: DEVICE_SCHEMA, deviceId, agentVersion, ...facts, ...state });
}

function heartbeatOf(deviceId: string): Uint8Array {
  const { bootId, version } = deviceFacts(FIRST_VERSION);
  const state = { sequence: 1, at: new Date().toISOString(), uptimeMs: 0, vitals: { freeBytes: {} } };
  return bytesOf({ schema: DEVICE_SCHEMA, deviceId, agentVersion: version, bootId, ...state });
}

export async function measureScripted({ directory, size }: FleetRun): Promise<Readings> {
  await using stack = new AsyncDisposableStack();
  const broker = await startBroker(stack, directory, 0);
  const operator = await startOperator(stack, broker, size);
  const infos = await operator.bus.bucket(BUCKETS.deviceInfo);
  const heartbeats = await operator.bus.bucket(BUCKETS.deviceHeartbeat);
  const intents = await operator.bus.bucket(BUCKETS.upgradeIntent);
  const statuses = await operator.bus.bucket(BUCKETS.upgradeStatus);
  await registerDevices(operator, size);
  await forEachInTurn(deviceIds(size), async (deviceId) => {
    await infos.put(deviceId, infoOf(deviceId, FIRST_VERSION));
    await heartbeats.put(deviceId, heartbeatOf(deviceId));
  });
  await untilOnline(operator, size);

  async function upgrade(attempt: AgentUpgradeAttempt): Promise<void> {
    const { artifact, deviceId, releaseIdentity, targetVersion } = attempt;
    const at = new Date().toISOString();
    const first = statusOf(attempt, "preparing", { startedAt: at, updatedAt: at, artifactSha256: artifact.sha256 });
    const transitions = [];
    for (const phase of ["preparing", "starting", "complete"]) {
      if (phase === "complete") await infos.put(deviceId, infoOf(deviceId, targetVersion));
      transitions.push({ phase, at });
      await statuses.put(deviceId, bytesOf({ ...first, releaseIdentity, phase, transitions }));
    }
  }

  async function upgradeAll(signal: AbortSignal): Promise<void> {
    const inTurn = turns(IN_FLIGHT);
    const upgrades = new Map<string, Promise<void>>();
    for await (const event of intents.watch("*", signal)) {
      if (event.kind !== "entry" || upgrades.has(event.entry.key)) continue;
      const upgrading = inTurn(() => upgrade(JSON.parse(new TextDecoder().decode(event.entry.value))));
      // A failure is thrown below.
      upgrading.catch(() => {});
      if (upgrades.set(event.entry.key, upgrading).size === size) break;
    }
    await Promise.all(upgrades.values());
  }

  const { signal } = stack.adopt(new AbortController(), (watching) => watching.abort());
  const release = () => Promise.all([upgradeAll(signal), releaseToAll(operator, size)]);
  return await measureServerSide([broker.server.pid, operator.pid], release);
}
