/**
 * Lets essential writes, such as those of an undo or a removal, enlarge a full bucket.
 *
 * A full replicated bucket refuses even deletions and smaller values, and no fixed reserve would be enough for an undo
 * to a larger workload. The server's storage limit bounds the growth.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { BucketFullError } from "./bus_error.ts";
import type { BucketSpace, KvBucket } from "./port.ts";

/**
 * The free space that a full bucket has after it is enlarged: this percentage of the bytes in use, but at least
 * `STEP_MIN_BYTES`, which is room for the largest document twice over.
 */
const STEP_PERCENT = 5;
const STEP_MIN_BYTES = 1_024 * 1_024;
/** How often one write may enlarge a bucket. Once is not enough, because concurrent writes may use up the new space. */
const ENLARGEMENTS_PER_WRITE_MAX = 8;

export class BucketRoom {
  readonly #space: BucketSpace | undefined;
  /**
   * The sizes of buckets before this program enlarged them. Only essential writes may use the space beyond those sizes.
   */
  readonly #ceilings = new Map<BucketName, number>();
  readonly #enlarging = new Map<BucketName, Promise<void>>();

  /** @param space Measures and enlarges buckets. If undefined, no bucket is enlarged */
  constructor(space: BucketSpace | undefined) {
    this.#space = space;
  }

  /**
   * Makes an essential write. Whenever the write finds a bucket full, this enlarges the bucket and repeats the write.
   *
   * @throws {BucketFullError} if the login may not enlarge the bucket, or the server has no room for that
   */
  async writeEssential<T>(write: () => Promise<T>): Promise<T> {
    for (let enlargements = 0;; enlargements++) {
      try {
        return await write();
      } catch (error) {
        if (!(error instanceof BucketFullError) || enlargements === ENLARGEMENTS_PER_WRITE_MAX) throw error;
        if (!await this.#enlarge(error.bucket)) throw error;
      }
    }
  }

  /**
   * Makes a write. If the bucket is full, it calls `isEssential`, and enlarges the bucket only if that returns true.
   *
   * @throws {BucketFullError} also if the only free space was added for essential writes
   */
  async write<T>(bucket: BucketName, write: () => Promise<T>, isEssential: () => boolean): Promise<T> {
    try {
      if (this.#ceilings.has(bucket)) await this.#requireRoom(bucket);
      return await write();
    } catch (error) {
      if (!(error instanceof BucketFullError) || !isEssential()) throw error;
      return await this.writeEssential(write);
    }
  }

  /** Wraps a bucket so that every write except `create` is essential. */
  wrap(bucket: KvBucket): KvBucket {
    return {
      name: bucket.name,
      get: (key) => bucket.get(key),
      snapshot: (...args) => bucket.snapshot(...args),
      watch: (...args) => bucket.watch(...args),
      ...bucket.last && { last: bucket.last.bind(bucket) },
      ...bucket.withoutValues && { withoutValues: bucket.withoutValues.bind(bucket) },
      create: (...args) => this.write(bucket.name, () => bucket.create(...args), () => false),
      put: (...args) => this.writeEssential(() => bucket.put(...args)),
      update: (...args) => this.writeEssential(() => bucket.update(...args)),
      delete: (...args) => this.writeEssential(() => bucket.delete(...args)),
    };
  }

  async #requireRoom(bucket: BucketName): Promise<void> {
    const usedBytes = (await this.#space?.usage(bucket))?.usedBytes ?? 0;
    if (usedBytes >= (this.#ceilings.get(bucket) ?? Infinity)) throw new BucketFullError(bucket);
  }

  /** Enlarges a bucket, or joins an enlargement that is under way. Returns false if the server refuses. */
  async #enlarge(bucket: BucketName): Promise<boolean> {
    if (this.#space === undefined) return false;
    const enlarging = this.#enlarging.get(bucket) ??
      this.#makeRoom(this.#space, bucket).finally(() => this.#enlarging.delete(bucket));
    this.#enlarging.set(bucket, enlarging);
    try {
      await enlarging;
      return true;
    } catch (error) {
      if (isFleetError(error, "E_BUS_AUTH") || isFleetError(error, "E_BUS_FULL")) return false;
      throw error;
    }
  }

  /**
   * Raises a bucket's size by one step. The new size is computed from the bytes in use, so that two programs that find
   * the bucket full enlarge it only once.
   */
  async #makeRoom(space: BucketSpace, bucket: BucketName): Promise<void> {
    const { maxBytes, usedBytes } = await space.usage(bucket);
    if (!this.#ceilings.has(bucket)) this.#ceilings.set(bucket, maxBytes);
    await space.enlarge(bucket, usedBytes + Math.max(STEP_MIN_BYTES, Math.ceil(usedBytes * STEP_PERCENT / 100)));
  }
}
