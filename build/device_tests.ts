/**
 * What `./dev lab` and `./dev vm` do alike: tests on booted devices in a process of their own, and a matrix of how they
 * ended.
 *
 * @module
 */
import { exitCodeOf, StopRequest } from "../lib/program.ts";
import type { LabSystem } from "../tests/lab/lab_image.ts";
import { readResults, REPORT_VARIABLE } from "../tests/lab/lab_report.ts";
import { renderFigures, renderMatrix } from "../tests/lab/render_matrix.ts";
import { cutEnvironment } from "../tests/lab/power_cuts/cut_request.ts";
import { makeRunFolder, removeRunFolder } from "../tests/lab/run_folder.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { type DeviceRequest, type DeviceRequestTerms, parseDeviceArgs } from "./device_request.ts";

/** A command that runs scenarios on devices. */
export interface DeviceCommand extends DeviceRequestTerms {
  readonly usage: string;
  /** Why this machine cannot do it, if so. */
  readonly machineProblem: (request: DeviceRequest) => string | undefined;
  readonly ensureImage: (system: LabSystem, say: (line: string) => void) => Promise<unknown>;
  /** Runs the scenarios; whether all of them passed. */
  readonly run: (request: DeviceRequest) => Promise<boolean>;
}

/**
 * Runs a command.
 *
 * @param command The command
 * @param args Its arguments
 * @returns the exit code: 0 all passed or nothing could be run, 1 something failed, 64 a wrong command line,
 * 128 and the number of the signal that ended the run
 */
export async function runDeviceCommand(command: DeviceCommand, args: readonly string[]): Promise<number> {
  const { name, usage } = command;
  if (args.includes("--help")) {
    await write(usage);
    return 0;
  }
  const request = parseDeviceArgs(args, command);
  if (typeof request === "string") {
    await write(`${name}: ${request}\n${usage}`);
    return 64;
  }
  if (request.listOnly) {
    await write(command.scenarios.map((scenario) => `${scenario.name.padEnd(32)}${scenario.title}\n`).join(""));
    return 0;
  }
  const problem = command.machineProblem(request);
  if (problem !== undefined) {
    await write(`${name}: skipped, this machine ${problem}\n`);
    return 0;
  }
  try {
    const say = (line: string) => void Deno.stderr.writeSync(new TextEncoder().encode(`${name}: ${line}\n`));
    for (const system of request.systems) await command.ensureImage(system, say);
  } catch (error) {
    await write(`${name}: ${error instanceof Error ? error.message : String(error)}\n`);
    return 1;
  }
  if (request.imagesOnly) return 0;
  await write(`${name}: to repeat these power cuts, use --cuts ${request.cuts} --seed ${request.seed}\n`);
  try {
    return await command.run(request) ? 0 : 1;
  } catch (error) {
    if (error instanceof StopRequest) return exitCodeOf(error);
    throw error;
  }
}

/** Prints a text. */
export async function write(text: string): Promise<void> {
  await Deno.stdout.write(new TextEncoder().encode(text));
}

/** Which tests. */
export interface DeviceTests {
  readonly folder: string;
  /** As `deno test --filter` takes it. */
  readonly filter: string;
  /** Variables that the tests ask for. */
  readonly environment: Readonly<Record<string, string>>;
  /** What must have ended; tests of the harness itself report beside it. */
  readonly request: DeviceRequest;
  /** Whether a scenario is meant for a system. Default yes */
  readonly runsOn?: (scenario: string, system: LabSystem) => boolean;
}

/** Waits for the end of a child that is also to end when this program is, with the same signal and before it. */
async function statusOf(child: Deno.ChildProcess): Promise<Deno.CommandStatus> {
  const stopping = new AbortController();
  for (const name of ["SIGHUP", "SIGINT", "SIGTERM"] as const) {
    Deno.addSignalListener(name, () => {
      // What a terminal sends to the whole group comes again from `deno task`, which passes it on as well.
      if (stopping.signal.aborted) return;
      stopping.abort(new StopRequest(name));
      try {
        child.kill(name);
      } catch {
        // It has just ended by itself.
      }
    });
  }
  const status = await child.status;
  stopping.signal.throwIfAborted();
  return status;
}

/**
 * Runs tests on devices and prints the matrix and the figures.
 *
 * @param tests Which
 * @returns whether all of them passed
 * @throws {StopRequest} when a signal has ended them
 */
export async function runDeviceTests(tests: DeviceTests): Promise<boolean> {
  const { folder, filter, environment, request, runsOn = () => true } = tests;
  const directory = await makeRunFolder();
  const report = `${directory}/report`;
  try {
    // The kernel ends it when this program is killed.
    const child = new Deno.Command("setpriv", {
      args: ["--pdeathsig", "TERM", Deno.execPath(), "test", "--allow-all", `--filter=${filter}`, folder],
      cwd: REPOSITORY_ROOT,
      env: { [REPORT_VARIABLE]: report, ...cutEnvironment(request), ...environment },
      stdin: "null",
    }).spawn();
    const { success } = await statusOf(child);
    const results = await readResults(report);
    await write(`\n${renderMatrix(results)}\n${renderFigures(results)}`);
    const ended = new Set(results.map(({ scenario, system }) => `${scenario} ${system}`));
    const areAllThere = request.systems.every((system) =>
      request.scenarios.every((scenario) => !runsOn(scenario, system) || ended.has(`${scenario} ${system}`))
    );
    return success && areAllThere;
  } finally {
    await removeRunFolder(directory);
  }
}
