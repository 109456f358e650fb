/**
 * Keeps a local copy of the upgrade requests ("intents") that NATS holds for this device.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import { NATS_RETRY } from "../config.ts";

export interface IntentHeader {
  /** Identifies the upgrade attempt. It stays the same if the same attempt is requested twice. */
  readonly identity: string;
  readonly attemptId: string | undefined;
  readonly revision: number;
}

export interface IntentCacheOptions {
  readonly clock: Clock;
  readonly log: Logger;
  /** Makes the upgrade loop run its next iteration now. */
  readonly wake: () => void;
  /**
   * Called when an upgrade request is added or rewritten, or vanishes without a delete event, as after data loss on the
   * server. Not called for an ordinary deletion.
   */
  readonly onIntent?: () => void;
}

/** Where in NATS to find the requests for one kind of upgrade (agent or system), and how to decode them. */
export interface IntentSource<I> {
  readonly bucket: BucketName;
  readonly bind: () => Promise<KvBucket>;
  readonly filter: string;
  /** Maximum number of cached intents. Additional intents are skipped until there is room. */
  readonly maxIntents: number;
  /** Decodes an entry. Returns null for a key that cannot hold an intent. */
  readonly read: (entry: BusEntry) => I | null;
  /**
   * Lets the caller handle an entry that shares the NATS bucket with the upgrade requests, but is not one itself.
   *
   * @returns true if the caller has handled the entry. The cache then skips it
   */
  readonly divert?: (entry: BusEntry) => boolean;
}

/** Caches this device's upgrade requests ("intents"), for either agent upgrades or system upgrades. */
export class IntentCache<I extends IntentHeader> {
  readonly bucket: BucketName;
  readonly informer: Informer<BusEntry>;
  readonly #source: IntentSource<I>;
  readonly #log: Logger;
  readonly #intents = new Map<string, I>();
  #events = 0;
  #hasSkipped = false;

  constructor(source: IntentSource<I>, { clock, log, onIntent, wake }: IntentCacheOptions) {
    this.bucket = source.bucket;
    this.#source = source;
    this.#log = log;
    const onChange = () => {
      this.#events++;
      wake();
    };
    this.informer = new Informer(bucketSource(source.bucket, source.bind, source.filter), {
      cachedKeys: () => new Set(this.#intents.keys()),
      onPut: (entry) => {
        if (source.divert?.(entry)) return;
        if (this.#intents.get(entry.key)?.revision !== entry.revision) onIntent?.();
        this.#put(entry);
        onChange();
      },
      onDelete: (key, how) => {
        if (how === "vanished") onIntent?.();
        this.#delete(key);
        onChange();
      },
      onCurrent: onChange,
    }, { retry: NATS_RETRY, clock, log });
  }

  /** All cached upgrade requests, oldest first. */
  get all(): I[] {
    return [...this.#intents.values()].sort((one, other) => one.revision - other.revision);
  }

  /** Rereads one key from NATS now, without waiting for the watch to deliver it. @throws {FleetError} `E_BUS_*` */
  async refresh(key: string): Promise<void> {
    const before = this.#events;
    const entry = await (await this.#source.bind()).get(key);
    // Discard `entry` if the NATS watch delivered an event during the read. The watch's data is at least as new.
    if (this.#events !== before) return;
    // If `entry` is missing or older than the cached intent, a lagging NATS replica might have answered. The code below
    // applies the answer anyway, so the cache could lose a valid intent. The watch does not send an intent twice, so
    // list all keys again to get it back.
    if ((entry?.revision ?? 0) < (this.#intents.get(key)?.revision ?? 0)) this.informer.relist();
    if (entry === null) this.#delete(key);
    else this.#put(entry);
  }

  /**
   * Rereads an upgrade request from NATS, to check that it still stands before it goes to the updater. After an outage,
   * the cache can still hold a withdrawn request. This read does not update the cache, because a lagging replica could
   * have answered it.
   *
   * @throws {FleetError} `E_BUS_*`
   */
  async confirm({ attemptId, identity, revision }: I): Promise<boolean> {
    const { bind, bucket } = this.#source;
    const [key] = [...this.#intents].find(([, intent]) => intent.identity === identity) ?? [];
    if (key !== undefined && (await (await bind()).get(key))?.revision === revision) return true;
    this.#log.state(`${bucket} confirm`, "intent not sent: withdrawn or replaced", { bucket, attemptId, revision });
    return false;
  }

  #put(entry: BusEntry): void {
    const { bucket, maxIntents, read } = this.#source;
    const { key } = entry;
    if (!this.#intents.has(key) && this.#intents.size >= maxIntents) {
      this.#hasSkipped = true;
      return this.#log.state(`${bucket} full`, "too many intents, skipping one", { bucket, key, maxIntents }, "warn");
    }
    const intent = read(entry);
    if (intent === null) this.#log.state(`${bucket} key`, "ignoring an invalid intent key", { bucket, key }, "warn");
    else this.#intents.set(key, intent);
  }

  #delete(key: string): void {
    if (!this.#intents.delete(key) || !this.#hasSkipped) return;
    this.#hasSkipped = false;
    this.informer.relist();
  }
}
