/**
 * A record on disk: one checksummed document, replaced whole (DESIGN 5, Journal; docs/decisions/0004).
 *
 * A full disk must not stop what has begun, since its end has to be recorded. The store therefore keeps preallocated
 * slots beside the file: a slot is overwritten in place and renamed over the file, which needs no new block. One large
 * file that is deleted on demand would not do, because whoever fills the disk takes the freed blocks first.
 *
 * @module
 */
import type { Decoder } from "../../contracts/codec.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/errors.ts";
import { errnoError, type FileSystem } from "../../lib/durable/file_system.ts";
import { makeDirectoryDurably, syncDirectory, syncFile } from "../../lib/durable/fsync.ts";
import { decodeJournal, encodeJournal } from "../../lib/durable/journal_codec.ts";
import { removeStaleTemps, renameDurably, replaceFile, splitPath } from "../../lib/durable/replace_file.ts";

const FILE_MODE = 0o600;
const DIRECTORY_MODE = 0o700;

/** What a record is, and where it stands. */
export interface RecordFormat<T> {
  /** What a person calls it. */
  readonly name: string;
  readonly path: string;
  readonly reserveDirectory: string;
  readonly reserveSlots: number;
  readonly maxBytes: number;
  /** Version of the body. */
  readonly schema: number;
  readonly decoder: Decoder<T>;
  /** What a missing file means. */
  readonly empty: T;
}

function isOutOfSpace(error: unknown): boolean {
  return isFleetError(error, "E_FS_ENOSPC") || isFleetError(error, "E_FS_EDQUOT");
}

/** A record of one device. One process holds it at a time, under the updater's lock. */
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
   * Reads the record, removes what a crash left beside it, and counts the reserve. A disk that takes no writes keeps nobody
   * from reading: {@link RecordStore.problem} then says so.
   *
   * @param fs The file system
   * @param format What the record is
   * @throws {FleetError} `E_JOURNAL_CORRUPT` when there is a file that cannot be trusted; nothing is changed then
   */
  static async open<T>(fs: FileSystem, format: RecordFormat<T>): Promise<{ store: RecordStore<T>; record: T }> {
    const bytes = await readRecord(fs, format);
    const found = decodeRecord(bytes, format);
    const store = new RecordStore(fs, format, found.seq);
    await store.#trying(() => store.#tidy(bytes !== null));
    return { store, record: found.body };
  }

  /**
   * Reads the record and changes nothing: for looking at it while no updater runs.
   *
   * @param fs The file system
   * @param format What the record is
   * @throws {FleetError} `E_JOURNAL_CORRUPT`
   */
  static async read<T>(fs: FileSystem, format: RecordFormat<T>): Promise<T> {
    return decodeRecord(await readRecord(fs, format), format).body;
  }

  /**
   * Puts a record where a file stands that cannot be trusted: for repairs by root only.
   *
   * @param fs The file system
   * @param format What the record is
   * @param record The record
   */
  static async overwrite<T>(fs: FileSystem, format: RecordFormat<T>, record: T): Promise<void> {
    await new RecordStore(fs, format, 0).store(record);
  }

  /**
   * Makes a record durable. When it returns, a crash at any later moment finds this record or a later one.
   *
   * @param record The record
   * @param options `spare`: a full disk keeps the record before, instead of using the reserve. Default false
   * @throws {FleetError} `E_FSYNC` (fatal) when it cannot be known what is on the disk; any other error leaves the
   * previous record in place, as `E_JOURNAL_CORRUPT` does for a record that its own reader would refuse
   */
  async store(record: T, { spare = false }: { readonly spare?: boolean } = {}): Promise<void> {
    const { path, schema, maxBytes } = this.#format;
    const bytes = encodeJournal({ schema, seq: this.#sequence + 1, body: record }, maxBytes);
    // What could not be read again would take the updater from the device: the record before stays instead.
    decodeRecord(bytes, this.#format);
    try {
      const stored = await this.#write(path, bytes, spare);
      if (stored) this.#sequence++;
      this.#problem = undefined;
    } catch (error) {
      throw this.#noted(error);
    }
  }

  /** @returns whether the bytes are there; a full disk may keep those before */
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

  /** Why the disk took no write the last time; undefined once it has taken one, and on a disk that is only full. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Finds out, without a write, whether the disk has gone read-only; {@link RecordStore.problem} says it. */
  async look(): Promise<void> {
    await this.#trying(async () => {
      for (const path of [this.#format.path, ...this.#slots.slice(0, 1)]) {
        await (await this.#fs.openExisting(path))?.close();
      }
    });
  }

  /** Whether every slot is there: without them no new attempt is admitted. */
  get reserveComplete(): boolean {
    return this.#slots.length === this.#format.reserveSlots;
  }

  /** Makes missing slots. @returns whether the reserve is complete; a disk that takes no writes is no error here */
  async refillReserve(): Promise<boolean> {
    const present = new Set(this.#slots);
    await this.#trying(async () => {
      for (const slot of this.#allSlots()) {
        if (present.has(slot)) continue;
        // Written, not truncated to size: only written blocks are allocated.
        await replaceFile(this.#fs, slot, new Uint8Array(this.#format.maxBytes), { mode: FILE_MODE });
        this.#slots.push(slot);
      }
    });
    return this.reserveComplete;
  }

  /** Does what the disk may refuse to do, without harm. */
  async #trying(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      if (!isOutOfSpace(error)) this.#noted(error);
    }
  }

  /** Keeps what is wrong with the disk, in the same words each time, though each write has a temporary file of its own. */
  #noted(error: unknown): unknown {
    const { name, path } = this.#format;
    let problem = errorText(error);
    for (let at = error; at instanceof Error; at = at.cause) {
      if (!isFleetError(at) || !at.code.startsWith("E_FS_")) continue;
      problem = errnoError(at.code.slice("E_FS_".length), `write the ${name} ${path}`).message;
    }
    this.#problem = problem;
    return error;
  }

  async #tidy(exists: boolean): Promise<void> {
    const { path, reserveDirectory } = this.#format;
    const { directory } = splitPath(path);
    await this.#countSlots();
    await makeDirectoryDurably(this.#fs, directory, DIRECTORY_MODE);
    await makeDirectoryDurably(this.#fs, reserveDirectory, DIRECTORY_MODE);
    // An updater that was killed right after a rename left a name in memory only: what is acted upon must be durable.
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
      // A slot of another size was being used when the power went: it is made anew.
      if (info?.kind === "file" && info.sizeBytes === this.#format.maxBytes) this.#slots.push(slot);
    }
  }
}

function decodeRecord<T>(bytes: Uint8Array | null, format: RecordFormat<T>): { seq: number; body: T } {
  if (bytes === null) return { seq: 0, body: format.empty };
  return decodeJournal(bytes, { schema: format.schema, body: format.decoder, maxBytes: format.maxBytes });
}

async function readRecord<T>(fs: FileSystem, { name, path, maxBytes }: RecordFormat<T>): Promise<Uint8Array | null> {
  try {
    return await fs.readFile(path, maxBytes);
  } catch (error) {
    if (!isFleetError(error, "E_FS_TOO_LARGE")) throw error;
    throw new FleetError(`Cannot trust the ${name} ${path}: it has more than ${maxBytes} bytes`, {
      code: "E_JOURNAL_CORRUPT",
      cause: error,
    });
  }
}
