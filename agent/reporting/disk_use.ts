/**
 * Reads how full a disk is, and measures what takes its space.
 *
 * @module
 */
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { errorText } from "../../contracts/core/errors.ts";
import { DISK_NEARLY_FULL_PERCENT, type DiskPart, type DiskUse } from "../../contracts/devices/machine_health.ts";
import type { Logger } from "../../lib/log.ts";
import { isSameDisk, readDiskSpace } from "../podman/disk/disk_space.ts";
import type { PodmanSpace } from "../podman/disk/podman_space.ts";

const MIB = 1_024 * 1_024;
/** The most files and folders to visit in one folder tree. The space of the rest counts as `DiskUse.other`. */
const VISITED_MAX = 20_000;

export interface Disk {
  readonly mount: DiskUse["mount"];
  /**
   * Podman's storage folder, if this disk is a separate file system for Podman. `mount` still says `/var` in that case,
   * because older operator versions reject a heartbeat with an unknown `mount`.
   */
  readonly podmanFolder?: string;
  readonly usedBytes: number;
  /** The percentage of the disk's space or inodes that is in use, whichever is greater. */
  readonly percent: number;
  readonly inodesPercent?: number;
}

/** Podman's storage folder if it is on another file system than `/var`, and otherwise undefined. */
export function separateStorage(root: string, storageFolder: string | undefined): string | undefined {
  if (storageFolder === undefined) return undefined;
  const storage = readDiskSpace(storageFolder);
  const system = readDiskSpace(`${root}/var`);
  return storage === null || system === null || isSameDisk(storage, system) ? undefined : storageFolder;
}

/**
 * The fullest of the disks of `/var`, `/usr` and Podman; null if none can be read.
 *
 * @param podmanFolder Podman's storage folder, if it is on another file system than `/var`
 */
export function fullerDisk(root: string, podmanFolder?: string): Disk | null {
  const places: DiskPlace[] = [{ mount: "/var" }, { mount: "/usr" }];
  if (podmanFolder !== undefined) places.push({ mount: "/var", podmanFolder });
  const [disk] = places.flatMap((place) => readDisk(root, place) ?? [])
    .sort((one, other) => other.percent - one.percent);
  if (disk === undefined) return null;
  // A simulated device, as in the demo, is a folder on its host's disk. If the host's disk is nearly full, report no
  // disk, so that the device does not look unhealthy.
  const isHosts = () => root !== "" && deviceOf(folderOf(root, disk)) === deviceOf(dirname(root));
  return disk.percent > DISK_NEARLY_FULL_PERCENT && isHosts() ? null : disk;
}

type DiskPlace = Pick<Disk, "mount" | "podmanFolder">;

function folderOf(root: string, { mount, podmanFolder }: DiskPlace): string {
  return podmanFolder ?? root + mount;
}

function readDisk(root: string, place: DiskPlace): Disk | null {
  const space = readDiskSpace(folderOf(root, place));
  if (space === null) return null;
  const { free, totalBytes, used } = space;
  // Ignore a completely full `/usr`: a read-only image, such as a squashfs, is always full and has nothing to free.
  if (totalBytes === 0 || (place.mount === "/usr" && used.bytes === totalBytes)) return null;
  const inodesPercent = percentInUse(used.inodes, free.inodes);
  const percent = Math.max(percentInUse(used.bytes, free.bytes), inodesPercent);
  return { ...place, usedBytes: used.bytes, percent, inodesPercent };
}

function percentInUse(used: number, free: number): number {
  return used <= 0 ? 0 : Math.min(100, Math.ceil(100 * used / (used + free)));
}

function deviceOf(path: string): number | undefined {
  try {
    return statSync(path).dev;
  } catch {
    return undefined;
  }
}

interface DiskSources {
  /** The folder that stands for `/`. Empty on a real device. */
  readonly root: string;
  readonly binariesDirectory: string;
  /** Measures Podman's files. Absent if the agent manages no workloads. */
  readonly podman?: (() => Promise<PodmanSpace>) | undefined;
  readonly log: Logger;
}

/** Measures what takes up the space on one disk. Whatever cannot be measured is reported as `other`. */
export async function measureDiskUse(disk: Disk, sources: DiskSources): Promise<DiskUse> {
  const { inodesPercent = 0, mount, podmanFolder, usedBytes } = disk;
  const { binariesDirectory, log, root } = sources;
  const measured = readDiskSpace(folderOf(root, disk));
  const isOnDisk = (path: string) => {
    const other = readDiskSpace(path);
    return measured !== null && other !== null && isSameDisk(measured, other);
  };
  const bytesIn = (folder: string) => isOnDisk(folder) ? folderBytes(folder) : 0;
  const space = await sources.podman?.().catch((error) => {
    log.warn("cannot measure Podman's files", { error: errorText(error) });
  });
  const podman = space && isOnDisk(space.root) ? space : undefined;
  let logs = await bytesIn(`${root}/var/log`);
  for (const folder of podman?.logFolders ?? []) logs += await bytesIn(folder);
  const { containers, images, volumes } = podman ?? {};
  const parts = Object.entries({ images, volumes, containers, logs, agents: await bytesIn(binariesDirectory) })
    .map(([part, bytes = 0]) => [part as DiskPart, Math.round(bytes / MIB)] as const)
    .filter(([, sizeMiB]) => sizeMiB > 0);
  const knownMiB = parts.reduce((sum, [, sizeMiB]) => sum + sizeMiB, 0);
  return {
    mount,
    ...podmanFolder !== undefined && { podmanDisk: true },
    ...inodesPercent > DISK_NEARLY_FULL_PERCENT && { inodesPct: inodesPercent },
    ...Object.fromEntries(parts),
    other: Math.max(0, Math.round(usedBytes / MIB) - knownMiB),
  };
}

/**
 * The disk space of the files under a folder, in bytes. No file is opened, so this also works for the systemd journal,
 * whose files the agent is allowed to list but not to read.
 */
async function folderBytes(top: string): Promise<number> {
  let [bytes, visited] = [0, 0];
  const folders = [top];
  for (const folder of folders) {
    try {
      for await (const { isDirectory, isFile, name } of Deno.readDir(folder)) {
        if (++visited > VISITED_MAX) return bytes;
        if (isDirectory) folders.push(`${folder}/${name}`);
        if (isFile) bytes += 512 * ((await Deno.lstat(`${folder}/${name}`).catch(() => null))?.blocks ?? 0);
      }
    } catch {
      // Skip a folder that is unreadable or has just been removed.
    }
  }
  return bytes;
}
