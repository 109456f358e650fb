/**
 * Counts events by the second in which they happened. Events can be taken back, and their order does not matter.
 *
 * @module
 */

/** Events that happened close together. */
export interface Burst {
  readonly count: number;
  readonly firstMs: number;
  readonly lastMs: number;
}

/** Adds `by` to the count under `key`. Deletes the key when its count reaches zero. */
export function addCount<K>(counts: Map<K, number>, key: K, by: number): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

/** Scratch space for sorting, which all timelines share. Allocating it for each site costs more than the sort. */
let sortBuffer = new Float64Array(0);

export class Timeline {
  readonly #bySecond = new Map<number, number>();
  #size = 0;

  add(atMs: number, by: 1 | -1): void {
    addCount(this.#bySecond, Math.floor(atMs / 1_000), by);
    this.#size += by;
  }

  get size(): number {
    return this.#size;
  }

  get firstMs(): number | undefined {
    return this.#size === 0 ? undefined : this.#bySecond.keys().reduce((a, b) => Math.min(a, b)) * 1_000;
  }

  get lastMs(): number | undefined {
    return this.#size === 0 ? undefined : this.#bySecond.keys().reduce((a, b) => Math.max(a, b)) * 1_000;
  }

  /** Yields each second that has events, with its count, in no particular order. */
  *[Symbol.iterator](): Generator<readonly [atMs: number, count: number]> {
    for (const [second, count] of this.#bySecond) yield [second * 1_000, count];
  }

  countFrom(fromMs: number): number {
    return this.countBetween(fromMs, Infinity);
  }

  /** How many events happened at or before `untilMs`. */
  countUntil(untilMs: number): number {
    return this.#size - this.countFrom(untilMs + 1);
  }

  /** How many events happened from `fromMs` to `toMs`, both included. */
  countBetween(fromMs: number, toMs: number): number {
    // A metrics scrape calls this several times for each site. The iterator would allocate for every second.
    let sum = 0;
    this.#bySecond.forEach((count, second) => {
      if (second * 1_000 >= fromMs && second * 1_000 <= toMs) sum += count;
    });
    return sum;
  }

  /** Finds the largest group of events that fits into `windowMs`. Only events from `fromMs` to `toMs` count. */
  largestBurst(windowMs: number, fromMs = -Infinity, toMs = Infinity): Burst | undefined {
    // This runs on every metrics scrape, so it must be fast. Each timestamp and its count are packed into one number
    // (`second * base + count`), which a typed array can sort without a comparator or map lookups.
    const base = this.#size + 1;
    if (sortBuffer.length < this.#bySecond.size) sortBuffer = new Float64Array(2 * this.#bySecond.size);
    let length = 0;
    this.#bySecond.forEach((count, second) => {
      if (second * 1_000 >= fromMs && second * 1_000 <= toMs) sortBuffer[length++] = second * base + count;
    });
    const packed = sortBuffer.subarray(0, length).sort();
    const secondAt = (index: number) => Math.floor((packed[index] ?? 0) / base);
    const countAt = (index: number) => (packed[index] ?? 0) - secondAt(index) * base;
    let largest: Burst | undefined;
    let [start, count] = [0, 0];
    for (let end = 0; end < length; end++) {
      count += countAt(end);
      while ((secondAt(end) - secondAt(start)) * 1_000 > windowMs) count -= countAt(start++);
      if (count > (largest?.count ?? 0)) {
        largest = { count, firstMs: secondAt(start) * 1_000, lastMs: secondAt(end) * 1_000 };
      }
    }
    return largest;
  }
}
