/**
 * `fleet-updater repair`: recovers from `rollback-failed`, an agent that no longer starts, or a corrupt journal.
 * Without `--select` it changes nothing. The runbook is `docs/troubleshooting/repair.md`.
 *
 * @module
 */
import { decodeBytes, object } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { type Architecture, deviceId } from "../../contracts/core/formats.ts";
import { isRetrying } from "../../contracts/updater/journal.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { acquireLock } from "../../lib/durable/process_lock.ts";
import { printable, printableJsonLine } from "../../lib/printable.ts";
import { EXIT_CODES } from "../../lib/program.ts";
import { installedBinaries } from "../agent_upgrade/binaries.ts";
import type { OutputFormat } from "../command_line.ts";
import type { RepairReport } from "../repair/repair_service.ts";
import { journalCorruption, replaceCorruptJournal, UNJOINED_ID } from "../repair/replace_records.ts";
import { askRepair, ifRunning } from "./socket_client.ts";
import { EXIT_QUARANTINED, needsRoot, renderReport } from "./status.ts";

/** Time that root has to start the updater during the repair of a corrupt journal, in ms. */
export const REPAIR_UPDATER_WAIT_MS = 10 * 60_000;
/** Polling interval while waiting for root to start the updater, in ms. */
export const REPAIR_LOOK_AGAIN_MS = 250;

const MEMBERSHIP_MAX_BYTES = 4_096;

interface RepairCommand {
  readonly paths: ManagedPaths;
  readonly fs: FileSystem;
  readonly clock: Clock;
  /** The id from `updater.json`. Undefined on a device that uses a join token: its id is in the membership file. */
  readonly deviceId: string | undefined;
  readonly arch: Architecture;
  /** The agent version to switch to. `previous` stands for the previous agent that the journal names. */
  readonly select: string | undefined;
  readonly output: OutputFormat;
  readonly print: (text: string) => void;
  readonly progress: (text: string) => void;
  readonly signal: AbortSignal;
}

export async function repairCommand(command: RepairCommand): Promise<number> {
  const report = await liveReport(command);
  if (report !== null) return await repairLive(command, report);
  return await repairJournal(command);
}

/** Asks the running updater for its repair report. Returns null if no updater is listening. */
function liveReport({ paths, signal }: RepairCommand): Promise<RepairReport | null> {
  return ifRunning(askRepair(paths.repairSocket, { request: "show" }, signal));
}

async function repairLive(command: RepairCommand, before: RepairReport): Promise<number> {
  const { select, paths, progress, signal } = command;
  if (select === undefined) {
    show(command, before);
    const { quarantined, transaction } = before.state;
    const retrying = transaction !== null && isRetrying(transaction.status);
    if (!quarantined && !retrying) return needsRoot(before.state) ? EXIT_QUARANTINED : EXIT_CODES.ok;
    progress("To repair: fleet-updater repair --select previous (or --select VERSION of an installed binary)");
    return EXIT_QUARANTINED;
  }
  const version = select === "previous" ? previousVersion(before) : select;
  progress(`Selecting version ${version} and waiting until it is ready`);
  const joinedAs = await deviceIdOf(command);
  const after = await askRepair(paths.repairSocket, { request: "select", version, joinedAs }, signal);
  show(command, after);
  progress(`Repaired: version ${version} is ready, and new attempts are accepted again`);
  return EXIT_CODES.ok;
}

/**
 * Finds the device id to write into the journal. It must match the agent's, because the agent does not report an
 * upgrade that names another device.
 */
async function deviceIdOf({ deviceId: configured, fs, paths }: RepairCommand): Promise<string> {
  if (configured !== undefined) return configured;
  try {
    // Read only a regular file. The agent's user could replace it with a FIFO, and opening that would block forever.
    const isFile = (await fs.stat(paths.membership))?.kind === "file";
    const bytes = isFile ? await fs.readFile(paths.membership, MEMBERSHIP_MAX_BYTES) : null;
    return bytes === null ? UNJOINED_ID : decodeBytes(object({ deviceId }), bytes, MEMBERSHIP_MAX_BYTES).deviceId;
  } catch {
    return UNJOINED_ID;
  }
}

function previousVersion({ state, binaries }: RepairReport): string {
  const path = state.transaction?.previousPath;
  const found = binaries.find((binary) => binary.path === path);
  if (found !== undefined) return found.version;
  const problem = path === undefined ? "the journal names none" : `${path} is not installed`;
  throw new FleetError(`Cannot select the previous binary: ${problem}; choose another with --select VERSION`, {
    code: "E_REPAIR_NO_BINARY",
  });
}

/**
 * Repairs a corrupt journal, which keeps the updater from starting. Called when no updater answers. Throws if the
 * journal is intact, because the updater is then merely stopped.
 */
async function repairJournal(command: RepairCommand): Promise<number> {
  const { paths, fs, select, progress } = command;
  const lock = await acquireLock(paths.updaterLock);
  if (lock === null) {
    throw new FleetError("Cannot repair: the updater is not answering on its repair socket; restart it first", {
      code: "E_REPAIR_BUSY",
      failureClass: "environment",
    });
  }
  try {
    const corruption = await journalCorruption(fs, paths);
    if (corruption === undefined) {
      throw new FleetError("Cannot repair: the journal is intact but no updater is running; start the updater first", {
        code: "E_REPAIR_NOT_RUNNING",
        failureClass: "environment",
      });
    }
    progress(corruption);
    if (select === undefined || select === "previous") {
      await showBinaries(command);
      progress("To repair: fleet-updater repair --select VERSION of an installed binary that is known to run");
      return EXIT_QUARANTINED;
    }
    const archive = await replaceCorruptJournal(fs, paths, {
      deviceId: await deviceIdOf(command),
      arch: command.arch,
      version: select,
      nowMs: command.clock.nowMs(),
      attemptId: crypto.randomUUID(),
    });
    progress(`The corrupt journal is kept as ${archive}`);
  } finally {
    lock.release();
  }
  progress("Start the updater now (systemctl start fleet-updater, or your equivalent); waiting for it");
  return await repairLive(command, await waitForUpdater(command));
}

async function waitForUpdater(command: RepairCommand): Promise<RepairReport> {
  const { clock, signal } = command;
  return await withDeadline(REPAIR_UPDATER_WAIT_MS, "reach the updater after its start", async (waiting) => {
    for (;;) {
      const report = await liveReport(command);
      if (report !== null) return report;
      await clock.sleep(REPAIR_LOOK_AGAIN_MS, waiting);
    }
  }, { signal, clock });
}

async function showBinaries({ fs, paths, print, output }: RepairCommand): Promise<void> {
  const selectedPath = await fs.readLink(paths.agentLink);
  const found = { selectedPath, ...await installedBinaries(fs, paths) };
  if (output === "json") return print(printableJsonLine(found));
  print(
    [
      `selected   ${selectedPath ?? "nothing: the link does not exist"}`,
      "installed",
      ...found.binaries.map(({ version, path }) => `  ${version.padEnd(20)} ${path}`),
    ].map(printable).join("\n"),
  );
}

function show({ output, print }: RepairCommand, report: RepairReport): void {
  print(output === "json" ? printableJsonLine(report) : renderReport(report));
}
