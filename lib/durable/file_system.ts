/**
 * The file system port and its errors. The real file system and a simulated disk that keeps only what POSIX guarantees
 * pass the same conformance suite.
 *
 * Every failure is a {@link FleetError} with code `E_FS_<ERRNO>` (`E_FS_ENOSPC`, `E_FS_EIO`, …); a full disk or quota
 * has the failure class `environment`. Each operation documents what a failure leaves behind.
 *
 * @module
 */
import { FleetError, type RetryClass } from "../../contracts/core/errors.ts";
import { errnoOf } from "../runtime.ts";

/**
 * The chunk size for hashing a stream, in bytes. It is the fastest measured size that keeps the event loop responsive.
 */
export const DIGEST_CHUNK_BYTES = 1_024 * 1_024;

/** Kind of a directory entry; links are not followed. */
export type EntryKind = "file" | "directory" | "link" | "other";

/** The result of `lstat`. */
export interface EntryInfo {
  /** Type of the entry. */
  readonly kind: EntryKind;
  /** Length of a file in bytes. */
  readonly sizeBytes: number;
  /** Permission bits only. */
  readonly mode: number;
  /** Owner's user id. */
  readonly uid: number;
  /** Group id. */
  readonly gid: number;
}

/** An open file that is written from its start. */
export interface WritableFile {
  /** Writes all bytes after what has been written. After a failure any prefix may have been written. */
  write(bytes: Uint8Array): Promise<void>;
  /** Truncates the file. */
  truncate(sizeBytes: number): Promise<void>;
  /**
   * Makes earlier writes and the size durable; a write may run concurrently. After a failure it is unknown what is
   * durable, and the call must not be retried.
   */
  sync(): Promise<void>;
  /** Closes the file; idempotent, does not sync. */
  close(): Promise<void>;
}

/** The file operations that durability depends on. */
export interface FileSystem {
  /** All bytes of a file, or null when there is none. @throws `E_FS_TOO_LARGE` above `maxBytes`. */
  readFile(path: string, maxBytes: number): Promise<Uint8Array | null>;
  /**
   * Reads a file in chunks of at most {@link DIGEST_CHUNK_BYTES}; null when there is none. Iterate it once, or the file
   * stays open; a chunk is valid until the next. `chunkBytes` asks for smaller chunks to save memory, and may be ignored.
   */
  readChunks(path: string, chunkBytes?: number): Promise<AsyncIterable<Uint8Array> | null>;
  /** Creates a file that must not exist (`O_EXCL`, also against dangling links), with its mode from the start. */
  create(path: string, mode: number): Promise<WritableFile>;
  /** Opens an existing file for writing from its start, keeping its blocks; null when there is none. */
  openExisting(path: string): Promise<WritableFile | null>;
  /** Atomically replaces `to`; durable only after {@link syncDirectory} of its directory. */
  rename(from: string, to: string): Promise<void>;
  /** Creates a symbolic link that must not exist. */
  symlink(target: string, path: string): Promise<void>;
  /** Target of a symbolic link; null when there is no entry. @throws `E_FS_EINVAL` when it is not a link. */
  readLink(path: string): Promise<string | null>;
  /** Removes a file or link; false when there was none. */
  remove(path: string): Promise<boolean>;
  /** Makes a directory's entries durable. After a failure it is unknown what is durable. */
  syncDirectory(path: string): Promise<void>;
  /** Creates a directory and its parents; existing ones are kept as they are. */
  makeDirectory(path: string, mode: number): Promise<void>;
  /** Names in a directory, in no order; empty when there is none. */
  list(path: string): Promise<string[]>;
  /** What is at a path, links not followed; null when nothing is. */
  stat(path: string): Promise<EntryInfo | null>;
  /** Sets owner and group of a path, links not followed. */
  chown(path: string, uid: number, gid: number): Promise<void>;
  /** Bytes that an unprivileged process may still write on the file system of a path. */
  freeBytes(path: string): Promise<number>;
}

/**
 * A file system that can also resolve links. It is a separate interface, so that third-party implementations of
 * {@link FileSystem} need not add the method.
 */
export interface LinkedFileSystem extends FileSystem {
  /**
   * Resolves every link in a path; null when the path does not exist.
   *
   * @throws `E_FS_ELOOP` for a cycle of links
   */
  realPath(path: string): Promise<string | null>;
}

/** Descriptions of the common errno values. */
const MEANINGS: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EBUSY: "the resource is busy",
  EDQUOT: "the disk quota is used up",
  EEXIST: "it already exists",
  EINVAL: "invalid argument",
  EIO: "the disk reported an input/output error",
  EISDIR: "it is a directory",
  ELOOP: "too many symbolic links",
  EMFILE: "too many open files",
  ENAMETOOLONG: "the name is too long",
  ENFILE: "too many open files in the system",
  ENOENT: "there is no such file or directory",
  ENOSPC: "no space is left on the device",
  ENOTDIR: "a part of the path is not a directory",
  ENOTEMPTY: "the directory is not empty",
  EPERM: "the operation is not permitted",
  EROFS: "the file system is read-only",
  ETXTBSY: "the program is running",
  EXDEV: "the paths are on different file systems",
};

/**
 * The errno values that are the machine's fault rather than the request's. A full disk must not be blamed on a release.
 */
const ENVIRONMENT = new Set(["ENOSPC", "EDQUOT", "EIO", "EROFS", "EMFILE", "ENFILE", "ENOMEM"]);
/** Errors that a retry may clear. */
const TRANSIENT = new Set(["ENOSPC", "EDQUOT", "EMFILE", "ENFILE", "ENOMEM", "EBUSY", "EAGAIN", "EINTR"]);

/**
 * Creates the error for an errno.
 *
 * @param errno Name such as `ENOSPC`
 * @param action What could not be done, with the path: "write /x/y"
 * @param cause The foreign error, if there is one
 */
export function errnoError(errno: string, action: string, cause?: unknown): FleetError {
  const retry: RetryClass = TRANSIENT.has(errno) ? "transient" : "permanent";
  return new FleetError(`Cannot ${action}: ${MEANINGS[errno] ?? "the operation failed"} (${errno})`, {
    code: `E_FS_${errno}`,
    retry,
    failureClass: ENVIRONMENT.has(errno) ? "environment" : "internal",
    cause,
  });
}

/**
 * Converts anything that the runtime throws into a {@link FleetError}.
 *
 * @param error What was caught
 * @param action What could not be done, with the path
 */
export function fileSystemError(error: unknown, action: string): FleetError {
  if (error instanceof FleetError) return error;
  const errno = errnoOf(error);
  if (errno !== undefined) return errnoError(errno, action, error);
  // When Deno's own permissions deny access, the error has no errno. Report it as `EACCES`, like a denial by the
  // kernel.
  return errnoError(error instanceof Error && error.name === "NotCapable" ? "EACCES" : "UNKNOWN", action, error);
}

/**
 * Creates the error for a file that exceeds the reader's limit.
 *
 * @param path The file
 * @param maxBytes The limit
 */
export function tooLargeError(path: string, maxBytes: number): FleetError {
  return new FleetError(`Cannot read ${path}: it has more than ${maxBytes} bytes`, { code: "E_FS_TOO_LARGE" });
}
