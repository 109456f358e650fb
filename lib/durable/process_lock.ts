/**
 * An exclusive lock that is released however its process ends (`flock(2)`).
 *
 * @module
 */
import { errnoOf, requireDeno } from "../runtime.ts";
import { errnoError, fileSystemError } from "./file_system.ts";

/** Maximum tries to lock a file that keeps being replaced between open and lock. */
const LOCK_TRIES_MAX = 8;

/** An acquired lock. */
export interface ProcessLock {
  /** The lock file. */
  readonly path: string;
  /**
   * Releases the lock; idempotent. The file stays: removing it would let two processes lock different files at one
   * path.
   */
  release(): void;
}

/** How a path leads to its lock file. */
interface LockAccess {
  /** Opens or creates the file. Null if it has been removed meanwhile. */
  readonly open: (path: string) => Promise<Deno.FsFile | null>;
  readonly stat: (path: string) => Deno.FileInfo;
}

/**
 * Deno only: takes a lock without waiting.
 *
 * @param path The lock file, created with mode 0600 when missing; its directory must exist. On a read-only disk it must
 * exist, too. A symbolic link is followed, so choose a directory to which no other user can write
 * @returns the lock, or null when another holder has it
 * @throws {FleetError} `E_FS_*` when the file cannot be opened or locked; `E_NEEDS_DENO`
 */
export function acquireLock(path: string): Promise<ProcessLock | null> {
  return lockThrough({ open: (path) => openLockFile(path, true), stat: (path) => Deno.statSync(path) }, path);
}

/**
 * Like {@link acquireLock}, for a directory to which other users may write. It refuses a lock file that is a link,
 * through which they could make root create or open any file.
 */
export function acquireLockNoFollow(path: string): Promise<ProcessLock | null> {
  return lockThrough({ open: openNoFollow, stat: (path) => Deno.lstatSync(path) }, path);
}

async function lockThrough(access: LockAccess, path: string): Promise<ProcessLock | null> {
  requireDeno(`lock ${path}`, "flock(2)");
  try {
    for (let tries = 0; tries < LOCK_TRIES_MAX; tries++) {
      const file = await access.open(path);
      if (file === null) continue;
      let isLocked = false;
      try {
        if (!await file.tryLock(true)) return null;
        isLocked = isAt(file, path, access);
      } finally {
        if (!isLocked) file.close();
      }
      if (isLocked) return toProcessLock(file, path);
    }
  } catch (error) {
    throw fileSystemError(error, `lock ${path}`);
  }
  throw errnoError("EBUSY", `lock ${path}`);
}

/** Whether an open file is still the one that its path names. */
function isAt(file: Deno.FsFile, path: string, { stat }: LockAccess): boolean {
  const opened = file.statSync();
  try {
    const named = stat(path);
    return named.ino === opened.ino && named.dev === opened.dev;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    throw error;
  }
}

/**
 * Opens the lock file. It falls back to read-only on a read-only disk: flock(2) does not need write access. For the
 * same reason a new file gets mode 600, or any user could hold its lock.
 */
async function openLockFile(path: string, create: boolean): Promise<Deno.FsFile> {
  try {
    return await Deno.open(path, { read: true, write: true, create, mode: 0o600 });
  } catch (error) {
    if (errnoOf(error) !== "EROFS") throw error;
    return await Deno.open(path, { read: true }).catch(() => {
      throw error;
    });
  }
}

/**
 * Opens or creates a lock file that is no link. Deno has no `O_NOFOLLOW`, but an exclusive creation follows no link,
 * and {@link isAt} notices one that appears later.
 */
async function openNoFollow(path: string): Promise<Deno.FsFile | null> {
  try {
    return await Deno.open(path, { read: true, write: true, createNew: true, mode: 0o600 });
  } catch (error) {
    if (errnoOf(error) !== "EEXIST") throw error;
  }
  try {
    if ((await Deno.lstat(path)).isSymlink) throw errnoError("ELOOP", `lock ${path}, which is a symbolic link`);
    return await openLockFile(path, false);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return null;
    throw error;
  }
}

function toProcessLock(file: Deno.FsFile, path: string): ProcessLock {
  let open = true;
  return {
    path,
    release(): void {
      if (open) file.close();
      open = false;
    },
  };
}
