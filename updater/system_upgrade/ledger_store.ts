/**
 * Where the updater keeps the ledger, whose format is in `contracts/updater/ledger.ts`.
 *
 * @module
 */
import {
  EMPTY_LEDGER,
  type Ledger,
  LEDGER_MAX_BYTES,
  LEDGER_SCHEMA,
  ledgerDecoder,
} from "../../contracts/updater/ledger.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { withLedgerErrors } from "../../lib/updater/records.ts";
import { type RecordFormat, RecordStore } from "../machine/record_store.ts";

/**
 * Number of ledger writes for which disk space is preallocated. An upgrade needs no more writes than this once it has
 * started to change packages.
 */
export const LEDGER_RESERVE_SLOTS = 11;

function formatOf(paths: ManagedPaths): RecordFormat<Ledger> {
  return {
    name: "ledger",
    path: paths.ledger,
    reserveDirectory: paths.ledgerReserveDirectory,
    reserveSlots: LEDGER_RESERVE_SLOTS,
    maxBytes: LEDGER_MAX_BYTES,
    schema: LEDGER_SCHEMA,
    decoder: ledgerDecoder,
    empty: EMPTY_LEDGER,
  };
}

export type LedgerStore = RecordStore<Ledger>;

/** The ledger's {@link RecordStore}. `open` and `read` throw `E_LEDGER_CORRUPT`. */
export const LedgerStore = {
  open: (fs: FileSystem, paths: ManagedPaths) => withLedgerErrors(paths.ledger, RecordStore.open(fs, formatOf(paths))),
  read: (fs: FileSystem, paths: ManagedPaths) => withLedgerErrors(paths.ledger, RecordStore.read(fs, formatOf(paths))),
  overwrite: (fs: FileSystem, paths: ManagedPaths, ledger: Ledger) =>
    RecordStore.overwrite(fs, formatOf(paths), ledger),
};
