/**
 * Repairs made while no updater is running: each archives a record that cannot be trusted and writes a new one.
 *
 * @module
 */
import { AGENT_UPGRADE_SCHEMA, type AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { type Architecture, bounded } from "../../contracts/core/formats.ts";
import type { UpdaterRecord } from "../../contracts/updater/journal.ts";
import { EMPTY_LEDGER } from "../../contracts/updater/ledger.ts";
import { CLOCK_EARLIEST_MS } from "../../contracts/core/limits.ts";
import { binaryPath, type ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { JOURNAL_CORRUPT } from "../../contracts/updater/updater_protocol.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { makeDirectoryDurably } from "../../lib/durable/fsync.ts";
import { acquireLock } from "../../lib/durable/process_lock.ts";
import { replaceFileWith } from "../../lib/durable/replace_file.ts";
import { EXIT_CODES } from "../../lib/program.ts";
import { installedDigest } from "../agent_upgrade/binaries.ts";
import { JournalStore } from "../agent_upgrade/journal_store.ts";
import { LedgerStore } from "../system_upgrade/ledger_store.ts";

const ARCHIVE_MODE = 0o600;

interface ReplacementChoice {
  readonly deviceId: string;
  readonly arch: Architecture;
  readonly version: string;
  readonly nowMs: number;
  /** A fresh UUID, so that the new journal matches no real upgrade attempt. */
  readonly attemptId: string;
}

interface InstalledDigest {
  readonly sha256: string;
  readonly sizeBytes: number;
}

/** Why the journal is corrupt, or undefined if it is intact. */
export async function journalCorruption(fs: FileSystem, paths: ManagedPaths): Promise<string | undefined> {
  try {
    await JournalStore.open(fs, paths);
    return undefined;
  } catch (error) {
    if (!isFleetError(error, "E_JOURNAL_CORRUPT")) throw error;
    return errorText(error);
  }
}

/**
 * Replaces a corrupt journal with one in the phase `rollback-failed` that names the chosen binary, so that an ordinary
 * repair can follow. The caller holds the updater's lock.
 *
 * @returns the path of the corrupt journal's archived copy
 * @throws {FleetError} `E_REPAIR_NO_BINARY`, without changing anything
 */
export async function replaceCorruptJournal(
  fs: FileSystem,
  paths: ManagedPaths,
  choice: ReplacementChoice,
): Promise<string> {
  const path = binaryPath(paths, choice.version);
  const installed = await installedDigest(fs, path, new AbortController().signal);
  if (installed === null || installed.sha256 === "") {
    throw new FleetError(`Cannot select version ${choice.version}: ${path} does not exist`, {
      code: "E_REPAIR_NO_BINARY",
    });
  }
  const archive = await archiveFile(fs, paths.journal, choice.nowMs) ?? paths.journal;
  await JournalStore.overwrite(fs, paths, buildReplacementRecord(choice, path, installed, archive));
  return archive;
}

/** Stands in for the id of a device that has yet to join. */
export const UNJOINED_ID = "unjoined";

/**
 * Makes up an upgrade attempt for an installed binary. Used when the journal must name an attempt, but has none for
 * that binary.
 */
export function standInAttempt(
  { deviceId, arch, version, attemptId }: Omit<ReplacementChoice, "nowMs">,
  { sha256, sizeBytes }: InstalledDigest,
): AgentUpgradeAttempt {
  return {
    schema: AGENT_UPGRADE_SCHEMA,
    attemptId,
    deviceId,
    targetVersion: version,
    arch,
    // This URL is never fetched. It uses the top-level domain `.invalid`, which RFC 2606 reserves.
    artifact: { url: "https://repair.invalid/", maxBytes: Math.max(1, sizeBytes), sha256 },
  };
}

function buildReplacementRecord(
  choice: ReplacementChoice,
  path: string,
  installed: InstalledDigest,
  archive: string,
): UpdaterRecord {
  const at = new Date(choice.nowMs).toISOString();
  const attempt = standInAttempt(choice, installed);
  return {
    history: [],
    transaction: {
      attempt,
      digest: canonicalDigest(attempt),
      phase: "rollback-failed",
      step: "none",
      previousPath: path,
      targetPath: path,
      startedAt: at,
      updatedAt: at,
      transitions: [{ phase: "rollback-failed", at, code: JOURNAL_CORRUPT }],
      finding: {
        reason: JOURNAL_CORRUPT,
        failureClass: "internal",
        error: bounded(`the journal was corrupt and is kept as ${archive}`),
      },
    },
  };
}

interface RenewLedgerCommand {
  readonly paths: ManagedPaths;
  readonly fs: FileSystem;
  readonly clock: Pick<Clock, "nowMs">;
  readonly progress: (text: string) => void;
}

/**
 * `fleet-updater repair --renew-ledger`: replaces the record of system upgrades (the ledger) if it is corrupt or its
 * clock is in the future. The new ledger refuses every upgrade attempt created until now, since any of them may already
 * have run.
 *
 * @throws {FleetError} `E_REPAIR_BUSY` while an updater is running, or `E_CLOCK_INSANE` if the clock was never set,
 * without changing anything
 */
export async function renewLedgerCommand({ paths, fs, clock, progress }: RenewLedgerCommand): Promise<number> {
  const nowMs = clock.nowMs();
  if (nowMs < CLOCK_EARLIEST_MS) throw renewalError("the clock was never set; set it first", "E_CLOCK_INSANE");
  await makeDirectoryDurably(fs, paths.stateDirectory, 0o700);
  const lock = await acquireLock(paths.updaterLock);
  if (lock === null) {
    throw renewalError("the updater is running; stop it first: systemctl stop fleet-updater", "E_REPAIR_BUSY");
  }
  try {
    const archive = await archiveFile(fs, paths.ledger, nowMs);
    await LedgerStore.overwrite(fs, paths, { ...EMPTY_LEDGER, clockMs: nowMs, lostUntilMs: nowMs });
    progress(archive === null ? "There was no ledger" : `The old ledger is kept as ${archive}`);
    progress("Start the updater now: systemctl start fleet-updater; earlier tasks will be refused as LedgerLost");
    return EXIT_CODES.ok;
  } finally {
    lock.release();
  }
}

function renewalError(message: string, code: string): FleetError {
  return new FleetError(`Cannot renew the ledger: ${message}`, { code, failureClass: "environment" });
}

/**
 * Saves a copy of an untrusted journal or ledger, and returns the copy's path, or null if there is no file. It does not
 * rename the file, because a missing file would mean that no upgrade ever ran.
 */
async function archiveFile(fs: FileSystem, path: string, nowMs: number): Promise<string | null> {
  const chunks = await fs.readChunks(path);
  if (chunks === null) return null;
  const archive = `${path}.corrupt-${new Date(nowMs).toISOString().replaceAll(/[:.]/g, "-")}`;
  await replaceFileWith(fs, archive, { mode: ARCHIVE_MODE }, async (file) => {
    for await (const chunk of chunks) await file.write(chunk);
  });
  return archive;
}
