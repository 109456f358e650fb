/**
 * Files and links that survive a power cut. Runs on Deno and Node, except `acquireLock`, which needs Deno.
 *
 * @module
 */
export {
  type EntryInfo,
  type EntryKind,
  errnoError,
  type FileSystem,
  fileSystemError,
  type LinkedFileSystem,
  tooLargeError,
  type WritableFile,
} from "../durable/file_system.ts";
export { makeDirectoryDurably } from "../durable/fsync.ts";
export { OsFileSystem, osFileSystem } from "../durable/os_file_system.ts";
export { acquireLock, type ProcessLock } from "../durable/process_lock.ts";
export {
  replaceFile,
  type ReplaceFileOptions,
  replaceFileWith,
  selectLink,
  type TempSuffix,
} from "../durable/replace_file.ts";
export { errnoOf } from "../runtime.ts";
