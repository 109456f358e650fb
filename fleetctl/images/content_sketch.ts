/**
 * Finds files with similar contents, whatever their names are.
 *
 * A sketch samples a file's runs of 16 bytes. The hash of each run belongs to one of the sketch's slots, and each slot
 * keeps its smallest hash. Two files then agree in about the same share of their slots as of their runs. The method is
 * known as one-permutation MinHash.
 *
 * @module
 */

const SLOT_BITS = 5;
const SLOTS = 2 ** SLOT_BITS;
/** The value of a slot to which no run belongs. */
const EMPTY = 2 ** 31 - 1;
/** How many files one hash leads to. Without a limit, text that all files share would make the search quadratic. */
const FILES_PER_HASH_MAX = 8;

/** Spreads each bit of a number over all 32 bits. */
function mix(value: number): number {
  const half = Math.imul(value ^ value >>> 16, 0x9e3779b1);
  return Math.imul(half ^ half >>> 15, 0x85ebca77);
}

const BYTE_HASHES = Int32Array.from({ length: 256 }, (_, byte) => mix(byte + 1));

export class ContentSketch {
  readonly slots: Int32Array = new Int32Array(SLOTS).fill(EMPTY);
  #rollingHash = 0;

  /** Adds the next bytes of the file. */
  update(bytes: Uint8Array): void {
    const { slots } = this;
    let rollingHash = this.#rollingHash;
    for (let at = 0; at < bytes.length; at++) {
      // After 16 shifts by two bits, nothing is left of a byte.
      rollingHash = (rollingHash << 2) + (BYTE_HASHES[bytes[at] ?? 0] ?? 0) | 0;
      const hash = mix(rollingHash);
      const slot = hash >>> 32 - SLOT_BITS;
      if (hash < (slots[slot] ?? EMPTY)) slots[slot] = hash;
    }
    this.#rollingHash = rollingHash;
  }

  /** Estimates the share of their contents that two files have in common, from 0 to 1. */
  similarityTo(other: ContentSketch): number {
    let used = 0;
    let equal = 0;
    for (let slot = 0; slot < SLOTS; slot++) {
      if (this.slots[slot] === EMPTY && other.slots[slot] === EMPTY) continue;
      used++;
      if (this.slots[slot] === other.slots[slot]) equal++;
    }
    return equal / Math.max(1, used);
  }
}

/** A hash table from the hashes in sketches to their files. It takes at most 384 bytes for each file. */
export class SketchIndex<File extends { readonly sketch: ContentSketch }> {
  readonly #files: readonly File[];
  readonly #bucketBits: number;
  /** For each bucket, its first entry, or -1. The entries are the slots of all files, numbered in order. */
  readonly #first: Int32Array;
  /** For each entry, the next one in the same bucket, or -1. */
  readonly #next: Int32Array;

  constructor(files: readonly File[]) {
    this.#files = files;
    this.#next = new Int32Array(files.length * SLOTS);
    this.#bucketBits = 32 - Math.clz32(this.#next.length | 1);
    this.#first = new Int32Array(2 ** this.#bucketBits).fill(-1);
    for (const [index, { sketch }] of files.entries()) {
      sketch.slots.forEach((hash, slot) => {
        if (hash === EMPTY) return;
        const bucket = this.#bucketOf(hash);
        this.#next[index * SLOTS + slot] = this.#first[bucket] ?? -1;
        this.#first[bucket] = index * SLOTS + slot;
      });
    }
  }

  /** Returns files that have a hash in common with a sketch. Their number has a fixed limit. */
  candidatesFor({ slots }: ContentSketch): Set<File> {
    const found = new Set<File>();
    for (const hash of slots) {
      let entry = this.#first[this.#bucketOf(hash)] ?? -1;
      for (let tries = 0; entry >= 0 && tries < FILES_PER_HASH_MAX; tries++) {
        const file = this.#files[entry >> SLOT_BITS];
        if (file?.sketch.slots[entry % SLOTS] === hash) found.add(file);
        entry = this.#next[entry] ?? -1;
      }
    }
    return found;
  }

  #bucketOf(hash: number): number {
    return mix(hash) >>> 32 - this.#bucketBits;
  }
}
