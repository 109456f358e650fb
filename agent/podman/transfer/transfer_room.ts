/**
 * Decides whether a transfer fits on the disk. This module does no I/O.
 *
 * @module
 */
import type { ImportRequest } from "../../../contracts/support/volume_transfers.ts";
import type { Room } from "../disk/disk_space.ts";
import type { VolumeSize } from "../transfer_port.ts";

/** What a transfer leaves free, because the application goes on writing beside it. */
const MARGIN: Room = { bytes: 64 * 2 ** 20, inodes: 1_000 };
/** The size of the headers that a tar has for each file, in bytes. */
const TAR_HEADER_BYTES = 1_536;

export function roomForCopy(volumes: readonly VolumeSize[]): Room {
  const bytes = volumes.reduce((sum, { files, sizeBytes }) => sum + sizeBytes + files * TAR_HEADER_BYTES, 0);
  return { bytes, inodes: 1 };
}

/** The room for an import on Podman's disk. The archive lies in the agent's folder, which may be on the same disk. */
export function roomForImport({ dataBytes, files, sizeBytes }: ImportRequest, isSameDisk: boolean): Room {
  return { bytes: isSameDisk ? dataBytes + sizeBytes : dataBytes, inodes: files };
}

/** Says what a disk lacks. Undefined if `needed` fits. */
export function shortageOf(needed: Room, free: Room): string | undefined {
  const bytes = needed.bytes + MARGIN.bytes;
  if (bytes > free.bytes) {
    return `the device needs ${Math.ceil(bytes / 2 ** 20)} MiB of free space, and has ${
      Math.floor(free.bytes / 2 ** 20)
    }`;
  }
  const inodes = needed.inodes + MARGIN.inodes;
  return inodes > free.inodes ? `the device needs ${inodes} free inodes, and has ${free.inodes}` : undefined;
}
