/**
 * The operating system of a demo's device: apt and reboots behind the updater's ports. It runs no command, and writes
 * one file below the device's root.
 *
 * @module
 */
import type { Inventory } from "../../contracts/devices/inventory.ts";
import { pause } from "../../lib/async.ts";
import { systemClock } from "../../lib/deadline.ts";
import type { OperatingSystem } from "../../updater/commands/serve.ts";
import type { BootFallback, PackageManager, StepResult, UpgradeHost } from "../../updater/system_upgrade/ports.ts";
import { SimulatedJournal } from "./simulated_journal.ts";

/** The updater exits with this to have the demo reboot its device. No real updater does. */
export const REBOOT_EXIT_CODE = 100;
/** How long a step takes, in ms: enough for the agent to report it. */
const STEP_MS = 500;
const ARCHIVE_BYTES = 70 * 2 ** 20;

interface Boot {
  readonly bootId: string;
  /** System upgrades so far. The mirror always has the next kernel, so every system upgrade has work to do. */
  readonly count: number;
}

const NO_FALLBACK: BootFallback = {
  isActive: () => Promise.resolve(false),
  risksOf: () => Promise.resolve([]),
  activate: () => Promise.resolve({ active: false }),
  release: () => Promise.resolve(),
};

export async function simulatedSystem(root: string): Promise<OperatingSystem> {
  const bootFile = `${root}/simulated-boot.json`;
  const { bootId, count }: Boot = await Deno.readTextFile(bootFile).then(JSON.parse, () => newBoot(bootFile, 0));
  const logs = await SimulatedJournal.open(root, bootId, kernelOf(count));
  const hostWithKernel = (next: number): UpgradeHost => ({
    spaces: () => Promise.resolve([{ path: "/", device: 1, freeBytes: 2 ** 34 }]),
    isRebootDue: () => Promise.resolve(false),
    reboot: async (signal) => {
      await step(signal);
      await newBoot(bootFile, next);
      return Deno.exit(REBOOT_EXIT_CODE);
    },
  });
  return {
    logs,
    readInventory: () => simulatedInventory(root),
    readMachine: () => ({ memMiB: 1_400, tempC: 48 }),
    boot: { bootId, kernel: kernelOf(count) },
    host: hostWithKernel(count),
    steps: { packages: simulatedApt(count, logs), fallback: NO_FALLBACK, host: hostWithKernel(count + 1) },
  };
}

/** Numbered like the device, whose folder ends in its number. The addresses are those reserved for examples. */
function simulatedInventory(root: string): Inventory {
  const number = /\d$/.exec(root)?.[0] ?? "0";
  return {
    addresses: [`192.0.2.1${number}`],
    macAddresses: [`00:00:5e:00:53:0${number}`],
    model: "Simulated Till",
    serialNumber: `SIM-100${number}`,
    memoryBytes: 2 ** 31,
  };
}

function simulatedApt(reboots: number, logs: SimulatedJournal): PackageManager {
  const plan = {
    upgraded: [{ name: "simulated-libssl", from: `3.0.${reboots}`, to: `3.0.${reboots + 1}` }],
    installed: [{ name: `linux-image-${kernelOf(reboots + 1)}`, to: "1" }],
    removed: [],
    kept: [],
    keptCount: 0,
  };
  return {
    inspect: () => Promise.resolve({ ok: true, value: { unfinished: [], readOnly: [] } }),
    refresh: (signal) => step(signal).then(() => ({ ok: true, value: {} })),
    simulate: () =>
      Promise.resolve({ ok: true, value: { plan, archiveBytes: ARCHIVE_BYTES, downloadBytes: ARCHIVE_BYTES } }),
    download: step,
    configure: (_, signal) => step(signal),
    upgrade: async (_, signal) => {
      const packages = [...plan.upgraded, ...plan.installed];
      await logs.write("system-upgrade", packages.map(({ name, to }) => `Setting up ${name} (${to}) ...`));
      return await step(signal);
    },
    removeOldKernels: () => Promise.resolve(),
    tidy: () => Promise.resolve(),
  };
}

async function step(signal: AbortSignal): Promise<StepResult> {
  await pause(systemClock, STEP_MS, signal);
  signal.throwIfAborted();
  return { ok: true, value: undefined };
}

function kernelOf(reboots: number): string {
  return `6.1.0-${reboots + 1}-simulated`;
}

async function newBoot(file: string, count: number): Promise<Boot> {
  const boot = { bootId: crypto.randomUUID(), count };
  await Deno.writeTextFile(file, JSON.stringify(boot));
  return boot;
}
