/**
 * `./dev bench disk-writes`: counts what idle devices write, all at the same time. It is here and not in `bench/`, because
 * it boots the lab's devices.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { report } from "../../../testing/report.ts";
import type { Device } from "../device.ts";
import { CURRENT_SYSTEMS, ensureImage } from "../lab_image.ts";
import { machineProblem } from "../lab_machine.ts";
import { assertChecked, type Setup, SETUPS } from "./idle_devices.ts";
import { countWrites } from "./write_counter.ts";

const USAGE = `usage: sudo ./dev bench disk-writes [--seconds N] [--settle N]

  --seconds N  how long to count; default: 3600
  --settle N   seconds to wait first, because the agent saves its state for ten minutes after a change; default: 660`;

const FAILED = "failed";
const DAY_MS = 86_400_000;
const MIB = 1024 ** 2;

interface Durations {
  readonly countMs: number;
  readonly settleMs: number;
}

/** Reads the command line; a text is what is wrong with it. */
function parseDurations(args: string[]): Durations | string {
  try {
    const { values } = parseArgs({
      args,
      options: { seconds: { type: "string", default: "3600" }, settle: { type: "string", default: "660" } },
    });
    for (const [name, text] of Object.entries(values)) {
      if (!/^[1-9]\d{0,5}$/.test(text)) return `--${name} is "${text}", want an integer from 1 to 999999`;
    }
    return { countMs: Number(values.seconds) * 1_000, settleMs: Number(values.settle) * 1_000 };
  } catch (error) {
    if (error instanceof TypeError) return error.message;
    throw error;
  }
}

/** Returns a device's writes in MiB a day, and prints where they went. */
async function measure(setup: Setup, device: Device, countMs: number): Promise<string> {
  const { bytes, elapsedMs, files, journalLines } = await countWrites(device, () => sleep(countMs));
  const names = new Set(files.map((path) => path.split("/").at(-1)));
  const amounts = `${bytes / 1024} KiB, ${journalLines.length} lines in the journal`;
  report(`${setup.title} on ${device.system}: ${amounts}; files: ${[...names].join(" ") || "none"}`);
  if (setup.hasContainers) await assertChecked(device);
  return (bytes / MIB * DAY_MS / elapsedMs).toFixed(1);
}

/** Prints the table, and returns whether every device could be measured. */
async function compare({ countMs, settleMs }: Durations): Promise<boolean> {
  for (const system of CURRENT_SYSTEMS) await ensureImage(system, report);
  await using stack = new AsyncDisposableStack();
  const started: { setup: Setup; devices: Device[] }[] = [];
  for (const setup of SETUPS) {
    report(`starting: ${setup.title}`);
    const devices = [];
    for (const system of CURRENT_SYSTEMS) devices.push(await setup.start(system, stack));
    started.push({ setup, devices });
  }
  report(`waiting, and then counting until ${new Date(Date.now() + settleMs + countMs).toISOString()}`);
  await sleep(settleMs);
  const rows = await Promise.all(started.map(async ({ devices, setup }) => {
    const figures = await Promise.all(devices.map((device) =>
      measure(setup, device, countMs).catch((error) => {
        complain(`${setup.title} on ${device.system}: ${error}`);
        return FAILED;
      })
    ));
    return [setup.title, ...figures];
  }));
  const heading = [`MiB a day, from ${countMs / 1_000} s`, ...CURRENT_SYSTEMS];
  for (const cells of [heading, ...rows]) report(`| ${cells.join(" | ")} |`);
  return !rows.flat().includes(FAILED);
}

function complain(problem: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`bench: ${problem}\n`));
}

async function main(args: string[]): Promise<number> {
  if (args.includes("--help")) {
    report(USAGE);
    return 0;
  }
  const durations = parseDurations(args);
  if (typeof durations === "string") {
    complain(`${durations}`);
    return 64;
  }
  const problem = machineProblem(["git"]);
  if (problem !== undefined) {
    complain(`disk-writes ${problem}`);
    return 1;
  }
  return await compare(durations) ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main(Deno.args));
