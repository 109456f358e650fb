/**
 * Reads the free and used space and inodes of a file system.
 *
 * @module
 */
import { statfsSync } from "node:fs";

/** An amount of disk space and inodes. A disk is full when either has run out. */
export interface Room {
  readonly bytes: number;
  readonly inodes: number;
}

export interface FileSystemSpace {
  readonly totalBytes: number;
  /**
   * The free space and inodes. Like `df`, this leaves out the blocks that are reserved for root, which neither the
   * agent nor a container can use.
   */
  readonly free: Room;
  readonly used: Room;
}

/**
 * Reads the space of the file system at `path`, or returns null if that fails. The function is synchronous, because
 * each asynchronous call would wake two threads of the runtime.
 */
export function readDiskSpace(path: string): FileSystemSpace | null {
  try {
    const { bavail, bfree, blocks, bsize, ffree, files } = statfsSync(path);
    // A file system without a limit on inodes, such as btrfs or vfat, reports that it has none.
    const hasLimit = files > 0;
    return {
      totalBytes: blocks * bsize,
      free: { bytes: bavail * bsize, inodes: hasLimit ? ffree : Infinity },
      used: { bytes: (blocks - bfree) * bsize, inodes: Math.max(0, files - ffree) },
    };
  } catch {
    return null;
  }
}

/**
 * Guesses whether two file systems are on the same disk, by comparing their total sizes. Device numbers would not work,
 * because subvolumes and overlays on one disk have different numbers.
 */
export function isSameDisk(one: FileSystemSpace, other: FileSystemSpace): boolean {
  return one.totalBytes === other.totalBytes;
}

/** The free space and inodes that Podman needs to create or start a container, with a margin. */
export const STEP_ROOM: Room = { bytes: 1_024 * 1_024, inodes: 64 };

/** Whether a disk with this much free room may be too full for Podman to do a step that needs `needed`. */
export function isFull(free: Room, needed = STEP_ROOM): boolean {
  return free.bytes <= needed.bytes || free.inodes <= needed.inodes;
}
