/**
 * Caches the deployments in the device's desired state, so that the agent downloads each version only once.
 *
 * The cache is saved to disk to survive agent restarts. It does not use fsync: each file starts with a checksum, and a
 * damaged or missing file is simply downloaded again.
 *
 * One key bypasses the cache. Whenever the agent lists the desired state, it also downloads the most recently written
 * key, cached or not. That is normally cheap, because the operator writes the small `generation` document last. A
 * deployment is downloaded again only if the operator has not written `generation` yet, or withholds it after data
 * loss.
 *
 * @module
 */
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { DESIRED_STATE_MAX_BYTES } from "../../../contracts/core/limits.ts";
import type { BusEntry } from "../../../lib/bus/port.ts";
import { isSameWrite, type Position, START } from "../../../lib/bus/position.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import type { Logger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";

/** The length of a file's first line: a hexadecimal digest and a line feed. */
const DIGEST_LINE_BYTES = 65;

export interface EntryFolder {
  readonly fileSystem: FileSystem;
  readonly directory: string;
}

interface EntryCacheOptions extends EntryFolder {
  /** Reads the newest value or deletion of a key. */
  readonly download: (key: string) => Promise<BusEntry | null>;
  readonly log: Logger;
}

interface Cached {
  readonly entry: BusEntry;
  /** Which download fetched this entry, counting from 1. It is 0 if the entry was read from disk. */
  readonly download: number;
}

export class EntryCache {
  /** The number of downloads that have begun. */
  downloads = 0;
  readonly #options: EntryCacheOptions;
  readonly #entries = new Map<string, Cached>();
  /**
   * Runs cache operations one at a time. Two callers that want the same value therefore cause only one download. It
   * also keeps parallel downloads from filling a slow link and delaying the replies to heartbeats and status reports.
   */
  readonly #jobs = new Mutex();

  constructor(options: EntryCacheOptions) {
    this.#options = options;
  }

  /**
   * Returns the `wanted` revision of a key from the cache. On a miss, it downloads the key's current value, which can
   * be a different revision.
   *
   * @param downloadsBefore How many downloads had begun when the caller learned of `wanted`. A value from a later
   * download is recent enough, so it counts as a cache hit.
   * @throws {FleetError} `E_BUS_*`
   */
  read(key: string, wanted: Position, downloadsBefore = Infinity): Promise<BusEntry | null> {
    return this.#jobs.runExclusive(async () => {
      const known = this.#entries.get(key);
      if (known !== undefined && (isSameWrite(known.entry, wanted) || known.download > downloadsBefore)) {
        return known.entry;
      }
      const stored = await this.#load(key, wanted);
      if (stored === null) return await this.#download(key, known?.entry);
      this.#entries.set(key, { entry: stored, download: 0 });
      return stored;
    });
  }

  /**
   * Evicts the keys that no longer exist in NATS.
   *
   * @param listed The keys that a complete listing of the desired state has found
   * @param lastRevision The last revision that the listing covers. Keys that were written later stay in the cache
   */
  keepOnly(listed: ReadonlySet<string>, lastRevision: number): Promise<void> {
    const { directory, fileSystem } = this.#options;
    return this.#jobs.runExclusive(async () => {
      for (const { entry: { key, revision } } of this.#entries.values()) {
        if (!listed.has(key) && revision <= lastRevision) this.#entries.delete(key);
      }
      const kept = new Set(Array.from(this.#entries.values(), ({ entry }) => fileName(entry.key, entry)));
      await this.#tryOnDisk(async () => {
        for (const name of await fileSystem.list(directory)) {
          if (!kept.has(name)) await fileSystem.remove(`${directory}/${name}`);
        }
      });
    });
  }

  /** Returns the values on disk that have one of these digests, whatever NATS has now. */
  valuesWith(digests: readonly string[]): Promise<Uint8Array[]> {
    const { directory, fileSystem } = this.#options;
    return this.#jobs.runExclusive(async () => {
      const values: Uint8Array[] = [];
      for (const name of await this.#tryOnDisk(() => fileSystem.list(directory)) ?? []) {
        const value = await this.#readFile(name);
        if (value !== null && digests.includes(sha256Hex(value))) values.push(value);
      }
      return values;
    });
  }

  async #load(key: string, wanted: Position): Promise<BusEntry | null> {
    const value = await this.#readFile(fileName(key, wanted));
    return value && { key, value, revision: wanted.revision, receivedAtMs: wanted.receivedAtMs, deleted: false };
  }

  /** Returns the value in a file. Null if the file is missing or damaged. */
  async #readFile(name: string): Promise<Uint8Array | null> {
    const { directory, fileSystem } = this.#options;
    const path = `${directory}/${name}`;
    const bytes = await this.#tryOnDisk(() => fileSystem.readFile(path, DIGEST_LINE_BYTES + DESIRED_STATE_MAX_BYTES));
    if (bytes === null) return null;
    const value = bytes.subarray(DIGEST_LINE_BYTES);
    return new TextDecoder().decode(bytes.subarray(0, DIGEST_LINE_BYTES)) === digestLine(value) ? value : null;
  }

  async #download(key: string, known: Position = START): Promise<BusEntry | null> {
    const download = ++this.downloads;
    const entry = await this.#options.download(key);
    if (entry === null) return null;
    this.#entries.set(key, { entry, download });
    // A lagging NATS replica can return a value that is already on disk. Skip saving it again, to limit disk wear.
    if (!entry.deleted && !isSameWrite(entry, known)) await this.#tryOnDisk(() => this.#store(entry));
    return entry;
  }

  async #store(entry: BusEntry): Promise<void> {
    const { directory, fileSystem } = this.#options;
    const path = `${directory}/${fileName(entry.key, entry)}`;
    await fileSystem.makeDirectory(directory, 0o700);
    await fileSystem.remove(path);
    const file = await fileSystem.create(path, 0o600);
    try {
      await file.write(new TextEncoder().encode(digestLine(entry.value)));
      await file.write(entry.value);
    } finally {
      await file.close();
    }
  }

  /**
   * Runs a disk operation, and returns null if it fails. A full or failing disk must not block the desired state, and
   * the heartbeat reports the disk anyway.
   */
  async #tryOnDisk<T>(work: () => Promise<T>): Promise<T | null> {
    try {
      return await work();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#options.log.debug("cannot use the cached desired state", { error: errorText(error) });
      return null;
    }
  }
}

/** The name of the file that caches one revision of a key. */
function fileName(key: string, { receivedAtMs, revision }: Position): string {
  return sha256Hex(`${key} ${revision} ${receivedAtMs}`);
}

function digestLine(value: Uint8Array): string {
  return `${sha256Hex(value)}\n`;
}
