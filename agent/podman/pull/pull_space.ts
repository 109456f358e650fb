/**
 * Whether a pull fits on the disk. Podman copies each layer to a temporary file, and unpacks it from there.
 *
 * No estimate can tell for sure: a zstd layer need not state its size, and small files take far more room than their
 * bytes. So in doubt the agent lets Podman try.
 *
 * The agent's sandbox hides `/var/tmp`, so the agent assumes that Podman's temporary files are on the same disk as
 * Podman's storage. If they are not, a pull can need more room in `/var/tmp` than Podman alone would, by the size of
 * the compressed layers.
 *
 * @module
 */
import { statfs } from "node:fs/promises";

/** What a download leaves free on a disk that it does not share with Podman, in bytes: room for the agent's state. */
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
 * How much more space Podman's storage needs at least; 0 if the layers may fit. Their unpacked size is not known before
 * they have arrived, so it is taken to be the compressed size.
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

/** Whether the agent's own disk can take the rest of a download. */
export function hasRoomForDownload({ downloadBytes, isOneDisk }: DiskSpace, remainingBytes: number): boolean {
  return isOneDisk || remainingBytes + DOWNLOAD_RESERVE_BYTES <= (downloadBytes ?? Infinity);
}
