/**
 * Finds the parts of a new file that resemble parts of an old one.
 *
 * A match need not be exact. When a program is rebuilt, its code moves, and the addresses in it change by the same few
 * amounts. The bytewise differences of a long, approximate match therefore compress very well. The idea is that of
 * Colin Percival's bsdiff; a hash table takes the place of its suffix array.
 *
 * @module
 */

/** How many equal bytes it takes to find a match. */
const SEED_BYTES = 8;
/** The most positions of the old file that are indexed. Each takes up to 12 bytes. */
const INDEXED_MAX = 8 * 1_024 * 1_024;
/** How many positions with the same hash are compared. */
const CANDIDATES_MAX = 128;
/** The longest match, in bytes. After that the search starts again, because a better match may have begun. */
const MATCH_MAX_BYTES = 256;
/** A match ends when its score has fallen this far below its best. */
const SCORE_DROP_MAX = 32;
/** The score that pays for the operations of a match at the same distance as the last one. */
const CONTINUE_SCORE = 8;
/** The additional score that pays for a move to another place in the old file. */
const SEEK_SCORE = 16;

export interface Match {
  readonly oldAt: number;
  readonly newAt: number;
  sizeBytes: number;
}

interface Similarity {
  /** The number of equal bytes, minus the number of different ones. */
  readonly score: number;
  readonly sizeBytes: number;
}

const NO_SIMILARITY: Similarity = { score: 0, sizeBytes: 0 };

/** Yields matches in the order of the new file. They do not overlap there. */
export function* findMatches(oldBytes: Uint8Array, newBytes: Uint8Array): Generator<Match> {
  const matcher = new Matcher(oldBytes, newBytes);
  let last: Match = { oldAt: 0, newAt: 0, sizeBytes: 0 };
  for (let newAt = 0; newAt + SEED_BYTES <= newBytes.length;) {
    const match = matcher.bestAt(newAt, last);
    if (match === undefined) {
      newAt++;
      continue;
    }
    newAt = match.newAt + match.sizeBytes;
    if (match.newAt === last.newAt + last.sizeBytes && match.oldAt === last.oldAt + last.sizeBytes) {
      last.sizeBytes += match.sizeBytes;
    } else {
      if (last.sizeBytes > 0) yield last;
      last = match;
    }
  }
  if (last.sizeBytes > 0) yield last;
}

class Matcher {
  readonly #old: DataView;
  readonly #new: DataView;
  /** The distance between two indexed positions of the old file. */
  readonly #stride: number;
  readonly #hashBits: number;
  /** For each hash, the number of the first indexed position that has it, or -1. */
  readonly #first: Int32Array;
  /** For each indexed position, the number of the next one with the same hash, or -1. */
  readonly #next: Int32Array;

  constructor(oldBytes: Uint8Array, newBytes: Uint8Array) {
    this.#old = new DataView(oldBytes.buffer, oldBytes.byteOffset, oldBytes.length);
    this.#new = new DataView(newBytes.buffer, newBytes.byteOffset, newBytes.length);
    this.#stride = Math.max(1, Math.ceil(oldBytes.length / INDEXED_MAX));
    const count = Math.max(0, Math.ceil((oldBytes.length - SEED_BYTES + 1) / this.#stride));
    this.#hashBits = 32 - Math.clz32(count | 1);
    this.#first = new Int32Array(2 ** this.#hashBits).fill(-1);
    this.#next = new Int32Array(count);
    for (let index = count - 1; index >= 0; index--) {
      const hash = this.#hash(this.#old, index * this.#stride);
      this.#next[index] = this.#first[hash] ?? -1;
      this.#first[hash] = index;
    }
  }

  /** The best match that includes a position of the new file and begins after `last`, if any is worth its operations. */
  bestAt(newAt: number, last: Match): Match | undefined {
    let oldAt = newAt + last.oldAt - last.newAt;
    const gapBytes = newAt - last.newAt - last.sizeBytes;
    const mayContinue = gapBytes === 0 ||
      oldAt < this.#old.byteLength && this.#old.getUint8(oldAt) === this.#new.getUint8(newAt);
    let best = mayContinue ? this.#compareForward(oldAt, newAt) : NO_SIMILARITY;
    let scoreToBeat = Math.max(best.score, CONTINUE_SCORE) + SEEK_SCORE;
    let index = this.#first[this.#hash(this.#new, newAt)] ?? -1;
    for (let tries = 0; index >= 0 && tries < CANDIDATES_MAX && scoreToBeat < MATCH_MAX_BYTES; tries++) {
      const candidateAt = index * this.#stride;
      index = this.#next[index] ?? -1;
      if (this.#old.getInt32(candidateAt) !== this.#new.getInt32(newAt)) continue;
      const candidate = this.#compareForward(candidateAt, newAt);
      if (candidate.score > scoreToBeat) [best, oldAt, scoreToBeat] = [candidate, candidateAt, candidate.score];
    }
    if (best.score < CONTINUE_SCORE) return undefined;
    const before = this.#compare(oldAt - 1, newAt - 1, -1, Math.min(gapBytes, oldAt)).sizeBytes;
    return { oldAt: oldAt - before, newAt: newAt - before, sizeBytes: before + best.sizeBytes };
  }

  #hash(bytes: DataView, at: number): number {
    const mixed = Math.imul(bytes.getInt32(at, true), 0x9e3779b1) + Math.imul(bytes.getInt32(at + 4, true), 0x85ebca77);
    return mixed >>> 32 - this.#hashBits;
  }

  #compareForward(oldAt: number, newAt: number): Similarity {
    const maxBytes = Math.min(MATCH_MAX_BYTES, this.#old.byteLength - oldAt, this.#new.byteLength - newAt);
    return this.#compare(oldAt, newAt, 1, maxBytes);
  }

  /** Compares both files from these positions on, and returns the length that scores best. */
  #compare(oldAt: number, newAt: number, step: 1 | -1, maxBytes: number): Similarity {
    let bestScore = 0;
    let sizeBytes = 0;
    let score = 0;
    for (let count = 0; count < maxBytes && score > bestScore - SCORE_DROP_MAX; count++) {
      score += this.#old.getUint8(oldAt + count * step) === this.#new.getUint8(newAt + count * step) ? 1 : -1;
      if (score <= bestScore) continue;
      bestScore = score;
      sizeBytes = count + 1;
    }
    return { score: bestScore, sizeBytes };
  }
}
