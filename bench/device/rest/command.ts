/**
 * `./dev bench rest`: what the built agent and updater use on a device where nothing happens.
 *
 * The updater supervises the agent itself, and all times have their defaults. Under systemd the agent also feeds a
 * watchdog every 30 s, and the updater need not check the size of the agent's log.
 *
 * Memory grows between two trims, which are 30 minutes apart. `--seconds 1150` ends just before the second trim.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { WATCH_MS } from "../../../agent/workloads/plan/deployment_record.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import type { EarlierRelease } from "../../../testing/builds/earlier_release.ts";
import { Fleet } from "../../../testing/fleet/fleet.ts";
import type { DeviceSetup, FleetDevice } from "../../../testing/fleet/fleet_device.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { fleetAccountsConfig } from "../../../testing/servers/nats/server_config.ts";
import { openTestBus } from "../../../testing/servers/nats/test_bus.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { memoryOf } from "../../fleet/meters.ts";
import { type Readings, renderColumns, renderNumber } from "../../fleet/report.ts";
import { buildBaseline } from "../../measure/baseline.ts";
import { watchActivity } from "./activity.ts";

/** A device is not at rest while the agent watches its new deployment closely. That also outlasts the first trim. */
const SETTLE_MS = WATCH_MS + 60_000;
const DAY_S = 86_400;
const AIMS: Readings = { "wakeups a second": 1, "private memory, MiB": 45, "bytes written": 0, "files changed": 0 };

type Setups = Record<string, Partial<DeviceSetup>>;
type Write = (text: string) => void;

/** By device id: today's programs, and those of the baseline. */
function setupsFor(baseline: EarlierRelease | undefined): Setups {
  if (baseline === undefined) return { today: {} };
  const { name, programs, version } = baseline;
  const agent = { version, path: programs["fleet-agent"].path };
  return { today: {}, [name]: { agent, updater: [programs["fleet-updater"].path] } };
}

/** A device reads its CA file for each heartbeat, so the server has TLS. */
async function startFleet(setups: Setups, undo: AsyncDisposableStack): Promise<Fleet> {
  const deviceIds = Object.keys(setups);
  const password = crypto.randomUUID();
  const config = fleetAccountsConfig({
    programs: [{ user: "operator", password }],
    devices: deviceIds.map((deviceId) => ({ deviceId, password })),
  });
  const { caFile, directory, server, url } = undo.use(await startTlsNatsServer({ config, jetStream: true }));
  const passwordFile = `${directory}/password`;
  await Deno.writeTextFile(passwordFile, password, { mode: 0o600 });
  const auth = { kind: "password", user: "operator", password: { value: password } } as const;
  const bus = await openTestBus({ url }, { auth, tls: { caFile } });
  const changes = Object.fromEntries(
    deviceIds.map((id) => [id, { ...setups[id], login: { nats: { servers: [url], user: id, passwordFile, caFile } } }]),
  );
  const broker = { server, bus };
  return undo.use(await Fleet.start({ deviceIds, changes, broker, agentBounds: {}, updaterBounds: {} }));
}

async function deploy({ bus }: Fleet, id: string): Promise<void> {
  const container = containerOf("app", { command: ["/bin/sleep", "86400"] });
  await new DesiredStateWriter(bus, id).write([entryDocument(1, [container], 1, id)]);
  await untilReported(bus, [`${id} 1 ready`], id);
}

async function measureProgram(pid: number, seconds: number): Promise<Readings> {
  const { cpuS, wakeups, writtenBytes } = await watchActivity(pid, AbortSignal.timeout(seconds * 1_000));
  const { privateMib, residentMib } = memoryOf(pid);
  return {
    "wakeups a second": wakeups / seconds,
    "CPU, s a day": cpuS / seconds * DAY_S,
    "private memory, MiB": privateMib,
    "RSS, MiB": residentMib,
    "bytes written": writtenBytes,
  };
}

/** Each figure for both programs together, then for each. */
async function measureDevice(device: FleetDevice, seconds: number): Promise<Readings> {
  const [agentPid, updaterPid] = [await device.agentPid(), device.updater?.pid];
  if (agentPid === null || updaterPid === undefined) throw new Error(`Cannot measure ${device.id}: it does not run`);
  const since = new Date().toISOString();
  const [agent, updater] = await Promise.all([measureProgram(agentPid, seconds), measureProgram(updaterPid, seconds)]);
  // The kernel counts no bytes for a temporary folder that is in memory.
  const changed = await runProgram("find", [device.root, "-newermt", since, "-printf", "."]);
  if (await device.state() === null) throw new Error(`Cannot measure ${device.id}: its updater does not answer`);
  const figures = Object.entries(agent).flatMap(([name, ofAgent]) => {
    const ofUpdater = updater[name] ?? NaN;
    return [[name, ofAgent + ofUpdater], [`${name}: agent`, ofAgent], [`${name}: updater`, ofUpdater]];
  });
  return { ...Object.fromEntries(figures), "files changed": changed.length };
}

function renderPodmanMemory({ pid }: PodmanService): string {
  if (pid === undefined) throw new Error("Cannot measure Podman's service: it does not run");
  const { privateMib, residentMib } = memoryOf(pid);
  return `Podman's service, MiB: ${renderNumber(privateMib)} of private memory, ${renderNumber(residentMib)} of RSS\n`;
}

/** Prints a table, and returns the exit code. */
export async function benchRest(args: readonly string[], write: Write): Promise<number> {
  const options = { seconds: { type: "string", default: "300" }, baseline: { type: "string" } } as const;
  const { values } = parseArgs({ args: [...args], options });
  const seconds = Number(values.seconds);
  if (!(seconds > 0)) return write(`--seconds is "${values.seconds}", want a positive number\n`), 64;
  const baseline = values.baseline === undefined ? undefined : await buildBaseline(values.baseline);
  if (typeof baseline === "string") return write(`${baseline}\n`), 64;

  const whyNoPodman = await podmanMissing();
  if (whyNoPodman !== undefined) write(`left out: devices with a deployment: ${whyNoPodman}\n`);
  await using undo = new AsyncDisposableStack();
  const bare = setupsFor(baseline);
  const deployed: Setups = {};
  let podman: PodmanService | undefined;
  if (whyNoPodman === undefined) {
    podman = undo.adopt(await PodmanService.start(), (service) => service.close());
    const { socket } = podman;
    for (const [id, setup] of Object.entries(bare)) deployed[`${id}-deployed`] = { ...setup, podmanSocket: socket };
  }
  const fleet = await startFleet({ ...bare, ...deployed }, undo);
  await fleet.ready();
  await Promise.all(Object.keys(deployed).map((id) => deploy(fleet, id)));

  write(`${seconds} s at rest, in script form, with TLS, under the process supervisor\n`);
  write(`the measurement begins in ${SETTLE_MS / 60_000} minutes\n`);
  await systemClock.sleep(SETTLE_MS);
  const columns = await Promise.all(
    fleet.devices.map(async (device) => [device.id, await measureDevice(device, seconds)]),
  );
  write(renderColumns("device", { ...Object.fromEntries(columns), aim: AIMS }));
  if (podman !== undefined) write(renderPodmanMemory(podman));
  return 0;
}
