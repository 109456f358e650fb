/**
 * Guards root's work in a backup folder to which other users can write, such as a share or a user's copy.
 *
 * Owners prove nothing there, because a share may map root to another user. The folder that the administrator names may
 * be a link, but nothing in it may.
 *
 * @module
 */
import { lstatSync } from "node:fs";
import { join } from "node:path";
import type { ProcessLock } from "../../lib/durable/process_lock.ts";
import { type Folder, makeFolder } from "./folder.ts";
import { LOCK_FILE, lockFolder } from "./folder_change.ts";

const GROUP_AND_OTHERS = 0o077;

function entryAt(path: string) {
  return lstatSync(path, { throwIfNoEntry: false });
}

/** Whether a name leads out of the folder, through a link, or to a pipe or device. A missing file does not. */
export function isForeignPath(folder: Folder, name: string): boolean {
  let path = folder.path;
  for (const part of name.split("/")) {
    if (part === "..") return true;
    path = join(path, part);
    let entry;
    try {
      entry = entryAt(path);
    } catch (error) {
      throw folder.unusableError(name, error);
    }
    if (entry === undefined || entry.isFile()) return false;
    if (!entry.isDirectory()) return true;
  }
  return false;
}

/** @throws {FleetError} if the name {@link isForeignPath} */
export function requireOwnPath(folder: Folder, name: string): void {
  if (!isForeignPath(folder, name)) return;
  throw folder.unusableError(name, "it is a link or a special file, and a backup has only plain files and folders");
}

/** Locks a folder of backups. It replaces a lock file that another user has placed, or could open and hold. */
export async function lockBackups(folder: Folder, signal: AbortSignal): Promise<ProcessLock> {
  const ours = await probeNewFile(folder);
  const path = join(folder.path, LOCK_FILE);
  return await lockFolder(folder, signal, async () => {
    const found = entryAt(path);
    if (found === undefined || ours === undefined) return;
    const isOurs = found.isFile() && (found.uid === ours.uid || found.uid === 0);
    const isOpenToOthers = (found.mode & GROUP_AND_OTHERS & ~ours.mode) !== 0;
    if (!isOurs || isOpenToOthers) await Deno.remove(path, { recursive: true });
  });
}

/**
 * Finds the owner and mode that a private file of this process gets in the folder. A share may impose both. Undefined
 * if no file can be created, as on a full disk, where deleting old backups must still work.
 */
async function probeNewFile(folder: Folder): Promise<{ uid: number; mode: number } | undefined> {
  try {
    await makeFolder(folder.path);
    const path = await Deno.makeTempFile({ dir: folder.path, prefix: `${LOCK_FILE}-` });
    const entry = entryAt(path);
    await Deno.remove(path);
    return entry;
  } catch {
    return undefined;
  }
}
