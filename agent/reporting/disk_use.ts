/**
 * Reads how full a disk is, and measures what takes its space.
 *
 * @module
 */
import { statfsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { errorText } from "../../contracts/core/errors.ts";
import { DISK_NEARLY_FULL_PERCENT, type DiskPart, type DiskUse } from "../../contracts/devices/machine_health.ts";
import type { Logger } from "../../lib/log.ts";
import type { PodmanSpace } from "../podman/podman_space.ts";

const MIB = 1_024 * 1_024;
/** How many entries of one folder tree are visited at most. The rest counts as other. */
const VISITED_MAX = 20_000;

export interface Disk {
  readonly mount: DiskUse["mount"];
  readonly usedBytes: number;
  readonly percent: number;
}

/** The fuller of the disks of `/var` and `/usr`; null if neither can be read. */
export function fullerDisk(root: string): Disk | null {
  const [disk] = [diskOf(root, "/var"), diskOf(root, "/usr")].filter((found) => found !== null)
    .sort((one, other) => other.percent - one.percent);
  if (disk === undefined) return null;
  // A device in a folder, as in the demo, must not look unhealthy because the machine that hosts it is nearly full.
  const isHosts = () => root !== "" && deviceOf(root + disk.mount) === deviceOf(dirname(root));
  return disk.percent > DISK_NEARLY_FULL_PERCENT && isHosts() ? null : disk;
}

/** Like `df`, this leaves out the blocks that are reserved for root, which neither the agent nor a container can use. */
function diskOf(root: string, mount: Disk["mount"]): Disk | null {
  try {
    const { bavail, bfree, blocks, bsize } = statfsSync(root + mount);
    const used = blocks - bfree;
    // A read-only image, such as a squashfs, is always full and has no blocks to free.
    if (used <= 0 || (mount === "/usr" && bfree === 0)) return null;
    return { mount, usedBytes: used * bsize, percent: Math.min(100, Math.ceil(100 * used / (used + bavail))) };
  } catch {
    return null;
  }
}

function deviceOf(path: string): number | undefined {
  try {
    return statSync(path).dev;
  } catch {
    return undefined;
  }
}

interface DiskSources {
  /** Prefix of all managed paths. */
  readonly root: string;
  readonly binariesDirectory: string;
  /** Absent if the agent manages no workloads. */
  readonly podman?: (() => Promise<PodmanSpace>) | undefined;
  readonly log: Logger;
}

/** Counts only what lies on that disk. Whatever cannot be measured counts as other. */
export async function measureDiskUse({ mount, usedBytes }: Disk, sources: DiskSources): Promise<DiskUse> {
  const { binariesDirectory, log, root } = sources;
  const isOnDisk = (path: string) => deviceOf(path) === deviceOf(root + mount);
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
  return { mount, ...Object.fromEntries(parts), other: Math.max(0, Math.round(usedBytes / MIB) - knownMiB) };
}

/** The blocks of the files that the agent can see. It may not read the journal's files, but it may list them. */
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
      // The folder is closed to the agent, or has just been removed.
    }
  }
  return bytes;
}
