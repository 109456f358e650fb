/**
 * Measures logins through the real server and the built auth callout, which share one core.
 *
 * @module
 */
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { type SecuredPlane, startSecuredPlane } from "../../testing/servers/identity/secured_plane.ts";
import type { LineServer } from "../measure/line_server.ts";
import { runProgram } from "../../testing/run_program.ts";
import { cpuS, memoryOf, nowS, sum } from "./meters.ts";
import { type Readings, renderNumber } from "./report.ts";
import { DEVICES_PER_HOST, type FleetRun, startHost, until } from "./processes.ts";
import { deviceIds } from "./simulated_device.ts";

const LOGIN_HOST = new URL("./login_host.ts", import.meta.url);

async function pinToOneCore(pid: number): Promise<void> {
  const [, core = "0"] = /^Cpus_allowed_list:\s*(\d+)/m.exec(await Deno.readTextFile("/proc/self/status")) ?? [];
  await runProgram("taskset", ["--all-tasks", "--cpu-list", "--pid", core, `${pid}`]);
}

async function startDevices(stack: AsyncDisposableStack, plane: SecuredPlane, size: number): Promise<LineServer[]> {
  const hosts = [];
  for (let first = 0; first < size; first += DEVICES_PER_HOST) {
    const ids = deviceIds(Math.min(DEVICES_PER_HOST, size - first), first);
    const tokensFile = `${plane.dir}/tokens-${first}.json`;
    await Deno.writeTextFile(tokensFile, JSON.stringify(ids.map((id) => [id, plane.issuer.token(id)])));
    hosts.push(stack.use(startHost(LOGIN_HOST, plane.caFile, [plane.url, tokensFile])));
  }
  return hosts;
}

export async function measureLogins({ directory, report, size }: FleetRun): Promise<Readings> {
  await using stack = new AsyncDisposableStack();
  const plane = stack.use(await startSecuredPlane({ parent: directory, fleetSize: size }));
  const { server } = plane;
  const callout = await plane.startCalloutProcess();
  for (const { pid } of [server, callout]) await pinToOneCore(pid);
  const hosts = await startDevices(stack, plane, size);
  const tell = async (command: string) =>
    sum(await Promise.all(hosts.map((host) => host.writeLine(command).then(() => host.readLine()).then(Number))));
  const readings: Readings = {};

  /** Measures from `cause` until every device has logged in once more. */
  async function phase(title: string, before: number, cause: () => unknown): Promise<void> {
    const [startedS, calloutBeforeS, serverBeforeS] = [nowS(), cpuS(callout.pid), cpuS(server.pid)];
    await cause();
    await until("all logins", async () => await tell("count") >= before + size);
    const calloutS = cpuS(callout.pid) - calloutBeforeS;
    const figures = {
      "until all are in, s": nowS() - startedS,
      "callout CPU per login, ms": 1_000 * calloutS / size,
      "server CPU per login, ms": 1_000 * (cpuS(server.pid) - serverBeforeS) / size,
      "logins per CPU second of the callout": size / calloutS,
    };
    for (const [name, value] of Object.entries(figures)) {
      readings[`${title}: ${name}`] = value;
      report(`${title}: ${name}: ${renderNumber(value)}`);
    }
  }

  await phase("steady", await tell("count"), () => tell("connect"));
  await (await plane.connect("admin")).ensureBuckets(BUCKET_SPECS, size, 1);
  // Two heartbeats tell each device how large the fleet is.
  await tell("beat");
  await tell("beat");
  const beforeCrash = await tell("count");
  await server.kill9();
  await server.restart();
  await phase("crash", beforeCrash, () => pinToOneCore(server.pid));
  await phase("boot at once", await tell("close"), () => tell("boot"));
  return { ...readings, "callout peak RSS, MiB": memoryOf(callout.pid).peakMib };
}
