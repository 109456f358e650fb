/**
 * Durable replacement of a whole file (seed, Recovery: "temporary files, file sync, atomic rename, and parent-directory
 * sync").
 *
 * After a power cut at any moment the path has either its old bytes (or is missing, if there were none) or all of the
 * new ones; once the call has returned, the new ones.
 *
 * @module
 */
import { isFleetError } from "../../contracts/errors.ts";
import { TEMP_NAME_TRIES_MAX } from "../../contracts/limits.ts";
import type { FileSystem, WritableFile } from "./file_system.ts";
import { SyncBehindFile, syncDirectory, syncFile } from "./fsync.ts";

/** How a file is replaced. */
export interface ReplaceFileOptions {
  /** Permission bits of the new file, from its creation on. */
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
 * Removes what a failed call leaves behind. The first failure is the one that the caller must see, so a second one here
 * is dropped; the leftover is then found by `removeStaleTemps`.
 */
export async function discardTemp(fs: FileSystem, temp: string, file?: WritableFile): Promise<void> {
  await file?.close().catch(() => {});
  await fs.remove(temp).catch(() => {});
}

/**
 * Renames a file whose data is durable already over another path, and makes that durable too.
 *
 * @param fs The file system
 * @param from A synced file
 * @param to Where it goes; what stood there is replaced
 * @throws {FleetError} `E_FSYNC`, fatal, when a directory cannot be synced; `E_FS_*` when nothing was renamed
 */
export async function renameDurably(fs: FileSystem, from: string, to: string): Promise<void> {
  await fs.rename(from, to);
  const source = splitPath(from).directory;
  const destination = splitPath(to).directory;
  // The new name first: the loss of the old one must not become durable before it.
  await syncDirectory(fs, destination);
  if (source !== destination) await syncDirectory(fs, source);
}

/**
 * Replaces a file by what a writer puts into it, for content that does not fit into memory. When the writer throws, the
 * old file is untouched and the temporary one gone.
 *
 * @param fs The file system
 * @param path What is replaced; its directory must exist
 * @param options Mode and temporary name
 * @param writeContent Writes the content; must neither sync nor close. It is told the temporary path, from which it may
 * rename the file away before it throws
 * @returns what the writer returned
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
    // Data before name: a rename may reach the disk first, and would then name an empty or torn file.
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
 * Replaces a file by the given bytes.
 *
 * @param fs The file system
 * @param path What is replaced; its directory must exist
 * @param bytes The whole new content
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

/** The target of a link, or null when the path is free or has something that is no link, which is replaced. */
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
 * @param target What it shall point at; need not exist
 * @param suffix Random part of the temporary name. Default 64 random bits
 * @returns whether it pointed elsewhere before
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
  // Also when it points there already: a crash before the last sync may have left the name in memory only.
  await syncDirectory(fs, directory);
  return changed;
}

/** Yields a fresh random part of a temporary name: 16 hexadecimal digits. */
export type TempSuffix = () => string;

const TEMP_NAME_REGEXP = /^\.(.+)\.[0-9a-f]{16}\.tmp$/;

/** The default {@link TempSuffix}: 64 random bits. */
export function randomSuffix(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(8)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * Splits a path into directory and name.
 *
 * @param path An absolute path that names an entry
 */
export function splitPath(path: string): { directory: string; name: string } {
  const slash = path.lastIndexOf("/");
  return { directory: slash <= 0 ? "/" : path.slice(0, slash), name: path.slice(slash + 1) };
}

/**
 * Joins a directory and a name.
 *
 * @param directory The directory
 * @param name The entry in it
 */
export function joinPath(directory: string, name: string): string {
  return directory === "/" ? `/${name}` : `${directory}/${name}`;
}

/**
 * A temporary path beside a target.
 *
 * @param path The target
 * @param suffix Random part. Default 64 random bits
 */
export function tempPath(path: string, suffix: TempSuffix = randomSuffix): string {
  const { directory, name } = splitPath(path);
  return joinPath(directory, `.${name}.${suffix()}.tmp`);
}

/**
 * Removes temporary files that a crash left. The caller must hold the lock of the directory's one writer: a living
 * writer's temporary file looks the same.
 *
 * @param fs The file system
 * @param directory Where to look; missing is empty
 * @param name Name of the target whose leftovers go. Default those of every target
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
