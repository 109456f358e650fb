/**
 * Atomic, durable replacement of files and symbolic links: write a temporary, sync it, rename it, sync the directory.
 * After a power loss the path has either its old content (or none) or all of the new; once the call returns, the new.
 *
 * A temporary is named `.<name>.<16 hex digits>.tmp`. It is in the target's directory, because a rename cannot cross
 * file systems, and recognisable, so that leftovers of a crash can be removed safely.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { FileSystem, WritableFile } from "./file_system.ts";
import { SyncBehindFile, syncDirectory, syncFile } from "./fsync.ts";
import { joinPath, splitPath } from "./path.ts";

/** Maximum tries for a unique temporary name; with 64 random bits, only a broken random source needs a second. */
export const TEMP_NAME_TRIES_MAX = 8;

/** How a file is replaced. */
export interface ReplaceFileOptions {
  /** Permission bits of the new file, set at creation. */
  readonly mode: number;
  /** Source of the temporary name. Default 64 random bits. */
  readonly suffix?: TempSuffix;
}

async function createTemp(
  fs: FileSystem,
  path: string,
  options: ReplaceFileOptions,
): Promise<{ temp: string; file: WritableFile }> {
  for (let tries = 1;; tries++) {
    const temp = tempPath(path, options.suffix);
    try {
      return { temp, file: await fs.create(temp, options.mode) };
    } catch (error) {
      if (tries >= TEMP_NAME_TRIES_MAX || !isFleetError(error, "E_FS_EEXIST")) throw error;
    }
  }
}

/**
 * Closes and removes a temporary file. It ignores errors, so that the caller sees the original failure;
 * {@link removeStaleTemps} collects any leftover.
 */
async function discardTemp(fs: FileSystem, temp: string, file?: WritableFile): Promise<void> {
  await file?.close().catch(() => {});
  await fs.remove(temp).catch(() => {});
}

/**
 * Durably renames an already synced file, replacing `to`.
 *
 * @throws {FleetError} `E_FSYNC`, fatal, when a directory cannot be synced; `E_FS_*` when nothing was renamed
 */
export async function renameDurably(fs: FileSystem, from: string, to: string): Promise<void> {
  await fs.rename(from, to);
  const source = splitPath(from).directory;
  const destination = splitPath(to).directory;
  // Sync the destination directory first. The file's new name must be durable before the removal of its old name is.
  await syncDirectory(fs, destination);
  if (source !== destination) await syncDirectory(fs, source);
}

/**
 * Replaces a file with streamed content. If the writer throws, the old file is untouched and the temporary is removed.
 *
 * @param fs The file system
 * @param path The file to replace; its directory must exist
 * @param options Mode and temporary name
 * @param writeContent Writes the content; must neither sync nor close. It may rename `temp` away before it throws
 * @returns the writer's result
 * @throws {FleetError} `E_FSYNC`, fatal; `E_FS_*` with the old file intact
 */
export async function replaceFileWith<T>(
  fs: FileSystem,
  path: string,
  options: ReplaceFileOptions,
  writeContent: (file: WritableFile, temp: string) => Promise<T>,
): Promise<T> {
  const { temp, file: plainFile } = await createTemp(fs, path, options);
  const file = new SyncBehindFile(plainFile, temp);
  let result: T;
  try {
    result = await writeContent(file, temp);
    // The data is synced before the rename. Otherwise a rename may reach the disk first, and would then name an empty
    // or torn file.
    await syncFile(file, temp);
    await file.close();
    await fs.rename(temp, path);
  } catch (error) {
    await discardTemp(fs, temp, file);
    throw error;
  }
  await syncDirectory(fs, splitPath(path).directory);
  return result;
}

/**
 * Replaces a file with the given bytes. After a power cut, the file has either its old or its new content.
 *
 * @example
 * ```ts
 * import { osFileSystem, replaceFile } from "@nationtech/harmony-fleet/durable";
 * import { assertEquals } from "@std/assert";
 *
 * const path = await Deno.makeTempFile();
 * await replaceFile(osFileSystem, path, new TextEncoder().encode("port = 80"), { mode: 0o600 });
 * assertEquals(await Deno.readTextFile(path), "port = 80");
 * await Deno.remove(path);
 * ```
 *
 * @param fs The file system
 * @param path The file to replace; its directory must exist
 * @param bytes The new content
 * @param options Mode and temporary name
 * @throws {FleetError} `E_FSYNC`, fatal; `E_FS_*` with the old file intact
 */
export function replaceFile(
  fs: FileSystem,
  path: string,
  bytes: Uint8Array,
  options: ReplaceFileOptions,
): Promise<void> {
  return replaceFileWith(fs, path, options, (file) => file.write(bytes));
}

/** The target of a link. Null when the path is missing or is not a link. */
async function currentTarget(fs: FileSystem, linkPath: string): Promise<string | null> {
  try {
    return await fs.readLink(linkPath);
  } catch (error) {
    if (isFleetError(error, "E_FS_EINVAL")) return null;
    throw error;
  }
}

/**
 * Points a symbolic link at a target; idempotent.
 *
 * @param fs The file system
 * @param linkPath The link; its directory must exist
 * @param target The new target, which need not exist
 * @param suffix Random part of the temporary name. Default 64 random bits
 * @returns whether the link changed
 * @throws {FleetError} `E_FSYNC`, fatal; `E_FS_*` with the old link intact
 */
export async function selectLink(
  fs: FileSystem,
  linkPath: string,
  target: string,
  suffix?: TempSuffix,
): Promise<boolean> {
  const { directory } = splitPath(linkPath);
  const changed = await currentTarget(fs, linkPath) !== target;
  if (changed) {
    const temp = tempPath(linkPath, suffix);
    await fs.symlink(target, temp);
    try {
      await fs.rename(temp, linkPath);
    } catch (error) {
      await discardTemp(fs, temp);
      throw error;
    }
  }
  // The directory is synced even if the link is unchanged: an earlier call may have crashed between rename and sync.
  await syncDirectory(fs, directory);
  return changed;
}

/** Yields a fresh random part of a temporary name: 16 hexadecimal digits. */
export type TempSuffix = () => string;

const TEMP_NAME_REGEXP = /^\.(.+)\.[0-9a-f]{16}\.tmp$/;

/** The default {@link TempSuffix}: 64 random bits. */
export function randomSuffix(): string {
  return randomBytes(8).toString("hex");
}

/** A temporary path beside a target. */
export function tempPath(path: string, suffix: TempSuffix = randomSuffix): string {
  const { directory, name } = splitPath(path);
  return joinPath(directory, `.${name}.${suffix()}.tmp`);
}

/**
 * Removes temporaries left by a crash. The caller must hold the directory's lock: a live writer's temporary looks the
 * same.
 *
 * @param name Only this target's temporaries. Default all
 * @returns how many were removed
 */
export async function removeStaleTemps(fs: FileSystem, directory: string, name?: string): Promise<number> {
  let removed = 0;
  for (const entry of await fs.list(directory)) {
    const target = TEMP_NAME_REGEXP.exec(entry)?.[1];
    if (target === undefined || (name !== undefined && target !== name)) continue;
    if (await fs.remove(joinPath(directory, entry))) removed++;
  }
  return removed;
}
