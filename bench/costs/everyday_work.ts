/**
 * The commands and pages that people use every day, and the order in which one fleet goes through them.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { EarlierRelease } from "../../testing/builds/earlier_release.ts";
import type { FleetRun } from "../fleet/processes.ts";
import { deviceIds } from "../fleet/simulated_device.ts";
import { type Cost, withRareReads } from "./cost.ts";
import {
  causeTrouble,
  manifestOf,
  rollOut,
  startEverydayFleet,
  untilOffline,
  writeDeviceManifests,
} from "./everyday_fleet.ts";
import { MeteredFleetctl } from "./metered_fleetctl.ts";

export const TODAY = "today";
const [DEVICE = ""] = deviceIds(1);
const ROLLOUT_MAX_S = 60;
const MANIFESTS = 4_000;

interface Command {
  readonly args: readonly string[];
  /** What it must print. A command that fails is cheap, and must not pass for a fast one. */
  readonly answer: RegExp;
  readonly stdin?: string | undefined;
}

function command(line: string, answer: RegExp, stdin?: string): Command {
  return { args: line.split(" "), answer, stdin };
}

/** A slow connection adds lines of progress. */
const NOTHING = /^(?:fleetctl: .* \([\d.]+s\)\n)*$/;

const WHILE_ALL_IS_WELL = { "status --quiet, all is well": command("status --quiet", NOTHING) };

const COMMANDS: Readonly<Record<string, Command>> = {
  "status": command("status", / online/),
  "get devices": command("get devices", /Online/),
  "get devices, a twelfth": command("get devices -l region=r0", /Online/),
  "get devices --package": command("get devices --package openssl<3.0.2-1", /Online/),
  "get deployments": command("get deployments", /signage/),
  "describe device": command(`describe device ${DEVICE}`, /shop\/pos:1\.1/),
  "describe deployment": command("describe deployment monitor", /does not start/),
  "deployment status": command("deployment status pos", /pos/),
  "deployment devices": command("deployment devices pos", /device-/),
  "deployment history": command("deployment history pos", /1\.1/),
  "release status": command("release status next", /next/),
  "task devices": command("task devices patch", /device-/),
  "secret list": command("secret list", /api-token/),
  "export": command("export", /signage/),
  "completion": { args: ["__complete", "--", "fleetctl describe device "], answer: /device-/ },
  "label, one device": command(`label device ${DEVICE} note=x --dry-run`, /dry run/),
  "apply, one deployment": command("apply -f - --dry-run", /dry run/, manifestOf("pos", "1.2")),
  "deployment undo": command("deployment undo pos --dry-run", /dry run/),
  "secret set, a group": command("secret set api-token --group edge --dry-run", /dry run/, "second-token"),
  "task run": command("task run again --group edge --dry-run", /dry run/),
};

/** The same manifests as a folder and as one file. */
async function bulkApplies(directory: string): Promise<typeof COMMANDS> {
  const { file, folder } = await writeDeviceManifests(directory, MANIFESTS);
  const apply = (path: string) => ({ args: ["apply", "-f", path, "--dry-run"], answer: /dry run/ });
  return { [`apply, a folder of ${MANIFESTS} devices`]: apply(folder), "apply, the same in one file": apply(file) };
}

/** They are loaded in this order. */
const PAGES = [
  "/",
  "/devices",
  "/devices?by=site",
  `/devices/${DEVICE}`,
  "/deployments",
  "/deployments/pos",
  "/deployments/monitor",
  "/releases",
  "/releases/next",
  "/runs",
  "/runs/patch",
  "/schedules",
];

export interface CostsRun extends Pick<FleetRun, "directory" | "report" | "size"> {
  readonly baseline: EarlierRelease;
  /** How long a page stays open on the quiet fleet. */
  readonly openS: number;
  /** Takes each result as it arrives. A text says why there is none. */
  readonly record: (work: string, build: string, cost: Cost | string) => void;
}

async function measureCommands(builds: readonly MeteredFleetctl[], commands: typeof COMMANDS, { record }: CostsRun) {
  for (const [work, { answer, args, stdin }] of Object.entries(commands)) {
    await Promise.all(builds.map(async (build) => {
      const { cost, err, out } = await build.run(args, stdin);
      record(work, build.name, answer.test(out + err) ? cost : `it printed "${(err + out).slice(0, 500)}"`);
    }));
  }
}

async function measurePages(builds: readonly MeteredFleetctl[], { record }: CostsRun) {
  await Promise.all(builds.map(async (build) => {
    await using stack = new AsyncDisposableStack();
    const [dashboard, start] = await build.startDashboard(stack);
    record("dashboard's start", build.name, start);
    for (const path of PAGES) record(`page ${path}`, build.name, await dashboard.load(path));
  }));
}

interface OpenPage {
  readonly path: string;
  readonly work: string;
  /** The page is open meanwhile, but is not measured yet. */
  readonly prepare?: () => Promise<unknown>;
  readonly measured: () => Promise<unknown>;
}

async function measureOpenPage(builds: readonly MeteredFleetctl[], page: OpenPage, run: CostsRun) {
  const { measured, path, prepare, work } = page;
  await using stack = new AsyncDisposableStack();
  const opened = await Promise.all(builds.map(async (build) => {
    const [dashboard] = await build.startDashboard(stack);
    return { name: build.name, dashboard, firstLoad: await dashboard.load(path) };
  }));
  if (prepare !== undefined) {
    const prepared = prepare();
    await Promise.all(opened.map(({ dashboard }) => dashboard.keepOpen(path, prepared)));
    await Promise.all(opened.map(({ dashboard }) => dashboard.untilIdle()));
  }
  const ended = measured();
  await Promise.all(opened.map(async ({ dashboard, firstLoad, name }) => {
    const minute = await dashboard.keepOpen(path, ended);
    // The baseline is charged only with what it was seen to read.
    run.record(`open ${path}, ${work}`, name, name === TODAY ? withRareReads(minute, firstLoad) : minute);
  }));
}

/** Both builds read the same fleet at the same time, and today's operator runs it. */
export async function measureEverydayWork(run: CostsRun): Promise<void> {
  const { baseline, directory, openS, report } = run;
  await using stack = new AsyncDisposableStack();
  const fleet = await startEverydayFleet(stack, run);
  const builds = [
    await MeteredFleetctl.create(stack, fleet.broker, TODAY, fleet.admin.path),
    await MeteredFleetctl.create(stack, fleet.broker, baseline.name, baseline.programs.fleetctl.path),
  ];
  await measureCommands(builds, WHILE_ALL_IS_WELL, run);
  report("an open page during a rollout");
  await measureOpenPage(builds, {
    path: "/deployments/pos",
    work: "a minute of its rollout",
    measured: () => rollOut(fleet, "pos", "1.1", Math.min(openS, ROLLOUT_MAX_S) * 1_000),
  }, run);
  report("an open page on the quiet fleet, once some devices are offline");
  await causeTrouble(fleet);
  await measureOpenPage(builds, {
    path: "/",
    work: "a quiet minute",
    prepare: () => untilOffline(fleet),
    measured: () => sleep(openS * 1_000),
  }, run);
  report("commands");
  await measureCommands(builds, { ...COMMANDS, ...await bulkApplies(directory) }, run);
  report("pages");
  await measurePages(builds, run);
  report("done");
  fleet.signal.throwIfAborted();
}
