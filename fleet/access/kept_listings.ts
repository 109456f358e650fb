/**
 * Lets a client that lists the same keys again and again download only what has changed.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import type { Buckets, Bus, BusEntry, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";

/** A listing is forgotten once nobody has asked for it for this long, in ms. */
export const LISTING_IDLE_MS = 120_000;
/** A kept listing is read in full again after this long, in ms, because entries that expire or are purged leave no trace. */
export const LISTING_AGE_MAX_MS = 600_000;

interface Copy {
  /** In the order of their revisions. */
  readonly entries: Map<string, BusEntry>;
  readonly readAtMs: number;
  lastRevision: number;
}

interface Listing {
  usedAtMs: number;
  /** Resolves when the reads so far have ended. They take turns, so that each continues from the one before. */
  copy: Promise<Copy | undefined>;
}

/** The buckets of a bus. While {@link keep} lasts, each snapshot is kept, and from then on only caught up. */
export class KeptListings implements Buckets {
  readonly #bus: Pick<Bus, "bucket" | "onStatus">;
  readonly #clock: Clock;
  readonly #listings = new Map<string, Listing>();
  #keepers = 0;

  constructor(bus: Pick<Bus, "bucket" | "onStatus">, clock: Clock) {
    this.#bus = bus;
    this.#clock = clock;
  }

  keep(): Disposable {
    this.#keepers++;
    // A server that was away may come back with other data under the same revisions.
    const unlisten = this.#bus.onStatus(() => this.#listings.clear());
    return {
      [Symbol.dispose]: () => {
        this.#keepers--;
        unlisten();
        this.#listings.clear();
      },
    };
  }

  async bucket(name: BucketName): Promise<KvBucket> {
    const bucket = await this.#bus.bucket(name);
    if (this.#keepers === 0) return bucket;
    return {
      name,
      get: (...args) => bucket.get(...args),
      put: (...args) => bucket.put(...args),
      create: (...args) => bucket.create(...args),
      update: (...args) => bucket.update(...args),
      delete: (...args) => bucket.delete(...args),
      watch: (...args) => bucket.watch(...args),
      snapshot: (filter, onEntry, from) =>
        from ? bucket.snapshot(filter, onEntry, from) : this.#list(bucket, filter, onEntry),
    };
  }

  async #list(bucket: KvBucket, filter: string, onEntry: (entry: BusEntry) => void) {
    const nowMs = this.#clock.monotonicMs();
    for (const [key, { usedAtMs }] of this.#listings) {
      if (nowMs - usedAtMs > LISTING_IDLE_MS) this.#listings.delete(key);
    }
    const key = `${bucket.name} ${filter}`;
    const listing = this.#listings.get(key) ?? { usedAtMs: nowMs, copy: Promise.resolve(undefined) };
    this.#listings.set(key, listing);
    const reading = listing.copy.then(async (kept) => {
      const isCurrent = kept && nowMs - kept.readAtMs < LISTING_AGE_MAX_MS && await catchUp(kept, bucket, filter);
      const copy = isCurrent ? kept : await readCopy(bucket, filter, nowMs);
      for (const entry of copy.entries.values()) onEntry(entry);
      return copy;
    });
    listing.usedAtMs = nowMs;
    listing.copy = reading.catch(() => undefined);
    const { entries, lastRevision } = await reading;
    return { entries: entries.size, lastRevision };
  }
}

async function readCopy(bucket: KvBucket, filter: string, readAtMs: number): Promise<Copy> {
  const entries = new Map<string, BusEntry>();
  const { lastRevision } = await bucket.snapshot(filter, (entry) => take(entries, entry));
  return { entries, lastRevision, readAtMs };
}

/** Applies the changes since the copy's last entry. Returns false if the bucket has lost that entry. */
async function catchUp(copy: Copy, bucket: KvBucket, filter: string): Promise<boolean> {
  const newest = await bucket.last?.(filter);
  if (newest === undefined) return false;
  if (newest === null || newest.revision <= copy.lastRevision) return (newest?.revision ?? 0) === copy.lastRevision;
  if (newest.revision === copy.lastRevision + 1) {
    // The newest entry is the only change, so there is nothing else to download.
    take(copy.entries, newest);
    copy.lastRevision = newest.revision;
    return true;
  }
  const changes = await bucket.snapshot(filter, (entry) => take(copy.entries, entry), copy.lastRevision + 1);
  copy.lastRevision = Math.max(copy.lastRevision, changes.lastRevision);
  return true;
}

function take(entries: Map<string, BusEntry>, entry: BusEntry): void {
  entries.delete(entry.key);
  // Copy the value, which would otherwise keep the connection's whole buffer alive.
  if (!entry.deleted) entries.set(entry.key, { ...entry, value: new Uint8Array(entry.value) });
}
