/**
 * Syncing files and directories. A failed fsync is never retried: the kernel may have dropped the dirty pages and
 * marked them clean, so a second fsync would succeed and mean nothing. The caller writes the data again to another
 * file, or exits and recovers from what is on disk.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import type { FileSystem, WritableFile } from "./file_system.ts";
import { splitPath } from "./path.ts";

/**
 * How many bytes are written to a large file between background syncs. The final sync has roughly this much left to do.
 */
const SYNC_BEHIND_BYTES = 8 * 1_024 * 1_024;

function fsyncError(what: string, cause: unknown): FleetError {
  return new FleetError(`Cannot guarantee durability: ${what}: ${errorText(cause)}`, {
    code: "E_FSYNC",
    retry: "fatal",
    failureClass: "environment",
    cause,
  });
}

/**
 * Makes a file's data and size durable.
 *
 * @throws {FleetError} `E_FSYNC`, fatal
 */
export async function syncFile(file: WritableFile, path: string): Promise<void> {
  try {
    await file.sync();
  } catch (error) {
    if (isFleetError(error, "E_FSYNC")) throw error;
    throw fsyncError(`the sync of ${path} failed`, error);
  }
}

/**
 * Makes a directory's entries durable.
 *
 * @throws {FleetError} `E_FSYNC`, fatal
 */
export async function syncDirectory(fs: FileSystem, directory: string): Promise<void> {
  try {
    await fs.syncDirectory(directory);
  } catch (error) {
    throw fsyncError(`the sync of directory ${directory} failed`, error);
  }
}

/**
 * Creates a directory and its missing parents durably; an existing directory is left as it is. Without this, a power
 * loss can take a synced journal with it, because its directory was only in memory.
 *
 * @param fs The file system
 * @param path The directory
 * @param mode Permission bits of new directories, narrowed by the umask
 * @throws {FleetError} `E_FSYNC`, fatal; `E_FS_*`
 */
export async function makeDirectoryDurably(fs: FileSystem, path: string, mode: number): Promise<void> {
  const missing: string[] = [];
  let existing = path;
  while (existing !== "/" && await fs.stat(existing) === null) {
    missing.push(existing);
    existing = splitPath(existing).directory;
  }
  // Sync the parent of the deepest existing directory. A process that was killed right after creating that directory
  // may have left the parent unsynced.
  if (existing !== "/") await syncWherePossible(fs, splitPath(existing).directory);
  // Create and sync the directories one at a time, outermost first, so that at most one is ever unsynced.
  for (const directory of missing.reverse()) {
    await fs.makeDirectory(directory, mode);
    await syncDirectory(fs, splitPath(directory).directory);
  }
}

/** Syncs a directory, and ignores the refusal of a read-only file system, which has nothing to sync. */
async function syncWherePossible(fs: FileSystem, directory: string): Promise<void> {
  try {
    await syncDirectory(fs, directory);
  } catch (error) {
    const cause = error instanceof Error ? error.cause : undefined;
    if (!isFleetError(cause, "E_FS_EINVAL") && !isFleetError(cause, "E_FS_EROFS")) throw error;
  }
}

/**
 * Syncs a large file in the background while it is being written. Otherwise the whole file would wait in memory for a
 * final sync that, on a slow disk, takes as long as the download. Only {@link SyncBehindFile.sync} guarantees
 * durability.
 */
export class SyncBehindFile implements WritableFile {
  readonly #file: WritableFile;
  readonly #path: string;
  readonly #everyBytes: number;
  #unsyncedBytes = 0;
  #syncing: Promise<void> | null = null;
  #failure: { readonly error: unknown } | null = null;

  constructor(file: WritableFile, path: string, everyBytes: number = SYNC_BEHIND_BYTES) {
    this.#file = file;
    this.#path = path;
    this.#everyBytes = everyBytes;
  }

  /**
   * Writes the bytes, and starts a background sync once enough bytes are unsynced.
   *
   * @throws {FleetError} `E_FSYNC`, fatal, if a background sync has failed
   */
  async write(bytes: Uint8Array): Promise<void> {
    this.#throwFailure();
    await this.#file.write(bytes);
    this.#unsyncedBytes += bytes.byteLength;
    if (this.#unsyncedBytes < this.#everyBytes || this.#syncing !== null) return;
    this.#unsyncedBytes = 0;
    this.#syncing = syncFile(this.#file, this.#path)
      .catch((error) => {
        this.#failure = { error };
      })
      .finally(() => {
        this.#syncing = null;
      });
  }

  truncate(sizeBytes: number): Promise<void> {
    return this.#file.truncate(sizeBytes);
  }

  async sync(): Promise<void> {
    await this.#syncing;
    // Fail if a background sync has failed. Another sync could succeed without writing the pages that the failed one
    // lost.
    this.#throwFailure();
    await this.#file.sync();
  }

  async close(): Promise<void> {
    await this.#syncing;
    await this.#file.close();
  }

  #throwFailure(): void {
    if (this.#failure !== null) throw this.#failure.error;
  }
}
