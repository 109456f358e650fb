/**
 * `./dev bench fleet`: what a fleet costs its server and its operator. `bench/README.md` has the methods.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { errorText } from "../../contracts/core/errors.ts";
import { FLEET_SIZE_MAX, HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import { buildBaseline } from "../measure/baseline.ts";
import { makeBenchDirectory, removeBenchDirectory } from "../measure/bench_directory.ts";
import { describeMachine, loadPerProcessor } from "../measure/machine.ts";
import { measureAged } from "./aged_fleet.ts";
import { measureAgents, measureAgentsRestart } from "./agent_fleet.ts";
import { measureApply } from "./apply.ts";
import { measureBackups } from "./backups.ts";
import { measureClusterHeartbeats } from "./cluster_heartbeats.ts";
import { measureHawkbit } from "./hawkbit.ts";
import { measureJoins } from "./joins.ts";
import { measureLogins } from "./logins.ts";
import { measurePackages } from "./packages.ts";
import { type Readings, renderColumns, renderSizes } from "./report.ts";
import type { FleetRun } from "./processes.ts";
import { measureScripted } from "./scripted_fleet.ts";
import { measureSlowDeployment } from "./slow_deployment.ts";
import { measureTraffic } from "./traffic.ts";
import { measureWatched } from "./watched_fleet.ts";

const HEARTBEAT_S = HEARTBEAT_INTERVAL_MS / 1_000;

/** The benchmarks that take a list of fleet sizes or link speeds, by option, in the order in which they run. */
const SERIES = {
  agents: measureAgents,
  restart: measureAgentsRestart,
  scripted: measureScripted,
  watched: measureWatched,
  aged: measureAged,
  cluster: measureClusterHeartbeats,
  logins: measureLogins,
  joins: measureJoins,
  apply: measureApply,
  packages: measurePackages,
  backup: measureBackups,
  link: measureSlowDeployment,
};
type Series = keyof typeof SERIES;
const SERIES_NAMES = Object.keys(SERIES) as Series[];

/** What runs if no benchmark is named. */
const DEFAULTS = {
  agents: "1000,10000",
  scripted: "2000,20000",
  watched: "2000,10000",
  apply: "10000",
  traffic: "440",
};

const USAGE = `usage: ./dev bench fleet [OPTIONS]

  --agents N,...     fleets of real agents: at rest, a server restart, one release
  --restart N,...    the same, without the slow figures of memory and release
  --scripted N,...   fleets of devices that only report: one release
  --watched N,...    the same devices: a release and a deployment, with status and the dashboard open
  --aged N,...       the same devices, one of them off: status and the operator's start, after ten years of heartbeats
  --cluster N,...    the heartbeats of such fleets on three servers, in memory and on disk, for the time of --rest
  --logins N,...     fleets that log in through the auth callout: in turn, after outages, all at once; needs taskset
  --joins N,...      fleets that join with one token at once, then log in by key and by token
  --apply N,...      fleetctl apply of up to 10000 Devices over a link of 50 ms: new, unchanged, all changed
  --packages N,...   fleetctl get devices with and without --package, where each device has a list of 10 KB
  --backup N,...     scripted fleets after one release and one deployment: a backup, and restores with and without syncing
  --link KBIT,...    one agent gets the largest deployment over a link of that speed, with a round trip of 600 ms
  --traffic S        watch a default and a metered device at rest for S seconds, on a fast clock; 440 cover every read
  --real-time        do that on the true clock; a metered device first takes 15 minutes to settle
  --hawkbit JAR      repeat the first scripted fleet on this hawkBit update server; needs Java 25 (JAVA_HOME)
  --baseline COMMIT  repeat each scripted fleet with the operator of that commit
  --rest S           seconds to watch agents at rest, best a multiple of the heartbeat interval; default: 60
  --heartbeat S      seconds between heartbeats; default and maximum: ${HEARTBEAT_S}

Without sizes: ${Object.entries(DEFAULTS).map(([option, value]) => `--${option} ${value}`).join(" ")}.
Ends with one line of JSON.
`;

const REST_MAX_S = 86_400;

interface FleetRequest {
  readonly sizes: ReadonlyMap<Series, readonly number[]>;
  readonly traffic: { readonly watchS: number; readonly isRealTime: boolean } | undefined;
  readonly hawkbitJar: string | undefined;
  readonly baselineRevision: string | undefined;
  readonly restS: number;
  readonly heartbeatS: number;
}

