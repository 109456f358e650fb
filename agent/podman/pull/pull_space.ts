/**
 * Estimates whether an image pull fits on the disk. Podman copies each layer to a temporary file, and unpacks it from
 * there.
 *
 * No estimate is certain: a zstd layer need not state its size, and small files take far more room than their bytes. So
 * in doubt the agent lets Podman try.
 *
 * The agent cannot measure `/var/tmp`, because its sandbox hides that folder. It assumes that Podman's temporary files
 * are on the same disk as Podman's storage. If they are not, the agent's pull can need more room in `/var/tmp` than a
 * plain `podman pull`. The difference is the size of the compressed layers.
 *
 * @module
 */
import { statfs } from "node:fs/promises";

/**
 * How many bytes a download must leave free, so that the agent can still save its state. This applies only if the
 * download folder and Podman's storage are on different disks.
 */
export const DOWNLOAD_RESERVE_BYTES = 16 * 1_024 * 1_024;

export interface DiskSpace {
  /** Free bytes for Podman's storage; null if unknown. */
  readonly storageBytes: number | null;
  /** Free bytes for the agent's downloads; null if unknown. */
  readonly downloadBytes: number | null;
  readonly isOneDisk: boolean;
}

export function freeBytesAt(path: string): Promise<number | null> {
  return statfs(path).then((fs) => fs.bavail * fs.bsize, () => null);
}

export async function measureSpace(storage: string, downloads: string): Promise<DiskSpace> {
  const diskOf = (path: string) => Deno.stat(path).then(({ dev }) => dev, () => NaN);
  return {
    storageBytes: await freeBytesAt(storage),
    downloadBytes: await freeBytesAt(downloads),
    isOneDisk: await diskOf(storage) === await diskOf(downloads),
  };
}

/**
 * Returns the minimum number of bytes to free in Podman's storage, or 0 if the layers might fit. The estimate uses the
 * layers' compressed size, because their unpacked size is unknown until they have arrived.
 *
 * @param downloadedBytes The part of `layerBytes` that is already downloaded
 */
export function shortfallBytes(
  { isOneDisk, storageBytes }: DiskSpace,
  layerBytes: number,
  downloadedBytes: number,
): number {
  const neededBytes = isOneDisk ? 2 * layerBytes - downloadedBytes : layerBytes;
  return Math.max(0, neededBytes - (storageBytes ?? Infinity));
}

/**
 * Whether the rest of a download fits in the agent's download folder. Always true if that folder is on Podman's disk,
 * because {@link shortfallBytes} covers that case.
 */
export function hasRoomForDownload({ downloadBytes, isOneDisk }: DiskSpace, remainingBytes: number): boolean {
  return isOneDisk || remainingBytes + DOWNLOAD_RESERVE_BYTES <= (downloadBytes ?? Infinity);
}
