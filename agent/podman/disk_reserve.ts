/**
 * A file that holds disk space back for the day on which a container fills the disk. Podman 5 cannot stop or remove a
 * container without writing to its database, so nothing could free the disk otherwise.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { rm, stat, statfs, writeFile } from "node:fs/promises";
import { dirname } from "node:path";

/** Far more than Podman needs, because root may go on writing to a disk that is full for other users. In bytes. */
export const RESERVE_BYTES = 16 * 1_024 * 1_024;
const CHUNK_BYTES = 256 * 1_024;
/** The reserve is made only while the disk has this much room, so that it is not itself what fills the disk. In bytes. */
const ROOM_MIN_BYTES = 3 * RESERVE_BYTES;

export class DiskReserve {
  readonly #path: string;
  #isSettled = false;

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Makes the reserve, if it is missing and would be on the disk of Podman's storage. After a failure, the next call tries
   * again.
   */
  async keep(storageRoot: string): Promise<void> {
    if (this.#isSettled) return;
    const [own, storage] = await Promise.all(
      [dirname(this.#path), storageRoot].map((path) => statfs(path).catch(() => null)),
    );
    if (!own || !storage) return;
    // Subvolumes and overlays share a disk although their device numbers differ.
    const isOneDisk = own.blocks * own.bsize === storage.blocks * storage.bsize;
    this.#isSettled = !isOneDisk || await this.#sizeBytes() === RESERVE_BYTES;
    if (this.#isSettled || own.bavail * own.bsize < ROOM_MIN_BYTES) return;
    // Random bytes take their space also on a file system that compresses.
    const chunks = Array<Uint8Array>(RESERVE_BYTES / CHUNK_BYTES).fill(randomBytes(CHUNK_BYTES));
    this.#isSettled = await writeFile(this.#path, chunks, { mode: 0o600 }).then(() => true, () => false);
  }

  async isHeld(): Promise<boolean> {
    return await this.#sizeBytes() > 0;
  }

  async release(): Promise<void> {
    this.#isSettled = false;
    await rm(this.#path, { force: true }).catch(() => {});
  }

  #sizeBytes(): Promise<number> {
    return stat(this.#path).then(({ size }) => size, () => 0);
  }
}
