/**
 * `fleet-updater idle`: whether `install.sh` may replace the updater. Asks the running updater, or reads the journal
 * and the ledger if there is none. `install.sh` acts on the exit code.
 *
 * @module
 */
import { type AgentUpgradeStatus, isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { isActive, isQuarantined, isRetrying, statusOf } from "../../contracts/updater/journal.ts";
import { isUpgrading } from "../../contracts/updater/ledger.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { isTerminalSystemPhase } from "../../contracts/updater/system_upgrade.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { printable } from "../../lib/printable.ts";
import { EXIT_CODES } from "../../lib/program.ts";
import { readUpdaterStatus } from "../../lib/updater/status.ts";
import { JournalStore } from "../agent_upgrade/journal_store.ts";
import { currentBootId } from "../services/processes.ts";
import { LedgerStore } from "../system_upgrade/ledger_store.ts";
import { ifRunning } from "./socket_client.ts";
import { EXIT_QUARANTINED } from "./status.ts";

/** Exit code of `idle` while an upgrade is in progress. */
export const EXIT_ACTIVE = 4;

interface Activity {
  readonly active: boolean;
  readonly quarantined: boolean;
  /** The current or last agent upgrade. */
  readonly upgrade?: AgentUpgradeStatus | undefined;
  /** Whether a system upgrade is in progress. */
  readonly system?: boolean;
  /** Whether a task is rebooting the device. */
  readonly rebooting?: boolean;
}

/**
 * Prints one line and returns the exit code: 0 if idle, {@link EXIT_QUARANTINED} if the device needs repair or keeps
 * retrying a rollback, {@link EXIT_ACTIVE} during any other upgrade, and 78 if the journal is corrupt.
 */
export async function idleCommand(
  paths: ManagedPaths,
  fs: FileSystem,
  print: (text: string) => void,
  signal: AbortSignal,
  bootId: string | undefined = currentBootId(),
): Promise<number> {
  let activity: Activity;
  try {
    activity = await liveActivity(paths, signal) ?? await journaledActivity(paths, fs, bootId);
  } catch (error) {
    if (!isFleetError(error, "E_JOURNAL_CORRUPT")) throw error;
    print(printable(errorText(error)));
    return EXIT_CODES.configuration;
  }
  const { active, quarantined, rebooting = false, system = false, upgrade } = activity;
  const which = upgrade === undefined ? "" : ` to ${upgrade.targetVersion} (${upgrade.phase})`;
  const retrying = upgrade !== undefined && upgrade.phase === "rolling-back" && isRetrying(upgrade);
  if (quarantined) print(`quarantined: the upgrade${which} needs fleet-updater repair`);
  else if (retrying) {
    print(printable(`waiting: the upgrade${which} is still trying to restore the previous agent: ${upgrade.detail}`));
  } else if (system) print("busy: a system upgrade is under way");
  else if (rebooting) print("busy: a reboot is under way");
  else if (active) print(`busy: an upgrade${which} is under way`);
  else print(upgrade === undefined ? "idle: no upgrade yet" : `idle: the upgrade${which} is over`);
  return quarantined || retrying ? EXIT_QUARANTINED : active ? EXIT_ACTIVE : EXIT_CODES.ok;
}

async function liveActivity(paths: ManagedPaths, signal: AbortSignal): Promise<Activity | null> {
  const state = await ifRunning(readUpdaterStatus(paths.updaterSocket, { signal }));
  if (state === null) return null;
  const { busy, quarantined, reboot, transaction, systemUpgrade } = state;
  return {
    active: busy || (transaction !== null && !isTerminalPhase(transaction.status.phase)),
    quarantined,
    upgrade: transaction?.status,
    // An upgrade that only waits for its trial leaves the updater idle.
    system: busy && systemUpgrade !== undefined && !isTerminalSystemPhase(systemUpgrade.phase),
    rebooting: reboot !== undefined && reboot.error === undefined,
  };
}

async function journaledActivity(
  paths: ManagedPaths,
  fs: FileSystem,
  bootId: string | undefined,
): Promise<Activity> {
  const record = await JournalStore.read(fs, paths);
  if (await isSystemUpgrading(paths, fs, bootId)) return { active: true, quarantined: false, system: true };
  const { transaction } = record;
  if (transaction === null) return { active: false, quarantined: false };
  return { active: isActive(record), quarantined: isQuarantined(record), upgrade: statusOf(transaction) };
}

/**
 * Whether the ledger (the record of system upgrades) shows one in progress, which blocks `install.sh`.
 *
 * An upgrade from an earlier boot does not count, even if no updater has recorded its end: the updater may be unable to
 * start until it is reinstalled. A corrupt ledger does not count either, since it disables system upgrades.
 */
async function isSystemUpgrading(paths: ManagedPaths, fs: FileSystem, bootId: string | undefined): Promise<boolean> {
  try {
    const ledger = await LedgerStore.read(fs, paths);
    return isUpgrading(ledger) && (bootId === undefined || ledger.run?.bootId === bootId);
  } catch (error) {
    if (isFleetError(error, "E_LEDGER_CORRUPT")) return false;
    throw error;
  }
}
