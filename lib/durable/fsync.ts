/**
 * Syncs that are never repeated. After a failed fsync the kernel may have dropped the dirty pages and marked them clean: a
 * second fsync would succeed and mean nothing. So nothing that was written before counts as durable any more; what is to be
 * durable is written anew, into another file, or the process ends and recovers from what the disk says.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../../contracts/errors.ts";
import { SYNC_BEHIND_BYTES } from "../../contracts/limits.ts";
import type { FileSystem, WritableFile } from "./file_system.ts";
import { splitPath } from "./replace_file.ts";

function fsyncError(what: string, cause: unknown): FleetError {
  return new FleetError(`Cannot know what is on the disk: ${what}: ${errorText(cause)}`, {
    code: "E_FSYNC",
    retry: "fatal",
    failureClass: "environment",
    cause,
  });
}

/**
 * Makes a file's data and size durable.
 *
 * @param file The open file
 * @param path Its path, for the message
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
 * Makes a directory's names durable.
 *
 * @param fs The file system
 * @param directory The directory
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
 * Creates a directory with its missing parents and makes their names durable; a directory that is there is kept as it
 * is. Without this, a journal whose own directory entry is only in memory is gone after a power cut.
 *
 * @param fs The file system
 * @param path The directory
 * @param mode Permission bits of what is created, narrowed by the umask
 * @throws {FleetError} `E_FSYNC`, fatal; `E_FS_*`
 */
export async function makeDirectoryDurably(fs: FileSystem, path: string, mode: number): Promise<void> {
  const missing: string[] = [];
  let existing = path;
  while (existing !== "/" && await fs.stat(existing) === null) {
    missing.push(existing);
    existing = splitPath(existing).directory;
  }
  // A program that was killed right after making this one has left its name in memory only.
  if (existing !== "/") await syncWherePossible(fs, splitPath(existing).directory);
  // One by one, outermost first, so that at most one name is ever not durable.
  for (const directory of missing.reverse()) {
    await fs.makeDirectory(directory, mode);
    await syncDirectory(fs, splitPath(directory).directory);
  }
}

/** A read-only file system, which may refuse to sync, has no name that is not durable. */
async function syncWherePossible(fs: FileSystem, directory: string): Promise<void> {
  try {
    await syncDirectory(fs, directory);
  } catch (error) {
    const cause = error instanceof Error ? error.cause : undefined;
    if (!isFleetError(cause, "E_FS_EINVAL") && !isFleetError(cause, "E_FS_EROFS")) throw error;
  }
}

/**
 * A file that begins a sync of its own after every so many bytes and goes on writing meanwhile. It promises no more
 * than the file within: only {@link SyncBehindFile.sync} makes durable.
 */
export class SyncBehindFile implements WritableFile {
  readonly #file: WritableFile;
  readonly #path: string;
  readonly #everyBytes: number;
  #unsyncedBytes = 0;
  #syncing: Promise<void> | null = null;
  #failure: { readonly error: unknown } | null = null;

  /**
   * @param file The file within
   * @param path Its path, for messages
   * @param everyBytes Bytes after which a sync begins, unless one runs. Default {@link SYNC_BEHIND_BYTES}
   */
  constructor(file: WritableFile, path: string, everyBytes: number = SYNC_BEHIND_BYTES) {
    this.#file = file;
    this.#path = path;
    this.#everyBytes = everyBytes;
  }

  /** @throws {FleetError} `E_FSYNC`, fatal, also for a sync that failed behind an earlier write */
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
    // What a sync has failed to make durable, a later one may skip without an error.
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
