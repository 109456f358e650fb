/**
 * A machine whose disk, packages and reboots are simulated, and whose part of the updater that upgrades the system is the
 * real one. One *life* is the updater's process from its start until it is killed, has nothing to do, or the machine goes
 * down for a reboot.
 *
 * @module
 */
import { type ManagedPaths, managedPaths } from "../../contracts/core/managed_paths.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import { silentLogger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import type { BootFallback, PackageManager, StepResult, UpgradeHost } from "../../updater/system_upgrade/ports.ts";
import { openSystemUpgrades, type SystemUpgradeAnswer } from "../../updater/system_upgrade/system_upgrade_service.ts";
import { sampleSystemAttempt } from "../samples/ledger_samples.ts";
import { MemoryFileSystem } from "../fakes/memory_file_system.ts";
import { type Gate, gatedFileSystem } from "./gated_file_system.ts";
import { fastClock } from "./simulated_device.ts";

/** Paths of the machine. */
export const PATHS: ManagedPaths = managedPaths("");
/** What is asked of it. */
export const ATTEMPT = sampleSystemAttempt();

/** What is tried on a machine. */
export interface MachineScenario {
  readonly name: string;
  /** Packages that an earlier run left unpacked. */
  readonly pending?: boolean;
  /** Whether those cannot be configured before their upgrade, as one of two that need the same version of one another. */
  readonly stuck?: boolean;
  /** Whether an earlier run left its boot fallback active. */
  readonly onFallback?: boolean;
  readonly nothingToDo?: boolean;
  /** Whether new settings come before the patches. */
  readonly hasSettings?: boolean;
  /** Whether the upgrade fails, with packages half done. */
  readonly breaks?: boolean;
  readonly rebootRefused?: boolean;
  /** How it ends when nothing is interrupted. */
  readonly ends: string;
}

type Change = "configure" | "settings" | "upgrade";

/** What of a machine outlives the updater; `boot` and `changes` do not outlive a boot. */
export interface Machine {
  boot: number;
  /** Changes of packages that were begun in this boot, by kind. */
  changes: Map<Change, "running" | "ended">;
  upgraded: boolean;
  unfinished: boolean;
  /** How often an upgrade was begun, ever. */
  upgradesBegun: number;
  /** Whether the patches began before new settings were installed. */
  patchedTooEarly: boolean;
  goingDown: boolean;
  /** Kernels that nothing needs: one is left from earlier, and each upgrade makes another one of the kernel that runs. */
  oldKernels: number;
  /** Whether one was removed between the first change of packages and the next boot. */
  removedTooEarly: boolean;
  onFallback: boolean;
  /** Whether the boot files were ever in use while packages could have left them half written. */
  exposed: boolean;
}

/** A machine before its upgrade. */
export function newMachine({ pending = false, onFallback = false }: MachineScenario): Machine {
  const unfinished = pending;
  const kernels = { oldKernels: 1, removedTooEarly: false, onFallback, exposed: false };
  return {
    boot: 1,
    changes: new Map(),
    upgraded: false,
    unfinished,
    upgradesBegun: 0,
    patchedTooEarly: false,
    goingDown: false,
    ...kernels,
  };
}

/** A copy, for a branch of what may happen. */
export function copyMachine(machine: Machine): Machine {
  return { ...machine, changes: new Map(machine.changes) };
}

/** The next boot: what ran is gone, and what it had not finished stays half done. */
export function bootAgain(machine: Machine): Machine {
  const cutShort = [...machine.changes.values()].includes("running");
  return {
    ...machine,
    boot: machine.boot + 1,
    changes: new Map(),
    unfinished: machine.unfinished || cutShort,
    goingDown: false,
  };
}

const FINE: StepResult = { ok: true, value: undefined };
const KERNEL = "6.1.0-28";

function failing(reason: "UpgradeFailed" | "RebootRefused"): StepResult<never> {
  return { ok: false, failure: { reason, failureClass: "policy", error: "it was made to fail" } };
}

function packagesOf(machine: Machine, scenario: MachineScenario, gate: Gate): PackageManager {
  /** As the adapter does it: begun at most once in a boot, and found again. */
  const change = async (kind: Change, finish: () => StepResult): Promise<StepResult> => {
    await gate(kind, "before");
    if (!machine.changes.has(kind)) {
      machine.changes.set(kind, "running");
      machine.exposed ||= !machine.onFallback;
      if (kind === "upgrade") machine.upgradesBegun++;
      machine.patchedTooEarly ||= kind === "upgrade" && scenario.hasSettings === true &&
        machine.changes.get("settings") !== "ended";
    }
    await gate(kind, "after");
    if (machine.changes.get(kind) === "running") finish();
    machine.changes.set(kind, "ended");
    const fails = { configure: scenario.stuck, settings: false, upgrade: scenario.breaks }[kind];
    return fails === true ? failing("UpgradeFailed") : FINE;
  };
  return {
    settings: {
      wantedVersion: () => Promise.resolve(scenario.hasSettings && !machine.changes.has("settings") ? "7" : undefined),
      mayOffer: () => Promise.resolve(false),
      takeSnapshot: () => Promise.resolve(FINE),
      changes: () => Promise.resolve(undefined),
      install: () => change("settings", () => FINE).then(() => ({ ok: true, value: undefined })),
    },
    inspect: () =>
      Promise.resolve({ ok: true, value: { readOnly: [], unfinished: machine.unfinished ? ["initramfs-tools"] : [] } }),
    refresh: () => Promise.resolve({ ok: true, value: {} }),
    simulate: () => {
      const upgraded = scenario.nothingToDo === true || machine.upgraded
        ? []
        : [{ name: "lab-app", from: "1", to: "2" }];
      const plan = { upgraded, installed: [], removed: [], kept: [], keptCount: 0 };
      return Promise.resolve({ ok: true, value: { plan, archiveBytes: 1_000, downloadBytes: 1_000 } });
    },
    download: () => Promise.resolve(FINE),
    configure: () =>
      change("configure", () => {
        machine.unfinished = scenario.stuck === true;
        return FINE;
      }),
    upgrade: () =>
      change("upgrade", () => {
        if (!machine.upgraded && scenario.breaks !== true) machine.oldKernels++;
        machine.upgraded = scenario.breaks !== true;
        machine.unfinished = scenario.breaks === true;
        return FINE;
      }),
    removeOldKernels: async () => {
      await gate("kernels", "before");
      machine.removedTooEarly ||= machine.changes.size > 0 || machine.onFallback;
      machine.oldKernels = 0;
      await gate("kernels", "after");
    },
    tidy: () => Promise.resolve(),
  };
}

