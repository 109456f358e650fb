/**
 * Guards root's work in a backup folder to which other users can write, such as a share or a user's copy.
 *
 * Owners prove nothing there, because a share may map root to another user. The folder that the administrator names may
 * be a link, but nothing in it may.
 *
 * @module
 */
import { lstatSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import type { ProcessLock } from "../../../lib/durable/process_lock.ts";
import { type Folder, makeFolder } from "../folder/folder.ts";
import { LOCK_FILE, lockFolder } from "../folder/folder_change.ts";

const GROUP_AND_OTHERS = 0o077;
export const LINK_ADVICE = "if you trust what it leads to, copy the backup with 'cp -rL' and restore the copy";

function entryAt(path: string) {
  return lstatSync(path, { throwIfNoEntry: false });
}

/**
 * Finds the part of a name that leads out of the folder, or is a link, a pipe or a device: `keys` for `keys/ca.pem` if
 * `keys` is a link. Undefined if there is no such part, as for a missing file.
 */
export function findForeignPart(folder: Folder, name: string): string | undefined {
  let walked = "";
  for (const part of name.split("/")) {
    if (part === "..") return name;
    walked = join(walked, part);
    let entry;
    try {
      entry = entryAt(join(folder.path, walked));
    } catch (error) {
      throw folder.unusableError(name, error);
    }
    if (entry === undefined || entry.isFile()) return undefined;
    if (!entry.isDirectory()) return walked;
  }
  return undefined;
}

export function isForeignPath(folder: Folder, name: string): boolean {
  return findForeignPart(folder, name) !== undefined;
}

/** @throws {FleetError} if a file of a backup {@link isForeignPath} */
export function requireOwnPath(backup: Folder, name: string): void {
  if (isForeignPath(backup, name)) throw backup.unusableError(name, `it is a link or a special file; ${LINK_ADVICE}`);
}

/** @throws {FleetError} if the folder's path goes through a link whose target is missing, as on an unmounted disk */
export function requireNoBrokenLink(folder: Folder): void {
  for (let path = folder.path; path !== dirname(path); path = dirname(path)) {
    if (!isBrokenLink(path)) continue;
    const problem = `${path} is a link to ${Deno.readLinkSync(path)}, which does not exist`;
    throw folder.unusableError("", `${problem}; create or mount that folder`);
  }
}

function isBrokenLink(path: string): boolean {
  try {
    return entryAt(path) !== undefined && statSync(path, { throwIfNoEntry: false }) === undefined;
  } catch {
    // The backup itself reports any other fault of the path.
    return false;
  }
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
