/**
 * Where the updater keeps the journal, whose format is in `contracts/updater/journal.ts`.
 *
 * @module
 */
import {
  EMPTY_RECORD,
  JOURNAL_MAX_BYTES,
  RECORD_SCHEMA,
  recordDecoder,
  type UpdaterRecord,
} from "../../contracts/updater/journal.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { type RecordFormat, RecordStore } from "../machine/record_store.ts";

/**
 * Number of files that are preallocated for journal writes on a full disk. Each such write consumes one file, and the
 * longest agent upgrade needs fewer than this to finish.
 */
export const JOURNAL_RESERVE_SLOTS = 12;

function formatOf(paths: ManagedPaths): RecordFormat<UpdaterRecord> {
  return {
    name: "journal",
    path: paths.journal,
    reserveDirectory: paths.reserveDirectory,
    reserveSlots: JOURNAL_RESERVE_SLOTS,
    maxBytes: JOURNAL_MAX_BYTES,
    schema: RECORD_SCHEMA,
    decoder: recordDecoder(paths),
    empty: EMPTY_RECORD,
  };
}

export type JournalStore = RecordStore<UpdaterRecord>;

/**
 * Reads and writes the journal, the updater's record of agent upgrades, through a {@link RecordStore}. `open` and
 * `read` throw `E_JOURNAL_CORRUPT` if the file is corrupt.
 */
export const JournalStore = {
  open: (fs: FileSystem, paths: ManagedPaths) => RecordStore.open(fs, formatOf(paths)),
  read: (fs: FileSystem, paths: ManagedPaths) => RecordStore.read(fs, formatOf(paths)),
  overwrite: (fs: FileSystem, paths: ManagedPaths, record: UpdaterRecord) =>
    RecordStore.overwrite(fs, formatOf(paths), record),
};
