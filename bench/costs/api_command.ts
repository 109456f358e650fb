/**
 * `./dev bench api`: what a request of an access rule's holder costs the team's dashboard, beside the `fleetctl` command
 * that a program would otherwise run.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import { FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import { REQUESTS_BURST } from "../../dashboard/model/rate_limit.ts";
import { findProgram } from "../../testing/find_program.ts";
import { startDashboard } from "../../testing/fleetctl/fleetctl_program.ts";
import { type Output, wholeNumber } from "../fleet/command.ts";
import { loginOf, until } from "../fleet/processes.ts";
import { renderNumber } from "../fleet/report.ts";
import { deviceIds } from "../fleet/simulated_device.ts";
import { makeBenchDirectory, removeBenchDirectory } from "../measure/bench_directory.ts";
import { describeMachine, loadPerProcessor } from "../measure/machine.ts";
import { alignColumns } from "../measure/render_figures.ts";
import type { Cost } from "./cost.ts";
import { causeTrouble, type EverydayFleet, SIZE_MIN, startEverydayFleet, untilOffline } from "./everyday_fleet.ts";
import { MeteredDashboard, MeteredFleetctl } from "./metered_fleetctl.ts";

const SIZE_DEFAULT = "20000";
const USAGE = `usage: ./dev bench api [DEVICES]    default: ${SIZE_DEFAULT}; needs GNU time\n`;
/** Requests that are not measured. With the first and the measured ones, a rule stays within its rate limit. */
const WARM_UPS = 19;
const MEASURED = REQUESTS_BURST - WARM_UPS - 1;
const COMMAND_RUNS = 3;
const PROXY_SECRET = "s".repeat(32);
const [DEVICE = ""] = deviceIds(1);
/** It selects a twelfth of the devices. */
const REGION = "region=r0";

/** The API's requests have a rule for all devices, and the page has a person's rule for the region. */
const REQUESTS = {
  "API: one device": `/api/v1/devices/${DEVICE}`,
  "API: a page of 50": "/api/v1/devices",
  "API: a page by label": `/api/v1/devices?selector=${REGION}`,
  "API: a page by problems": "/api/v1/devices?hasProblems=true",
  "a scoped person's list": "/devices",
};
const COMMANDS = [`describe device ${DEVICE} -o json`, `get devices -l ${REGION} -o json`];
/** Every answer must name a device, so that an error or an empty list does not pass for a cheap answer. */
const ANSWER = /device-\d/;

/** Starts the operator's program as a team's dashboard, behind the link that `fleetctl` uses too. */
async function startTeamDashboard(stack: AsyncDisposableStack, fleet: EverydayFleet, { link }: MeteredFleetctl) {
  const { caFile, directory, user } = loginOf(fleet.broker);
  const [passwordFile, proxySecretFile] = [`${directory}/operator-password`, `${directory}/proxy-secret`];
  await Deno.writeTextFile(proxySecretFile, PROXY_SECRET, { mode: 0o600 });
  const config = {
    nats: { servers: [`tls://127.0.0.1:${link.port}`], user, passwordFile, caFile },
    helpDesk: { user, passwordFile, proxySecretFile },
    requireAccessRules: true,
    port: 0,
  };
  await Deno.writeTextFile(`${directory}/dashboard.json`, JSON.stringify(config), { mode: 0o600 });
  const command = [`${directory}/fleet-operator`, "dashboard", "--config", `${directory}/dashboard.json`];
  return new MeteredDashboard(stack.use(await startDashboard(command, `${directory}/dashboard.log`)), "", link);
}

/** Adds a rule, and returns the headers of its holder. */
async function allow({ admin }: EverydayFleet, name: string, isPerson: boolean): Promise<Record<string, string>> {
  const scope = isPerson ? ["--person", "-l", REGION] : ["--all-devices"];
  const { code, err, out } = await admin.run(["access", "add", name, "--role", "help-desk", ...scope]);
  if (code !== 0) throw new Error(`Cannot add an access rule: ${err}`);
  return isPerson
    ? { "x-forwarded-user": name, "x-fleet-proxy-secret": PROXY_SECRET }
    : { authorization: `Bearer ${out.trim()}` };
}

function row(work: string, costs: readonly Cost[], count = costs.length): string[] {
  const mean = (figure: keyof Cost) => costs.reduce((sum, cost) => sum + cost[figure], 0) / count;
  return [work, ...[1_000 * mean("cpuS"), 1_024 * mean("receivedMib"), mean("roundTrips")].map(renderNumber)];
}

async function* measure(stack: AsyncDisposableStack, fleet: EverydayFleet): AsyncIterable<string[]> {
  const fleetctl = await MeteredFleetctl.create(stack, fleet.broker, "fleetctl", fleet.admin.path);
  for (const line of COMMANDS) {
    const costs = [];
    for (let run = 0; run < COMMAND_RUNS; run++) {
      const { cost, err, out } = await fleetctl.run(line.split(" "));
      if (!ANSWER.test(out)) throw new Error(`Cannot run fleetctl ${line}: ${err}`);
      costs.push(cost);
    }
    yield row(`fleetctl ${line}`, costs);
  }

  const dashboard = await startTeamDashboard(stack, fleet, fleetctl);
  const get = async (path: string, headers: Record<string, string>) => {
    const response = await fetch(new URL(path, dashboard.running.url), { headers });
    return { status: response.status, text: await response.text() };
  };
  const probe = await allow(fleet, "probe", false);
  await until("the dashboard to read the fleet", async () => (await get("/api/v1/devices/none", probe)).status !== 503);
  for (const [index, [work, path]] of Object.entries(REQUESTS).entries()) {
    const headers = await allow(fleet, `rule-${index}`, !path.startsWith("/api/"));
    const ask = async (count: number) => {
      for (let asked = 0; asked < count; asked++) {
        const { status, text } = await get(path, headers);
        if (status !== 200 || !ANSWER.test(text)) {
          throw new Error(`Cannot get ${path}: ${status} ${text.slice(0, 500)}`);
        }
      }
    };
    const first = await dashboard.measure(() => ask(1));
    await ask(WARM_UPS);
    yield row(`${work}, mean of ${MEASURED}`, [await dashboard.measure(() => ask(MEASURED))], MEASURED);
    yield row("  its first request", [first]);
  }
  fleet.signal.throwIfAborted();
}

/** @returns the exit code */
export async function benchApi(args: readonly string[], { complain, write }: Output): Promise<number> {
  if (args.includes("--help")) return write(USAGE), 0;
  if (findProgram("time") === null) return complain("Cannot measure commands: GNU time is not installed"), 1;
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await makeBenchDirectory(), removeBenchDirectory);
  const rows = [];
  try {
    const size = wholeNumber("devices", args.join(" ") || SIZE_DEFAULT, FLEET_SIZE_MAX, SIZE_MIN);
    write(`machine: ${await describeMachine(directory)}; load ${loadPerProcessor().toFixed(2)} per processor\n`);
    rows.push([`${size} devices`, "CPU, ms", "from NATS, KiB", "round trips"]);
    const fleet = await startEverydayFleet(stack, { directory, size, report: complain });
    complain("waiting for some devices to be offline");
    await causeTrouble(fleet);
    await untilOffline(fleet);
    for await (const cells of measure(stack, fleet)) rows.push(cells);
    return 0;
  } catch (error) {
    return complain(errorText(error)), 1;
  } finally {
    for (const line of alignColumns(rows)) write(`${line}\n`);
  }
}
