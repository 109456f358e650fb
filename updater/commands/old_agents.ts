/**
 * Deletes old agents when the updater starts and after each upgrade. Postpones that while `install.sh` is running.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { acquireLock } from "../../lib/durable/process_lock.ts";
import type { AgentUpgradeMachine } from "../agent_upgrade/machine.ts";

/** Interval between checks whether `install.sh` has finished, in ms. */
const INSTALLER_POLL_MS = 5_000;

interface OldAgentsOptions {
  readonly machine: AgentUpgradeMachine;
  readonly clock: Clock;
  readonly isInstalling: () => Promise<boolean>;
}

/**
 * Deletes old agents now and after each upgrade, until the signal aborts or the state machine stops. Failed upgrades
 * count too, because they may leave the new binary on disk.
 */
export async function keepDeletingOldAgents(options: OldAgentsOptions, signal: AbortSignal): Promise<void> {
  const { machine, clock, isInstalling } = options;
  while (!signal.aborted && !machine.stopping) {
    // Wait for install.sh. It puts its agent in place, restarts the updater, and only then selects that agent. Until
    // then the new agent looks unused, and could be deleted.
    if (await isInstalling()) {
      await pause(clock, INSTALLER_POLL_MS, signal);
      continue;
    }
    const { record } = machine;
    await machine.deleteOldAgents();
    await machine.until((now) => now !== record, signal);
    await machine.idle(signal);
  }
}

/** Whether the setup lock is held: by `install.sh`, or by `takeover.sh` while a packaged updater is in its smoke test. */
export async function isInstallerRunning({ runDirectory }: ManagedPaths): Promise<boolean> {
  const path = `${runDirectory}-setup.lock`;
  try {
    if (await osFileSystem.stat(path) === null) return false;
    const lock = await acquireLock(path);
    lock?.release();
    return lock === null;
  } catch (error) {
    // If the lock file is unusable, an installer is unlikely to hold it. Assume that none is running, because otherwise
    // old agents would never be deleted and would fill the disk.
    if (!isFleetError(error)) throw error;
    return false;
  }
}
