/**
 * When the updater deletes old agents: at its start and after each upgrade, but never under a running `install.sh`.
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

/** Runs until the signal aborts or the machine stops. A failed upgrade counts too, because it may leave its candidate. */
export async function keepDeletingOldAgents(options: OldAgentsOptions, signal: AbortSignal): Promise<void> {
  const { machine, clock, isInstalling } = options;
  while (!signal.aborted && !machine.stopping) {
    // install.sh puts its agent in place, restarts the updater, and only then selects that agent.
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

/** Whether `install.sh` holds its lock. So does the trial of a packaged updater. */
export async function isInstallerRunning({ runDirectory }: ManagedPaths): Promise<boolean> {
  const path = `${runDirectory}-setup.lock`;
  try {
    if (await osFileSystem.stat(path) === null) return false;
    const lock = await acquireLock(path);
    lock?.release();
    return lock === null;
  } catch (error) {
    // An installer can hardly hold a lock that cannot be taken, and the disk must not fill up because of it.
    if (!isFleetError(error)) throw error;
    return false;
  }
}
