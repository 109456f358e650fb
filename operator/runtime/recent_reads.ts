import type { BucketName } from "../../contracts/buckets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";

/** How long the operator reuses data that it has read, such as a secret, while it updates many devices, in ms. */
export const REREAD_MS = 1_000;

interface Read<T> {
  readonly atMs: number;
  readonly value: Promise<T>;
}

/** Shares one read among all callers for `keepMs`, so a change to 100,000 devices does not cost 100,000 reads. */
export class RecentReads<T, K = string> {
  readonly #read: (key: K) => Promise<T>;
  readonly #keepMs: number;
  readonly #clock: Clock;
  /** The reads that may be reused. The oldest comes first, so expired reads are at the front. */
  readonly #recent = new Map<K, Read<T>>();

  constructor(read: (key: K) => Promise<T>, keepMs: number, clock: Clock = systemClock) {
    this.#read = read;
    this.#keepMs = keepMs;
    this.#clock = clock;
  }

  get size(): number {
    return this.#recent.size;
  }

  /** Returns a recent read of the key, or starts a new read. A failed read is not kept. */
  get(key: K): Promise<T> {
    const nowMs = this.#clock.monotonicMs();
    for (const [old, { atMs }] of this.#recent) {
      if (atMs + this.#keepMs > nowMs) break;
      this.#recent.delete(old);
    }
    const known = this.#recent.get(key);
    if (known !== undefined) return known.value;
    const read: Read<T> = { atMs: nowMs, value: this.#read(key) };
    this.#recent.set(key, read);
    read.value.catch(() => {
      if (this.#recent.get(key) === read) this.#recent.delete(key);
    });
    return read.value;
  }

  forget(key: K): void {
    this.#recent.delete(key);
  }
}

/**
 * Returns a function that opens each NATS bucket on first use and caches it. Opening a bucket takes a round trip, and
 * cannot be done up front because the bucket might not exist yet.
 */
export function bindOnce(bus: Pick<Bus, "bucket">): Bus["bucket"] {
  const bound = new RecentReads((name: BucketName) => bus.bucket(name), Infinity);
  return (name) => bound.get(name);
}
