/**
 * Keeps a folder of dated backups, as the daily timer makes them, and limits the disk space that they take.
 *
 * @module
 */
import { existsSync, statfsSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { streamName } from "../../contracts/subjects.ts";
import { readStreamFacts } from "../../lib/bus/admin/stream_archive.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { isDataLostBetween, MANIFEST_FILE } from "./backup.ts";
import { savedAuthorityKey } from "./backup_keys.ts";
import { Folder } from "./folder.ts";
import { lockFolder } from "./folder_change.ts";
import { serverName } from "./plan.ts";

/**
 * Matches the names of dated backups, the only subfolders that are ever deleted. A name has no colon, because `scp`
 * would read the text before it as a host name.
 */
const DATED_NAME = /^\d{4}-\d\d-\d\dT\d{6}\.\d{3}Z$/;
const MIB = 1_024 ** 2;

/**
 * Takes a backup in a new subfolder, and then deletes all but the newest `keep` backups. If the backup fails, its
 * subfolder is deleted, and all complete backups stay.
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
  keep: number,
  takeBackup: (folder: Folder) => Promise<unknown>,
  signal: AbortSignal,
): Promise<Folder> {
  const lock = await lockFolder(parent, signal);
  const listDatedFolders = () => parent.list("").filter((name) => DATED_NAME.test(name));
  const removeUnfinished = () =>
    remove(parent, listDatedFolders().filter((name) => !existsSync(join(parent.path, name, MANIFEST_FILE))));
  try {
    await removeUnfinished();
    // List the candidates for deletion before taking the new backup. If the clock was set back, the new backup could
    // otherwise sort as the oldest and be deleted.
    const earlier = listDatedFolders().reverse();
    const folder = new Folder(join(parent.path, new Date().toISOString().replaceAll(":", "")));
    await takeBackup(folder).finally(removeUnfinished);
    const superseded = earlier.filter((name) => {
      const key = savedAuthorityKey(new Folder(join(parent.path, name)));
      return key === null || key === savedAuthorityKey(folder);
    });
    const [previous] = superseded;
    if (previous !== undefined && isDataLostBetween(new Folder(join(parent.path, previous)), folder)) {
      await remove(parent, [basename(folder.path)]);
      const problem = `the server has lost its data since the backup ${previous}`;
      const advice = "restore that backup, or move the earlier backups away to go on with the current data";
      throw new FleetError(`Cannot back up to ${parent.path}: ${problem}; ${advice}`, { code: "E_STATE" });
    }
    await remove(parent, superseded.slice(keep - 1));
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

/**
 * Checks that a backup's next write leaves NATS the disk space that it may still need.
 *
 * @throws {FleetError} `E_STATE` if writing `bytes` to the folder would leave less than `reservedBytes` free
 */
export function requireRoom({ path }: Folder, bytes: number, reservedBytes: number): void {
  if (reservedBytes === 0) return;
  const { bavail, bsize } = statfsSync(path);
  if (bavail * bsize - bytes >= reservedBytes) return;
  const problem = `the backup would leave less than the ${Math.ceil(reservedBytes / MIB)} MiB that NATS may still need`;
  throw new FleetError(`Cannot back up to ${path}: ${problem}; free some space, or use another disk`, {
    code: "E_STATE",
  });
}
