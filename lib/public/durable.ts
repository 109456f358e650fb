/**
 * Files and links that survive a power cut. Runs on Deno and Node, except `acquireLock`, which needs Deno.
 *
 * @module
 */
export type { EntryInfo, EntryKind, FileSystem, LinkedFileSystem, WritableFile } from "../durable/file_system.ts";
export { makeDirectoryDurably } from "../durable/fsync.ts";
export { osFileSystem } from "../durable/os_file_system.ts";
export { acquireLock, type ProcessLock } from "../durable/process_lock.ts";
export {
  replaceFile,
  type ReplaceFileOptions,
  replaceFileWith,
  selectLink,
  type TempSuffix,
} from "../durable/replace_file.ts";
