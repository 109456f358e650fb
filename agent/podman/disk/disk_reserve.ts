/**
 * Reserves disk space and inodes for use when the disk is full. Podman must write to the disk to start, and for every
 * change to a container. Without a reserve, it could not even remove something to free space. `reserve_loans.ts`
 * decides when the reserve is used.
 *
 * A file holds the space, and a folder of empty files holds the inodes. A failure of the file system only leaves the
 * reserve smaller or larger than was asked for.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { appendFile, mkdir, open, readdir, rm, stat, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { isSameDisk, readDiskSpace, type Room } from "./disk_space.ts";

/**
 * The size of the reserve. It is far more than Podman needs for one operation, because some of the released space can
 * be lost to root's processes. They can go on writing to a disk that is full for other users.
 */
export const RESERVE: Room = { bytes: 16 * 1_024 * 1_024, inodes: 512 };
const CHUNK_BYTES = 256 * 1_024;
/** The space and inodes to leave free when reserving disk space, so that reserving never fills the disk. */
const LEFT_FREE: Room = { bytes: 2 * RESERVE.bytes, inodes: 2 * RESERVE.inodes };
export const NO_ROOM: Room = { bytes: 0, inodes: 0 };

export class DiskReserve {
  readonly #file: string;
  readonly #folder: string;
  readonly #readSpace: typeof readDiskSpace;
  #isSettled = false;

  constructor(path: string, readSpace = readDiskSpace) {
    this.#file = path;
    this.#folder = `${path}.d`;
    this.#readSpace = readSpace;
  }

  /**
   * Sets disk space aside for Podman to use when the disk is full. Does nothing if Podman's storage is on another disk,
   * if the disk has too little room, or if the reserve already has its full size.
   */
  async refill(storageRoot: string): Promise<void> {
    if (this.#isSettled) return;
    const own = this.#readSpace(dirname(this.#file));
    const storage = this.#readSpace(storageRoot);
    if (own === null || storage === null) return;
    this.#isSettled = !isSameDisk(own, storage);
    if (this.#isSettled) return;
    await this.grow(LEFT_FREE);
    const { bytes, inodes } = await this.measure();
    this.#isSettled = bytes >= RESERVE.bytes && inodes >= RESERVE.inodes;
  }

  /** The free space and inodes on the reserve's disk. Both are infinite if the disk cannot be read. */
  free(): Room {
    return this.#readSpace(dirname(this.#file))?.free ?? { bytes: Infinity, inodes: Infinity };
  }

  async measure(): Promise<Room> {
    return {
      bytes: await stat(this.#file).then(({ size }) => size, () => 0),
      inodes: await readdir(this.#folder).then(({ length }) => length, () => 0),
    };
  }

  /** Grows the reserved disk space and inodes toward their full size, but leaves at least `leftFree` free. */
  async grow(leftFree: Room): Promise<void> {
    const reserved = await this.measure();
    const free = this.free();
    const bytes = Math.min(RESERVE.bytes - reserved.bytes, free.bytes - leftFree.bytes);
    const inodes = Math.min(RESERVE.inodes - reserved.inodes, free.inodes - leftFree.inodes);
    await this.#addInodes(reserved.inodes, inodes).catch(() => {});
    await this.#addBytes(bytes).catch(() => {});
  }

  async #addInodes(first: number, count: number): Promise<void> {
    if (count > 0) await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    for (let name = first; name < first + count; name++) {
      await writeFile(`${this.#folder}/${name}`, "", { mode: 0o600 });
    }
  }

  async #addBytes(bytes: number): Promise<void> {
    if (bytes <= 0) return;
    // Write random bytes, because zeros would take up almost no space on a file system that compresses.
    const chunk = randomBytes(CHUNK_BYTES);
    for (let left = bytes; left > 0; left -= CHUNK_BYTES) {
      await appendFile(this.#file, chunk.subarray(0, left), { mode: 0o600 });
    }
  }

  /** Releases reserved space and inodes until the disk has `wantedFree` free. Always keeps `kept` in reserve. */
  async shrink(wantedFree: Room, kept: Room): Promise<void> {
    this.#isSettled = false;
    let { bytes, inodes } = await this.measure();
    const inodesLeft = Math.max(kept.inodes, inodes - (wantedFree.inodes - this.free().inodes));
    while (inodes > inodesLeft) await rm(`${this.#folder}/${--inodes}`).catch(() => {});
    let freeBytes = this.free().bytes;
    // Shrinking the reserve file once may not be enough. If root has used up blocks that the file system keeps for root
    // alone, freed space first replaces those blocks, and Podman gets none of it.
    while (bytes > kept.bytes && freeBytes < wantedFree.bytes - CHUNK_BYTES) {
      bytes = Math.max(kept.bytes, bytes - (wantedFree.bytes - freeBytes));
      await this.#truncate(bytes).catch(() => {});
      freeBytes = this.free().bytes;
    }
  }

  async #truncate(bytes: number): Promise<void> {
    const file = await open(this.#file, "r+");
    try {
      await file.truncate(bytes);
      // Sync, because a journalling file system reuses the freed blocks only once the truncation is on the disk.
      await file.sync();
    } finally {
      await file.close();
    }
  }
}
