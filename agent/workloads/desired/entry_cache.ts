/**
 * The desired-state entries that the agent has downloaded, so that it downloads each write only once.
 *
 * The entries are also kept on disk for the next agent. The files are not synced: each starts with the digest of its
 * content, and one that is torn or missing only costs another download.
 *
 * Each listing ends with a direct get of the newest write, which is normally the small document with the device's
 * generation. In two cases the newest write is an entry, which is then downloaded again: in the moment between the
 * operator's two writes, and while the operator withholds the generation after a loss of data.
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
  /** The sequence number of the entry's download, from 1; 0 if the entry was read from disk. */
  readonly download: number;
}

export class EntryCache {
  /** The number of downloads that have begun. */
  downloads = 0;
  readonly #options: EntryCacheOptions;
  readonly #entries = new Map<string, Cached>();
  /**
   * Runs one job at a time, so that two readers of the same write share one download. And with one download at a time,
   * the answers to heartbeats and statuses wait behind a single entry at most.
   */
  readonly #jobs = new Mutex();

  constructor(options: EntryCacheOptions) {
    this.#options = options;
  }

  /**
   * Returns the wanted write of a key if it has been downloaded before. Otherwise it downloads what the key holds now,
   * which may be another write.
   *
   * @param downloadsBefore The value of {@link downloads} when the caller learned of the write. If the key was
   * downloaded after that, the download found a newer write, which is returned without asking again.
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

  /** Forgets what a complete listing no longer has. A write that came after the listing stays. */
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

  async #load(key: string, wanted: Position): Promise<BusEntry | null> {
    const { directory, fileSystem } = this.#options;
    const path = `${directory}/${fileName(key, wanted)}`;
    const bytes = await this.#tryOnDisk(() => fileSystem.readFile(path, DIGEST_LINE_BYTES + DESIRED_STATE_MAX_BYTES));
    if (bytes === null) return null;
    const value = bytes.subarray(DIGEST_LINE_BYTES);
    if (new TextDecoder().decode(bytes.subarray(0, DIGEST_LINE_BYTES)) !== digestLine(value)) return null;
    return { key, value, revision: wanted.revision, receivedAtMs: wanted.receivedAtMs, deleted: false };
  }

  async #download(key: string, known: Position = START): Promise<BusEntry | null> {
    const download = ++this.downloads;
    const entry = await this.#options.download(key);
    if (entry === null) return null;
    this.#entries.set(key, { entry, download });
    // A lagging replica returns the write that is already stored. It is not written again, to avoid wearing the disk.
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

/** A name for one write of one key. */
function fileName(key: string, { receivedAtMs, revision }: Position): string {
  return sha256Hex(`${key} ${revision} ${receivedAtMs}`);
}

function digestLine(value: Uint8Array): string {
  return `${sha256Hex(value)}\n`;
}
