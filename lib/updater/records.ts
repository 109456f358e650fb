/**
 * Reads the updater's two records, the journal and the ledger. The updater replaces each file whole, so a reader needs
 * no lock.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import {
  EMPTY_RECORD,
  JOURNAL_MAX_BYTES,
  RECORD_SCHEMA,
  recordOfAnyRoot,
  viewOf,
} from "../../contracts/updater/journal.ts";
import {
  EMPTY_LEDGER,
  LEDGER_MAX_BYTES,
  LEDGER_SCHEMA,
  ledgerDecoder,
  type LedgerEntry,
  statusOfRun,
} from "../../contracts/updater/ledger.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { AttemptOutcome, TransactionView } from "../../contracts/updater/updater_protocol.ts";
import { errnoError, type FileSystem } from "../durable/file_system.ts";
import { decodeJournal, type JournalReader } from "../durable/journal_codec.ts";
import { osFileSystem } from "../durable/os_file_system.ts";
import { splitPath } from "../durable/path.ts";

/** What a device's journal says about its agent upgrades. */
export interface DeviceJournal {
  /** The current or last upgrade, in detail; null if there has been none. */
  readonly transaction: TransactionView | null;
  /** How the last 64 upgrades ended, oldest first. Includes `transaction` once it has ended. */
  readonly history: readonly AttemptOutcome[];
}

/** What a device's ledger says about its system upgrades. */
export interface DeviceLedger {
  /** The current or last system upgrade, in detail; null if there has been none. */
  readonly run: SystemUpgradeStatus | null;
  /**
   * How the system upgrades ended, oldest first. Includes `run` once it has ended. The updater drops expired entries.
   */
  readonly entries: readonly LedgerEntry[];
  /** The ID of the boot during which packages were changed. A reboot is due while the device still has this boot ID. */
  readonly rebootOwedBootId?: string;
}

/**
 * Reads a device's journal of agent upgrades, and verifies its size, checksum and fields. Only root can read the file on
 * a device. The updater need not be running. A device that has never upgraded has an empty journal. A copy must be exact:
 * even new line endings make it count as damaged.
 *
 * @param source The file's path, or its bytes. Default this device's journal
 * @throws {FleetError} `E_JOURNAL_CORRUPT` if it is damaged or of a newer schema; `E_FS_EACCES` without permission;
 * `E_FS_ENOENT` for a wrong path
 */
export async function readJournal(source: string | Uint8Array = managedPaths().journal): Promise<DeviceJournal> {
  const reader = { schema: RECORD_SCHEMA, body: recordOfAnyRoot, maxBytes: JOURNAL_MAX_BYTES };
  const { transaction, history } = await readBody("journal", source, reader) ?? EMPTY_RECORD;
  return { transaction: transaction && viewOf(transaction), history: [...history] };
}

/**
 * Reads a device's ledger of system upgrades, and verifies its size, checksum and fields. Only root can read the file on
 * a device. The updater need not be running. A device that has never run a system upgrade has an empty ledger,
 * because the ledger does not list reboot tasks.
 *
 * @param source The file's path, or its bytes. Default this device's ledger
 * @throws {FleetError} `E_LEDGER_CORRUPT` if it is damaged or of a newer schema; `E_FS_EACCES` without permission;
 * `E_FS_ENOENT` for a wrong path
 */
export async function readLedger(source: string | Uint8Array = managedPaths().ledger): Promise<DeviceLedger> {
  const reader = { schema: LEDGER_SCHEMA, body: ledgerDecoder, maxBytes: LEDGER_MAX_BYTES };
  const path = typeof source === "string" ? source : undefined;
  const ledger = await withLedgerErrors(path, readBody("ledger", source, reader));
  const { run, entries, rebootOwedBootId } = ledger ?? EMPTY_LEDGER;
  return defined({ run: run && statusOfRun(run), entries: [...entries], rebootOwedBootId });
}

/** Reads and verifies the body of the journal or the ledger. Null if the updater has not written the record yet. */
async function readBody<T>(
  name: "journal" | "ledger",
  source: string | Uint8Array,
  reader: JournalReader<T>,
): Promise<T | null> {
  if (source instanceof Uint8Array) return decodeJournal(source, reader).body;
  // Catch a mistake of callers without a type checker: passing a URL, or the file's text, instead of a path.
  if (typeof source !== "string" || source.startsWith('{"')) {
    throw new TypeError(`Cannot read the ${name}: pass the file's path as a string, or its bytes as a Uint8Array`);
  }
  const record = { name, path: source, maxBytes: reader.maxBytes };
  const bytes = await readRecord(osFileSystem, record).catch(explainDenoPermission);
  if (bytes !== null) return decodeJournal(bytes, reader).body;
  // A missing file counts as empty only at the updater's usual path, in the folder that it creates at its first start.
  // A mistyped path must not look like a device without upgrades.
  const { directory } = splitPath(source);
  const isUpdatersPath = source.endsWith(managedPaths()[name]) && await osFileSystem.stat(directory) !== null;
  if (!isUpdatersPath) throw errnoError("ENOENT", `read the ${name} ${source}`);
  return null;
}

/**
 * Rethrows an error, and adds advice if Deno has denied the read. Deno's own permission error would otherwise look like
 * one from the file's mode, which would puzzle a user who is root.
 */
function explainDenoPermission(error: unknown): never {
  const cause = isFleetError(error, "E_FS_EACCES") ? error.cause : undefined;
  if (!(cause instanceof Error) || cause.name !== "NotCapable") throw error;
  throw new FleetError(`${errorText(error)}: run Deno with --allow-read`, { code: "E_FS_EACCES", cause });
}

/**
 * The bytes of a record, or null if there is no file.
 *
 * @throws {FleetError} `E_JOURNAL_CORRUPT` if the file is too large
 */
export async function readRecord(
  fs: FileSystem,
  { name, path, maxBytes }: { readonly name: string; readonly path: string; readonly maxBytes: number },
): Promise<Uint8Array | null> {
  try {
    return await fs.readFile(path, maxBytes);
  } catch (error) {
    if (!isFleetError(error, "E_FS_TOO_LARGE")) throw error;
    throw new FleetError(`Cannot trust the ${name} ${path}: it is larger than ${maxBytes} bytes`, {
      code: "E_JOURNAL_CORRUPT",
      cause: error,
    });
  }
}

/** The ledger shares the journal's codec, whose errors name the journal. This turns them into `E_LEDGER_CORRUPT`. */
export async function withLedgerErrors<T>(path: string | undefined, reading: Promise<T>): Promise<T> {
  try {
    return await reading;
  } catch (error) {
    if (!isFleetError(error, "E_JOURNAL_CORRUPT")) throw error;
    const problem = errorText(error).replace(/^Cannot trust the (?:journal|ledger)(?: \S+)?: /, "");
    const ledger = path === undefined ? "ledger" : `ledger ${path}`;
    throw new FleetError(`Cannot trust the ${ledger}: ${problem}`, {
      code: "E_LEDGER_CORRUPT",
      failureClass: "internal",
      cause: error,
    });
  }
}