export interface Output {
  readonly write: (text: string) => void;
  readonly complain: (line: string) => void;
}

export function wholeNumber(option: string, text: string, max: number, min = 1): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
  throw new TypeError(`--${option} has "${text}", want a whole number from ${min} to ${max}`);
}

/** Returns a message if the command line is wrong. */
export function parseFleetArgs(args: readonly string[]): FleetRequest | string {
  try {
    const text = { type: "string" } as const;
    const options = {
      ...Object.fromEntries(SERIES_NAMES.map((name) => [name, text])) as Record<Series, typeof text>,
      traffic: text,
      "real-time": { type: "boolean" } as const,
      hawkbit: text,
      baseline: text,
      rest: text,
      heartbeat: text,
    };
    const { values } = parseArgs({ args: [...args], options });
    const isAnyNamed = [...SERIES_NAMES, "traffic"].some((name) => name in values);
    const lists: typeof values = isAnyNamed ? values : DEFAULTS;
    if (values.hawkbit !== undefined && lists.scripted === undefined) return "--hawkbit needs --scripted";
    if (values.baseline !== undefined && lists.scripted === undefined) return "--baseline needs --scripted";
    const sizes = new Map<Series, number[]>();
    for (const name of SERIES_NAMES) {
      const list = lists[name]?.split(",").map((size) => wholeNumber(name, size, FLEET_SIZE_MAX));
      if (list !== undefined) sizes.set(name, list);
    }
    const restS = wholeNumber("rest", values.rest ?? "60", REST_MAX_S);
    const heartbeatS = wholeNumber("heartbeat", values.heartbeat ?? `${HEARTBEAT_S}`, HEARTBEAT_S);
    return {
      sizes,
      traffic: lists.traffic === undefined
        ? undefined
        : { watchS: wholeNumber("traffic", lists.traffic, REST_MAX_S), isRealTime: values["real-time"] ?? false },
      hawkbitJar: values.hawkbit,
      baselineRevision: values.baseline,
      restS,
      heartbeatS,
    };
  } catch (error) {
    if (error instanceof TypeError) return error.message;
    throw error;
  }
}

/** @returns the exit code */
export async function benchFleet(args: readonly string[], { complain, write }: Output): Promise<number> {
  if (args.includes("--help")) return write(USAGE), 0;
  const request = parseFleetArgs(args);
  if (typeof request === "string") return complain(`${request}\n${USAGE.trimEnd()}`), 64;
  const { baselineRevision, hawkbitJar, heartbeatS, restS, traffic } = request;
  const baseline = baselineRevision === undefined ? undefined : await buildBaseline(baselineRevision);
  if (typeof baseline === "string") return complain(baseline), 64;
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await makeBenchDirectory(), removeBenchDirectory);
  const results: Record<string, Record<number, Readings>> = {};
  let exitCode = 0;

  const series = async (title: string, sizes: readonly number[], measure: (run: FleetRun) => Promise<Readings>) => {
    const bySize = new Map<number, Readings>();
    for (const size of sizes) {
      const report = (progress: string) => complain(`${title} ${size}: ${progress}`);
      report("setting up");
      try {
        bySize.set(size, await measure({ size, restS, heartbeatS, directory, baseline, report }));
      } catch (error) {
        write(`failed: ${title} ${size}: ${errorText(error)}\n`);
        exitCode = 1;
      }
    }
    if (bySize.size === 0) return;
    write(`\n${renderSizes(title, bySize)}`);
    results[title] = Object.fromEntries(bySize);
  };

  write(`machine: ${await describeMachine(directory)}; load ${loadPerProcessor().toFixed(2)} per processor\n`);
  for (const [name, sizes] of request.sizes) await series(name, sizes, SERIES[name]);
  if (hawkbitJar !== undefined) {
    const first = request.sizes.get("scripted")?.slice(0, 1) ?? [];
    await series("hawkbit", first, (run) => measureHawkbit(run, hawkbitJar, results.scripted?.[run.size]));
  }
  const links = traffic && await measureTraffic({ ...traffic, directory, report: complain }).catch((error) => {
    write(`failed: traffic: ${errorText(error)}\n`);
    exitCode = 1;
  });
  if (links) write(`\n${renderColumns("traffic", links)}`);
  write(`\n${JSON.stringify({ ...results, traffic: links })}\n`);
  return exitCode;
}
