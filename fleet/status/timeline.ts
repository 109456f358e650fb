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

/** Changes a count, and drops it at zero so that the map holds only what exists. */
export function addCount<K>(counts: Map<K, number>, key: K, by: number): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

export class Timeline {
  readonly #bySecond = new Map<number, number>();
  #size = 0;
  /** Null when it has to be searched for. */
  #firstSecond: number | null = null;

  add(atMs: number, by: 1 | -1): void {
    const second = Math.floor(atMs / 1_000);
    addCount(this.#bySecond, second, by);
    this.#size += by;
    if (this.#firstSecond !== null && second <= this.#firstSecond) {
      this.#firstSecond = this.#bySecond.has(second) ? second : null;
    }
  }

  get size(): number {
    return this.#size;
  }

  get firstMs(): number | undefined {
    if (this.#size === 0) return undefined;
    this.#firstSecond ??= this.#bySecond.keys().reduce((a, b) => Math.min(a, b));
    return this.#firstSecond * 1_000;
  }

  get lastMs(): number | undefined {
    return this.#size === 0 ? undefined : this.#bySecond.keys().reduce((a, b) => Math.max(a, b)) * 1_000;
  }

  /** In no particular order. */
  *[Symbol.iterator](): Generator<readonly [atMs: number, count: number]> {
    for (const [second, count] of this.#bySecond) yield [second * 1_000, count];
  }

  countFrom(fromMs: number): number {
    let sum = 0;
    for (const [atMs, count] of this) if (atMs >= fromMs) sum += count;
    return sum;
  }

  /** The most events within `windowMs` of each other, among those from `fromMs` to `toMs`. */
  largestBurst(windowMs: number, fromMs = -Infinity, toMs = Infinity): Burst | undefined {
    const within: number[] = [];
    this.#bySecond.forEach((_, second) => {
      if (second * 1_000 >= fromMs && second * 1_000 <= toMs) within.push(second);
    });
    // Every scrape comes here, and a typed array sorts several times faster.
    const seconds = new Float64Array(within).sort();
    const countAt = (second = NaN) => this.#bySecond.get(second) ?? 0;
    let largest: Burst | undefined;
    let count = 0;
    let start = 0;
    for (const last of seconds) {
      count += countAt(last);
      while ((last - (seconds[start] ?? last)) * 1_000 > windowMs) count -= countAt(seconds[start++]);
      if (count > (largest?.count ?? 0)) {
        largest = { count, firstMs: (seconds[start] ?? last) * 1_000, lastMs: last * 1_000 };
      }
    }
    return largest;
  }
}
