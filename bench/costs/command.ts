/**
 * `./dev bench costs`: what everyday commands and dashboard pages cost, beside those of an earlier release.
 *
 * It prints CPU time, peak RSS, bytes from NATS and round trips in sequence, and needs GNU time. Both builds read the
 * same fleet side by side, across a link with a round trip of 20 ms. Changes are dry runs, and round trips are upper
 * bounds.
 *
 * A page's row is what the page adds to a running dashboard. An open page is measured after its first load, for one to
 * three minutes. That misses the rarest reads, so its row also counts the whole first load once in each of their
 * periods. Keep the machine idle: 0.5.0 rests longer after a slow read, so load lowers the figures of its open pages.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { errorText } from "../../contracts/core/errors.ts";
import { FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import { findProgram } from "../../testing/find_program.ts";
import { type Output, wholeNumber } from "../fleet/command.ts";
import { nowS } from "../fleet/meters.ts";
import { renderNumber } from "../fleet/report.ts";
import { buildBaseline } from "../measure/baseline.ts";
import { makeBenchDirectory, removeBenchDirectory } from "../measure/bench_directory.ts";
import { describeMachine, loadPerProcessor } from "../measure/machine.ts";
import { alignColumns } from "../measure/render_figures.ts";
import type { Cost } from "./cost.ts";
import { SIZE_MIN } from "./everyday_fleet.ts";
import { type CostsRun, measureEverydayWork, TODAY } from "./everyday_work.ts";

const SIZES_DEFAULT = "10,2000,20000";
/** Release 0.5.0. */
const BASELINE_DEFAULT = "20a0bbae";
const OPEN_MAX_S = 3_600;
/** The dashboard repeats its checks once in this time, in s. */
const OPEN_S = 52;
/** In a fleet of more devices, 0.5.0 repeats its largest read only about once a minute. */
const SLOW_READS_ABOVE = 5_000;

const USAGE = `usage: ./dev bench costs [OPTIONS]

  --sizes N,...      devices in each fleet, at least ${SIZE_MIN}; default: ${SIZES_DEFAULT}
  --baseline COMMIT  the fleetctl to compare with; default: ${BASELINE_DEFAULT}, which is 0.5.0
  --seconds S        how long an open page is measured; default: ${OPEN_S}, and three times that above ${SLOW_READS_ABOVE} devices

Needs GNU time. Ends with one line of JSON.
`;

const HEADINGS: Readonly<Record<keyof Cost, string>> = {
  cpuS: "CPU, s",
  peakMib: "peak, MiB",
  receivedMib: "from NATS, MiB",
  roundTrips: "round trips",
};

/** Costs by work, and then by build. */
type Costs = Record<string, Record<string, Cost>>;

interface CostsRequest {
  readonly fleets: readonly Pick<CostsRun, "openS" | "size">[];
  readonly baselineRevision: string;
}

/** Returns a message if the command line is wrong. */
export function parseCostsArgs(args: readonly string[]): CostsRequest | string {
  try {
    const { values: { baseline, seconds, sizes } } = parseArgs({
      args: [...args],
      options: {
        sizes: { type: "string", default: SIZES_DEFAULT },
        baseline: { type: "string", default: BASELINE_DEFAULT },
        seconds: { type: "string" },
      },
    });
    const fleets = sizes.split(",").map((text) => {
      const size = wholeNumber("sizes", text, FLEET_SIZE_MAX, SIZE_MIN);
      if (seconds !== undefined) return { size, openS: wholeNumber("seconds", seconds, OPEN_MAX_S) };
      return { size, openS: size > SLOW_READS_ABOVE ? 3 * OPEN_S : OPEN_S };
    });
    return { fleets, baselineRevision: baseline };
  } catch (error) {
    if (error instanceof TypeError) return error.message;
    throw error;
  }
}

/** Each cell has today's figure, and the baseline's in brackets. */
export function renderCosts(size: number, costs: Costs, baselineName: string): string {
  const figures = Object.keys(HEADINGS) as (keyof Cost)[];
  const rows = Object.entries(costs).map(([work, byBuild]) => {
    const show = (build: string, figure: keyof Cost) => {
      const value = byBuild[build]?.[figure] ?? NaN;
      return renderNumber(figure === "roundTrips" ? Math.round(value) : value);
    };
    return [work, ...figures.map((figure) => `${show(TODAY, figure)} (${show(baselineName, figure)})`)];
  });
  return alignColumns([[`${size} devices`, ...Object.values(HEADINGS)], ...rows]).map((line) => `${line}\n`).join("");
}

/** @returns the exit code */
export async function benchCosts(args: readonly string[], { complain, write }: Output): Promise<number> {
  if (args.includes("--help")) return write(USAGE), 0;
  const request = parseCostsArgs(args);
  if (typeof request === "string") return complain(`${request}\n${USAGE.trimEnd()}`), 64;
  if (findProgram("time") === null) return complain("Cannot measure commands: GNU time is not installed"), 1;
  const baseline = await buildBaseline(request.baselineRevision);
  if (typeof baseline === "string") return complain(baseline), 64;
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await makeBenchDirectory(), removeBenchDirectory);
  const results: Record<number, Costs> = {};
  let exitCode = 0;

  write(`machine: ${await describeMachine(directory)}; load ${loadPerProcessor().toFixed(2)} per processor\n`);
  write(`in brackets: ${baseline.version} (${baseline.name})\n`);
  for (const { openS, size } of request.fleets) {
    const costs: Costs = results[size] = {};
    const startedS = nowS();
    const report = (progress: string) => complain(`${size} devices, ${Math.round(nowS() - startedS)} s: ${progress}`);
    const fail = (problem: string) => {
      write(`failed: ${size} devices: ${problem}\n`);
      exitCode = 1;
    };
    const record: CostsRun["record"] = (work, build, cost) => {
      if (typeof cost === "string") fail(`${work} (${build}): ${cost}`);
      else (costs[work] ??= {})[build] = cost;
    };
    report("setting up");
    await measureEverydayWork({ baseline, directory, openS, record, report, size }).catch((error) =>
      fail(errorText(error))
    );
    write(`\n${renderCosts(size, costs, baseline.name)}`);
  }
  write(`\n${JSON.stringify(results)}\n`);
  return exitCode;
}
