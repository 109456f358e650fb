/**
 * Helps a new updater from a Debian package take over from the running one. `deploy/debian/takeover.sh` directs the
 * takeover (docs/design/decisions.md#upgrading-the-updater).
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { isActive } from "../../contracts/updater/journal.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { printable } from "../../lib/printable.ts";
import { EXIT_CODES } from "../../lib/program.ts";
import { JournalStore } from "../agent_upgrade/journal_store.ts";
import { resolveAccounts, type UpdaterConfig } from "../config.ts";
import { LedgerStore } from "../system_upgrade/ledger_store.ts";
import { EXIT_ACTIVE } from "./idle.ts";

/** How often an updater checks whether its smoke test has ended, in ms. The test itself lasts 30 s. */
const SMOKE_TEST_POLL_MS = 500;
/**
 * Maximum size of the file in which `takeover.sh` says why a new updater did not take over, in bytes. The script writes
 * one line of under 500 bytes.
 */
export const PACKAGE_PROBLEM_MAX_BYTES = 1_024;

/**
 * `fleet-updater check`: checks whether this build could replace the running updater. It changes nothing, prints one
 * line and returns the exit code.
 */
export async function checkCommand(
  paths: ManagedPaths,
  fs: FileSystem,
  config: UpdaterConfig,
  print: (text: string) => void,
): Promise<number> {
  try {
    await resolveAccounts(config);
    await LedgerStore.read(fs, paths);
    if (isActive(await JournalStore.read(fs, paths))) {
      print("busy: the updater that began the agent upgrade must finish it");
      return EXIT_ACTIVE;
    }
  } catch (error) {
    if (!isFleetError(error)) throw error;
    print(printable(errorText(error)));
    return EXIT_CODES.configuration;
  }
  print("ok: the configuration, journal and ledger are readable");
  return EXIT_CODES.ok;
}

/** Resolves when the file that marks this updater's smoke test is gone, or the signal aborts. */
export async function waitForSmokeTestEnd(
  marker: string,
  fs: FileSystem,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted && await fs.stat(marker).catch(() => null) !== null) {
    await pause(clock, SMOKE_TEST_POLL_MS, signal);
  }
}

/**
 * Reads why the updater from the installed package has failed to take over in this boot. Undefined if no failure is
 * recorded.
 */
export async function readPackageProblem(paths: ManagedPaths, fs: FileSystem): Promise<string | undefined> {
  try {
    const bytes = await fs.readFile(`${paths.runDirectory}/package-problem`, PACKAGE_PROBLEM_MAX_BYTES);
    return bytes === null ? undefined : bounded(printable(new TextDecoder().decode(bytes).trim())) || undefined;
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return bounded(errorText(error));
  }
}
