/**
 * One release to scripted devices: the work that `hawkbit.ts` gives hawkBit.
 *
 * @module
 */
import { cpuS, memoryOf, messagesFrom, nowS, sum } from "./meters.ts";
import {
  type Broker,
  type FleetRun,
  type Operator,
  type OperatorChoice,
  registerDevice,
  releaseToAll,
  startBroker,
  startOperator,
  untilOnline,
} from "./processes.ts";
import type { Readings } from "./report.ts";
import { type DeviceDetails, NO_DETAILS, ScriptedDevices } from "./scripted_devices.ts";
import { deviceIds } from "./simulated_device.ts";
import { forEachInTurn, IN_FLIGHT } from "./turns.ts";

const TIME = "until all are counted, s";
export const SERVER_SIDE_CPU = "server-side CPU, s";

/** A server, an operator, and scripted devices that are online. */
export interface ScriptedFleet {
  readonly broker: Broker;
  readonly operator: Operator;
  readonly devices: ScriptedDevices;
  /** Aborts when the fleet is disposed of, or a heartbeat fails. */
  readonly signal: AbortSignal;
}

export async function startScriptedFleet(
  stack: AsyncDisposableStack,
  { details = NO_DETAILS, directory, size }: Pick<FleetRun, "directory" | "size"> & {
    readonly details?: DeviceDetails;
  },
  choice?: OperatorChoice,
  serverProgram?: string,
): Promise<ScriptedFleet> {
  const broker = await startBroker(stack, directory, 0, "", serverProgram);
  const operator = await startOperator(stack, broker, size, choice);
  const devices = new ScriptedDevices(operator.bus, size, details);
  const ending = new AbortController();
  const alive = devices.keepAlive(ending.signal).catch((error) => ending.abort(error));
  stack.defer(() => (ending.abort(), alive));
  await forEachInTurn(deviceIds(size), async (deviceId) => {
    await registerDevice(operator, deviceId, details.labels(deviceId));
    await devices.boot(deviceId);
  });
  await untilOnline(operator, size, IN_FLIGHT);
  return { broker, operator, devices, signal: ending.signal };
}

/** Times a change, and adds up what the named processes use. */
export async function measureChange(
  pids: Readonly<Record<string, number>>,
  change: () => Promise<unknown>,
): Promise<Readings> {
  const processes = Object.entries(pids).map(([name, pid]) => ({ name, pid, beforeS: cpuS(pid) }));
  const startedS = nowS();
  await change();
  const used = processes.map(({ beforeS, name, pid }) => ({ name, usedS: cpuS(pid) - beforeS, ...memoryOf(pid) }));
  return Object.fromEntries([
    [TIME, nowS() - startedS],
    [SERVER_SIDE_CPU, sum(used.map(({ usedS }) => usedS))],
    ...used.flatMap(({ name, privateMib, residentMib, usedS }) => [
      [`${name} CPU, s`, usedS],
      [`${name} RSS, MiB`, residentMib],
      [`${name} private memory, MiB`, privateMib],
    ]),
  ]);
}

/** Also counts the operator's requests and the devices' heartbeats. */
export async function measureOnFleet(
  { broker: { server }, devices, operator, signal }: ScriptedFleet,
  change: () => Promise<unknown>,
): Promise<Readings> {
  const [requests, heartbeats] = [await messagesFrom(server, "fleet-operator"), devices.heartbeats];
  const readings = await measureChange({ server: server.pid, operator: operator.pid }, change);
  signal.throwIfAborted();
  return {
    ...readings,
    "operator requests per device": (await messagesFrom(server, "fleet-operator") - requests) / devices.size,
    "heartbeats per device": (devices.heartbeats - heartbeats) / devices.size,
  };
}

async function measureRelease(run: FleetRun, choice?: OperatorChoice): Promise<Readings> {
  await using stack = new AsyncDisposableStack();
  const fleet = await startScriptedFleet(stack, run, choice);
  const { devices, operator, signal } = fleet;
  return await measureOnFleet(fleet, () => Promise.all([devices.upgrade(signal), releaseToAll(operator, run.size)]));
}

export function prefixed(prefix: string, readings: Readings): Readings {
  return Object.fromEntries(Object.entries(readings).map(([name, value]) => [`${prefix}: ${name}`, value]));
}

/** With a baseline, its operator then does the same work, on a server of its own. */
export async function measureScripted(run: FleetRun): Promise<Readings> {
  const today = await measureRelease(run);
  if (run.baseline === undefined) return today;
  const { name, programs } = run.baseline;
  run.report(`repeating it with the operator of ${name}`);
  const baseline = await measureRelease(run, { program: programs["fleet-operator"].path });
  const ratio = (figure: string) => (today[figure] ?? NaN) / (baseline[figure] ?? NaN);
  return {
    ...today,
    ...prefixed(name, baseline),
    [`time against ${name}`]: ratio(TIME),
    [`server-side CPU against ${name}`]: ratio(SERVER_SIDE_CPU),
  };
}
