/**
 * A record on disk: one checksummed document, replaced atomically.
 *
 * An upgrade must be able to record its end on a full disk, so the store keeps preallocated slots next to the file. A
 * slot is overwritten in place and renamed over the file, which needs no new blocks. Deleting one large file on demand
 * would not work: whatever is filling the disk would take the freed blocks first.
 *
 * A record with a newer schema counts as corrupt, because this updater might misread it.
 *
 * @module
 */
import type { Decoder } from "../../contracts/core/codec.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { errnoError, type FileSystem } from "../../lib/durable/file_system.ts";
import { makeDirectoryDurably, syncDirectory, syncFile } from "../../lib/durable/fsync.ts";
import { decodeJournal, encodeJournal } from "../../lib/durable/journal_codec.ts";
import { splitPath } from "../../lib/durable/path.ts";
import { removeStaleTemps, renameDurably, replaceFile } from "../../lib/durable/replace_file.ts";
import { readRecord } from "../../lib/updater/records.ts";

const FILE_MODE = 0o600;
const DIRECTORY_MODE = 0o700;

export interface RecordFormat<T> {
  /** The record's name in messages. */
  readonly name: string;
  readonly path: string;
  readonly reserveDirectory: string;
  readonly reserveSlots: number;
  readonly maxBytes: number;
  /** The schema version of the stored record. */
  readonly schema: number;
  readonly decoder: Decoder<T>;
  /** The record to use if the file does not exist. */
  readonly empty: T;
}

function isOutOfSpace(error: unknown): boolean {
  return isFleetError(error, "E_FS_ENOSPC") || isFleetError(error, "E_FS_EDQUOT");
}

/**
 * Keeps one record in a file that survives power cuts. Only the process that holds the updater's lock may write to it.
 */
export class RecordStore<T> {
  readonly #fs: FileSystem;
  readonly #format: RecordFormat<T>;
  #sequence: number;
  #slots: string[] = [];
  #problem: string | undefined;

  private constructor(fs: FileSystem, format: RecordFormat<T>, sequence: number) {
    this.#fs = fs;
    this.#format = format;
    this.#sequence = sequence;
  }

  /**
   * Reads the record, cleans up after a crash and counts the reserve slots. On an unwritable disk it still succeeds,
   * and the store's {@link problem} holds the write error.
   *
   * @throws {FleetError} `E_JOURNAL_CORRUPT`, without changing anything
   */
  static async open<T>(fs: FileSystem, format: RecordFormat<T>): Promise<{ store: RecordStore<T>; record: T }> {
    const bytes = await readRecord(fs, format);
    const found = decodeRecord(bytes, format);
    const store = new RecordStore(fs, format, found.seq);
    await store.#bestEffort(() => store.#cleanUp(bytes !== null));
    return { store, record: found.body };
  }

  /** Reads the record without writing. @throws {FleetError} `E_JOURNAL_CORRUPT` */
  static async read<T>(fs: FileSystem, format: RecordFormat<T>): Promise<T> {
    return decodeRecord(await readRecord(fs, format), format).body;
  }

  /** Replaces the file without reading it. For repairs only. */
  static async overwrite<T>(fs: FileSystem, format: RecordFormat<T>, record: T): Promise<void> {
    await new RecordStore(fs, format, 0).store(record);
  }

