/**
 * Keeps a folder of dated backups, as the daily timer makes them, and limits the disk space that they take.
 *
 * @module
 */
import { existsSync, statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { streamName } from "../../../contracts/subjects.ts";
import { readStreamFacts } from "../../../lib/bus/admin/stream_archive.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { isDataLostBetween, MANIFEST_FILE } from "./backup.ts";
import { isForeignPath, lockBackups } from "./backup_folder.ts";
import { savedAuthorityKey } from "./backup_keys.ts";
import { Folder } from "../folder/folder.ts";
import { serverName } from "../plan.ts";

/**
 * Matches the names of dated backups, the only subfolders that are ever deleted. A name has no colon, because `scp`
 * would read the text before it as a host name.
 */
const DATED_NAME = /^\d{4}-\d\d-\d\dT\d{6}\.\d{3}Z$/;
const MIB = 1_024 ** 2;
const DAY_MS = 24 * 3_600_000;
/** The most days for which the newest backup of each day is kept, so that backups by hand cannot displace them all. */
const DAILY_BACKUPS_MAX = 7;

export interface Rotation {
  /** How many of the newest backups always stay. */
  readonly keep: number;
  /** The CA's key that the new backup will contain. Null if it will have no keys. */
  readonly authorityKey: string | null;
  /** The space that a backup needs besides its archives, in bytes. */
  readonly overheadBytes: number;
  /** Returns the space on the folder's disk that backups must leave for NATS, in bytes. */
  readonly readReservedBytes: () => Promise<number>;
  /** Takes the backup, and calls `beforeWrite` before each write. */
  readonly takeBackup: (folder: Folder, beforeWrite: (bytes: number) => Promise<void>) => Promise<unknown>;
}

/**
 * Picks the backups to delete after a new one. The newest `keep` backups stay, and so does the newest backup of each of
 * the last `keep` days (UTC), up to a week.
 *
 * @param earlier The names of the earlier backups, newest first
 */
export function expiredBackups(newest: string, earlier: readonly string[], keep: number): string[] {
  const dayOf = (name: string) => Date.parse(name.slice(0, "YYYY-MM-DD".length)) / DAY_MS;
  const all = [newest, ...earlier];
  const kept = new Set<string | undefined>(all.slice(0, keep));
  for (let daysAgo = 0; daysAgo < Math.min(keep, DAILY_BACKUPS_MAX); daysAgo++) {
    kept.add(all.find((name) => dayOf(name) === dayOf(newest) - daysAgo));
  }
  return earlier.filter((name) => !kept.has(name));
}

/**
 * Takes a backup in a new subfolder, and then deletes the {@link expiredBackups}. If space runs short, the backups
 * beyond the newest `keep` make room, oldest first. If the backup fails, its subfolder is deleted.
 *
 * An earlier backup may contain a CA key that the new backup lacks. That could be the last copy of the key, so such a
 * backup is not deleted, and does not count towards `keep`.
 *
 * @returns the new subfolder
 * @throws {FleetError} `E_STATE` if the server has lost its data since the previous backup. The new backup is
 * discarded, so that the last good backup stays the newest
 */
export async function rotateBackups(
  parent: Folder,
  { authorityKey, keep, overheadBytes, readReservedBytes, takeBackup }: Rotation,
  signal: AbortSignal,
): Promise<Folder> {
  const lock = await lockBackups(parent, signal);
  const listDatedFolders = () =>
    parent.list("").filter((name) => DATED_NAME.test(name) && !isForeignPath(parent, name));
  const removeUnfinished = () =>
    remove(parent, listDatedFolders().filter((name) => !existsSync(join(parent.path, name, MANIFEST_FILE))));
  try {
    await removeUnfinished();
    // List the candidates for deletion before taking the new backup. If the clock was set back, the new backup could
    // otherwise sort as the oldest and be deleted.
    const superseded = listDatedFolders().reverse().filter((name) => {
      const key = savedAuthorityKey(new Folder(join(parent.path, name)));
      return key === null || key === authorityKey;
    });
    const reservedBytes = await readReservedBytes();
    const makeRoom = async (bytes: number) => {
      while (superseded.length > keep && freeBytes(parent.path) < bytes + overheadBytes + reservedBytes) {
        await remove(parent, superseded.splice(-1));
      }
      requireRoom(parent, bytes, reservedBytes);
    };
    // On a full disk, even creating the subfolder would fail.
    await makeRoom(0);
    const name = new Date().toISOString().replaceAll(":", "");
    const folder = new Folder(join(parent.path, name));
    // This fails if the name exists, so no other user can have prepared the subfolder.
    await Deno.mkdir(folder.path, { mode: 0o700 }).catch((error) => Promise.reject(parent.unusableError(name, error)));
    await takeBackup(folder, async (bytes) => {
      await makeRoom(bytes);
      if (isForeignPath(parent, name)) throw parent.unusableError(name, "it is a link or a special file");
    }).finally(removeUnfinished);
    const [previous] = superseded;
    if (previous !== undefined && isDataLostBetween(new Folder(join(parent.path, previous)), folder)) {
      await remove(parent, [name]);
      const problem = `the server has lost its data since the backup ${previous}`;
      const advice = "restore that backup, or move the earlier backups away to go on with the current data";
      throw new FleetError(`Cannot back up to ${parent.path}: ${problem}; ${advice}`, { code: "E_STATE" });
    }
    await remove(parent, expiredBackups(name, superseded, keep));
    return folder;
  } finally {
    lock.release();
  }
}

async function remove({ path }: Folder, names: readonly string[]): Promise<void> {
  const parent = new Folder(path);
  for (const name of names) parent.remove(name);
  await parent.save();
}

/**
 * Returns the bytes that NATS has reserved but not yet used on the disk that holds `folder`. Returns 0 if NATS uses
 * another disk.
 */
export async function bytesReservedOn(folder: Folder, dataDir: string | undefined, core: BusCore): Promise<number> {
  if (dataDir === undefined || !existsSync(dataDir)) return 0;
  // Also check the first server's subfolder, because a separate disk may be mounted there.
  const stores = [dataDir, join(dataDir, serverName(0))].filter((path) => existsSync(path));
  if (!stores.some((path) => isSameDisk(path, folder.path))) return 0;
  let bytes = 0;
  for (const { name } of BUCKET_SPECS) {
    const found = await readStreamFacts(core, streamName(name));
    if (found?.config.storage === "file") {
      bytes += Math.max(0, Number(found.config.max_bytes) - Number(found.state.bytes));
    }
  }
  return bytes;
}

/**
 * Whether two paths are on one file system. The subvolumes of one btrfs file system have different device numbers, but
 * report the same size.
 */
function isSameDisk(a: string, b: string): boolean {
  return statSync(a).dev === statSync(b).dev || statfsSync(a).blocks === statfsSync(b).blocks;
}

function freeBytes(path: string): number {
  const { bavail, bsize } = statfsSync(path);
  return bavail * bsize;
}

/**
 * Checks that a backup's next write leaves NATS the disk space that it may still need.
 *
 * @throws {FleetError} `E_STATE` if writing `bytes` to the folder would leave less than `reservedBytes` free
 */
function requireRoom({ path }: Folder, bytes: number, reservedBytes: number): void {
  if (reservedBytes === 0 || freeBytes(path) - bytes >= reservedBytes) return;
  const problem = `the backup would leave less than the ${Math.ceil(reservedBytes / MIB)} MiB that NATS may still need`;
  throw new FleetError(`Cannot back up to ${path}: ${problem}; free some space, or use another disk`, {
    code: "E_STATE",
  });
}
