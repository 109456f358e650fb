/**
 * The real operating system: its boot, apt and reboots. Only `main.ts` imports this, so the demo's updater contains no
 * code that could change the packages of its host or reboot it.
 *
 * @module
 */
import { type ManagedPaths, managedPaths } from "../../contracts/core/managed_paths.ts";
import { systemClock } from "../../lib/deadline.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { kernelBootId } from "../../lib/systemd/boot_id.ts";
import type { UpdaterBounds, UpdaterConfig } from "../config.ts";
import { journalctl } from "../host_logs/journalctl.ts";
import { machineInventory } from "../inventory/machine_inventory.ts";
import { machineReadings } from "../inventory/machine_readings.ts";
import { currentBootId } from "../services/processes.ts";
import { systemTool } from "../services/systemd/system_tool.ts";
import { AptPackageManager } from "../system_upgrade/apt/apt_package_manager.ts";
import { unitCommand } from "../system_upgrade/apt/unit_command.ts";
import { LinuxHost } from "../system_upgrade/linux_host.ts";
import type { StepContext } from "../system_upgrade/step_context.ts";
import { packageGuard } from "../system_upgrade/package_guard.ts";
import { PiBootFallback } from "../system_upgrade/raspberry_pi/boot_fallback.ts";
import { upgradeGuardScript } from "../system_upgrade/trial/guard_script.ts";
import { PackageTrial } from "../system_upgrade/trial/package_trial.ts";
import { ScriptGuard } from "../system_upgrade/trial/script_guard.ts";
import type { OperatingSystem } from "./serve.ts";

export async function linuxSystem(paths: ManagedPaths, config: UpdaterConfig, log: Logger): Promise<OperatingSystem> {
  const bootId = thisBootId();
  const host = config.services.kind === "systemd" ? systemdHost(paths, config.bounds ?? {}, log) : null;
  return {
    readInventory: machineInventory(systemClock),
    readMachine: machineReadings(systemClock),
    boot: bootId === undefined ? null : { bootId, kernel: Deno.osRelease() },
    host,
    steps: host && await aptSteps(host, paths, config.bounds ?? {}, log),
    logs: config.services.kind === "systemd" && bootId !== undefined
      ? journalctl(systemTool(systemClock), bootId)
      : null,
  };
}

/**
 * Returns the current boot id. It prefers the id that systemd passes in, because inside a container the unit's sandbox
 * may see the host's boot id.
 */
function thisBootId(): string | undefined {
  const fromUnit = Deno.env.get("FLEET_UPDATER_BOOT_ID") ?? "";
  return fromUnit === "" ? currentBootId() : kernelBootId(fromUnit);
}

const PROGRAMS = ["/usr/bin/apt-get", "/usr/bin/dpkg", "/usr/bin/systemd-run", "/usr/bin/timeout"] as const;

/** Creates the adapter that reboots this machine. Returns null unless the updater runs as root and without `--root`. */
function systemdHost(paths: ManagedPaths, bounds: UpdaterBounds, log: Logger): LinuxHost | null {
  // An updater with --root is a test, and must neither reboot the machine nor touch its packages.
  const isRooted = paths.stateDirectory !== managedPaths().stateDirectory;
  if (isRooted || Deno.uid() !== 0) return null;
  const tool = systemTool(systemClock);
  const command = unitCommand({ clock: systemClock, tool });
  return new LinuxHost({ fs: osFileSystem, clock: systemClock, log, bounds, tool, command, deviceOf });
}

/** Creates the adapters that a system upgrade needs. Returns null if apt or another required program is missing. */
async function aptSteps(
  host: LinuxHost,
  paths: ManagedPaths,
  bounds: UpdaterBounds,
  log: Logger,
): Promise<StepContext | null> {
  const options = { fs: osFileSystem, clock: systemClock, paths, log, bounds };
  for (const program of PROGRAMS) if (await osFileSystem.stat(program) === null) return null;
  const tool = systemTool(systemClock);
  const command = unitCommand({ clock: systemClock, tool });
  const packages = new AptPackageManager({ ...options, tool, command });
  const guard = new ScriptGuard({ ...options, command, tool, bootId: thisBootId(), script: upgradeGuardScript });
  return {
    packages,
    host,
    fallback: new PiBootFallback({ fs: osFileSystem, log, command, host }),
    settings: packageGuard({ fs: osFileSystem, log, command }),
    trial: await PackageTrial.open({ ...options, guard, packages, versions: packages.versions }),
  };
}

async function deviceOf(path: string): Promise<number | null> {
  try {
    return (await Deno.stat(path)).dev;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return null;
    throw error;
  }
}