  /**
   * Makes a record durable: after any later crash, the disk holds this record or a newer one.
   *
   * @param options `spare`: on a full disk, skip the write rather than use the reserve
   * @throws {FleetError} `E_FSYNC` (fatal) if the disk's state is unknown. Any other error leaves the previous record
   * in place, including `E_JOURNAL_CORRUPT` for a record that would not decode.
   */
  async store(record: T, { spare = false }: { readonly spare?: boolean } = {}): Promise<void> {
    const { path, schema, maxBytes } = this.#format;
    const bytes = encodeJournal({ schema, seq: this.#sequence + 1, body: record }, maxBytes);
    // A record that does not decode would keep the updater from ever starting again.
    decodeRecord(bytes, this.#format);
    try {
      const stored = await this.#write(path, bytes, spare);
      if (stored) this.#sequence++;
      this.#problem = undefined;
    } catch (error) {
      this.#setProblem(error);
      throw error;
    }
  }

  /**
   * Replaces the record's file. On a full disk, it uses a preallocated file (a reserve slot). If the disk is full and
   * `spare` is set, it leaves the slot unused, skips the write and returns false.
   */
  async #write(path: string, bytes: Uint8Array, spare: boolean): Promise<boolean> {
    try {
      await replaceFile(this.#fs, path, bytes, { mode: FILE_MODE });
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
      if (spare) return false;
      await this.#storeFromReserve(bytes, error);
    }
    return true;
  }

  /** Why the last write failed. A full disk is not reported here while reserve slots remain to take the writes. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Sets {@link problem} if the disk has gone read-only. Writes nothing. */
  async checkWritable(): Promise<void> {
    await this.#bestEffort(async () => {
      for (const path of [this.#format.path, ...this.#slots.slice(0, 1)]) {
        await (await this.#fs.openExisting(path))?.close();
      }
    });
  }

  /** Whether all preallocated files (the reserve slots) exist. New upgrades are accepted only while they do. */
  get reserveComplete(): boolean {
    return this.#slots.length === this.#format.reserveSlots;
  }

  /** Recreates missing preallocated files, as far as the disk allows, and returns whether all of them now exist. */
  async refillReserve(): Promise<boolean> {
    const present = new Set(this.#slots);
    await this.#bestEffort(async () => {
      for (const slot of this.#allSlots()) {
        if (present.has(slot)) continue;
        // Write real zeros. Extending the file with truncate would make it sparse, and allocate no blocks.
        await replaceFile(this.#fs, slot, new Uint8Array(this.#format.maxBytes), { mode: FILE_MODE });
        this.#slots.push(slot);
      }
    });
    return this.reserveComplete;
  }

  async #bestEffort(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      if (!isOutOfSpace(error)) this.#setProblem(error);
    }
  }

  /**
   * Stores the message of a failed write. The message names the record's path, because the temporary file's name
   * varies, and a repeated failure should have the same text.
   */
  #setProblem(error: unknown): void {
    const { name, path } = this.#format;
    let problem = errorText(error);
    for (let at = error; at instanceof Error; at = at.cause) {
      if (!isFleetError(at) || !at.code.startsWith("E_FS_")) continue;
      problem = errnoError(at.code.slice("E_FS_".length), `write the ${name} ${path}`).message;
    }
    this.#problem = problem;
  }

  async #cleanUp(exists: boolean): Promise<void> {
    const { path, reserveDirectory } = this.#format;
    const { directory } = splitPath(path);
    await this.#countSlots();
    await makeDirectoryDurably(this.#fs, directory, DIRECTORY_MODE);
    await makeDirectoryDurably(this.#fs, reserveDirectory, DIRECTORY_MODE);
    // If the last updater was killed between rename and sync, the record is not durable yet.
    if (exists) await syncDirectory(this.#fs, directory);
    await removeStaleTemps(this.#fs, directory);
    await removeStaleTemps(this.#fs, reserveDirectory);
  }

  async #storeFromReserve(bytes: Uint8Array, cause: unknown): Promise<void> {
    for (let slot = this.#slots.pop(); slot !== undefined; slot = this.#slots.pop()) {
      const file = await this.#fs.openExisting(slot);
      if (file === null) continue;
      try {
        await file.write(bytes);
        await file.truncate(bytes.byteLength);
        await syncFile(file, slot);
      } finally {
        await file.close();
      }
      await renameDurably(this.#fs, slot, this.#format.path);
      return;
    }
    throw new FleetError(`Cannot write the ${this.#format.name}: the disk is full and its reserve is used up`, {
      code: "E_JOURNAL_NO_SPACE",
      retry: "transient",
      failureClass: "environment",
      cause,
    });
  }

  #allSlots(): string[] {
    const { reserveDirectory, reserveSlots } = this.#format;
    return Array.from(
      { length: reserveSlots },
      (_, index) => `${reserveDirectory}/slot-${String(index).padStart(2, "0")}`,
    );
  }

  async #countSlots(): Promise<void> {
    this.#slots = [];
    for (const slot of this.#allSlots()) {
      const info = await this.#fs.stat(slot);
      // Count only reserve slots of full size. Any other slot was in use during a power cut, and must be recreated.
      if (info?.kind === "file" && info.sizeBytes === this.#format.maxBytes) this.#slots.push(slot);
    }
  }
}

function decodeRecord<T>(bytes: Uint8Array | null, format: RecordFormat<T>): { seq: number; body: T } {
  if (bytes === null) return { seq: 0, body: format.empty };
  return decodeJournal(bytes, { schema: format.schema, body: format.decoder, maxBytes: format.maxBytes });
}

/** Attaches as many of the newest output lines as fit in `maxBytes` of JSON, so that the report fits in a record. */
export function withLastLines<Report extends { lastLines?: readonly string[] }>(
  report: Report,
  lines: readonly string[],
  maxBytes: number,
): Report {
  for (let first = 0; first < lines.length; first++) {
    const whole = { ...report, lastLines: lines.slice(first) };
    if (new TextEncoder().encode(JSON.stringify(whole)).byteLength <= maxBytes) return whole;
  }
  return report;
}