function fallbackOf(machine: Machine, gate: Gate): BootFallback {
  const set = async (active: boolean) => {
    await gate("fallback", "before");
    machine.onFallback = active;
    machine.exposed ||= !active && bootAgain(machine).unfinished;
    await gate("fallback", "after");
  };
  return {
    isActive: () => Promise.resolve(machine.onFallback),
    risksOf: () => Promise.resolve([]),
    activate: () => set(true).then(() => ({ active: true })),
    release: () => set(false),
  };
}

/** How a life ended. */
export type MachineEnd =
  | { readonly kind: "idle"; readonly answer?: SystemUpgradeAnswer }
  | { readonly kind: "killed" }
  /** The machine goes down for a reboot. */
  | { readonly kind: "reboot" }
  /** The process ended itself: the state of its disk was unknown. */
  | { readonly kind: "fatal"; readonly error: unknown };

/** One life of the updater. */
export interface MachineLife {
  readonly disk: LinkedFileSystem;
  readonly machine: Machine;
  readonly scenario: MachineScenario;
  /** Whether the attempt is sent. */
  readonly send: boolean;
  readonly gate?: Gate;
}

/**
 * Lives one life. Where the gate never opens again the process counts as killed.
 *
 * @param life Disk, machine, scenario, gate
 * @param killed Resolves when the gate has closed for good
 */
export function liveOnMachine(life: MachineLife, killed: Promise<void> = new Promise(() => {})): Promise<MachineEnd> {
  const { disk, machine, scenario, send, gate = () => Promise.resolve() } = life;
  const ended = Promise.withResolvers<MachineEnd>();
  const host: UpgradeHost = {
    spaces: () => Promise.resolve([{ path: "/", device: 1, freeBytes: 2 ** 40 }]),
    isRebootDue: () => Promise.resolve(false),
    reboot: async () => {
      await gate("reboot", "before");
      if (scenario.rebootRefused === true) return failing("RebootRefused");
      machine.goingDown = true;
      ended.resolve({ kind: "reboot" });
      return await new Promise<never>(() => {});
    },
  };
  const run = async (): Promise<MachineEnd> => {
    const opened = await openSystemUpgrades({
      fs: gatedFileSystem(disk, gate),
      paths: PATHS,
      clock: fastClock(),
      log: silentLogger,
      deviceId: ATTEMPT.deviceId,
      lock: new Mutex(),
      agentSide: () => ({ active: false, quarantined: false }),
      onFatal: (error) => ended.resolve({ kind: "fatal", error }),
      context: { packages: packagesOf(machine, scenario, gate), host, fallback: fallbackOf(machine, gate) },
      boot: { bootId: `boot-${machine.boot}`, kernel: KERNEL },
    });
    opened.proceed();
    const answer = send ? await opened.request(ATTEMPT, ATTEMPT) : undefined;
    await opened.settled();
    await opened.refillReserve();
    return answer === undefined ? { kind: "idle" } : { kind: "idle", answer };
  };
  run().then(ended.resolve, (error) => ended.resolve({ kind: "fatal", error }));
  return Promise.race([ended.promise, killed.then((): MachineEnd => ({ kind: "killed" }))]);
}

/** A disk with an empty ledger and its reserve, all of it durable. */
export async function newDisk(scenario: MachineScenario): Promise<MemoryFileSystem> {
  const disk = new MemoryFileSystem();
  await disk.makeDirectory(PATHS.stateDirectory, 0o700);
  await liveOnMachine({ disk, machine: newMachine(scenario), scenario, send: false });
  disk.syncAll();
  return disk;
}

/** The ways in which a system upgrade goes. */
export const MACHINE_SCENARIOS: readonly MachineScenario[] = [
  { name: "upgrade with a reboot", ends: "succeeded Upgraded" },
  { name: "new settings before the patches", hasSettings: true, ends: "succeeded Upgraded" },
  { name: "packages pending from an earlier run", pending: true, ends: "succeeded Upgraded" },
  { name: "packages that only their upgrade fixes", pending: true, stuck: true, ends: "succeeded Upgraded" },
  {
    name: "pending packages that nothing fixes",
    nothingToDo: true,
    pending: true,
    stuck: true,
    breaks: true,
    ends: "failed UpgradeFailed",
  },
  { name: "nothing to do", nothingToDo: true, ends: "succeeded NothingToDo" },
  { name: "nothing but pending packages", nothingToDo: true, pending: true, ends: "succeeded Rebooted" },
  { name: "nothing but an active fallback", nothingToDo: true, onFallback: true, ends: "succeeded Rebooted" },
  { name: "an upgrade that breaks", breaks: true, ends: "failed UpgradeFailed" },
  { name: "a reboot that is refused", rebootRefused: true, ends: "failed RebootRefused" },
];
