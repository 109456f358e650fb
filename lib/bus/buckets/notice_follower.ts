/**
 * Follows the changes to a device's keys between two listings, without a consumer.
 *
 * The bucket announces each write with a notice, which names a key and a revision. Another device could have forged a
 * notice, so notices only decide what to read and when: every entry comes from a direct get. Notices can also be lost,
 * which a periodic reread makes up for.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { pause, WakeUp } from "../../async.ts";
import { type Clock, doubledMs } from "../../deadline.ts";
import type { BusEntry } from "../port.ts";
import { isSameWrite, type Position, START } from "../position.ts";

/**
 * How soon the keys are read again after a failed read, or after a listing that may have come from a lagging replica,
 * in ms.
 */
export const WATCH_RECHECK_MS = 10_000;
/**
 * The pause for each read that the notice of a write triggers, in ms. A flood of forged notices thus causes at most 20
 * reads a second.
 */
export const NOTICE_READ_GAP_MS = 50;
/**
 * The maximum number of reads that look for an announced revision, which may be forged. The pauses between the reads
 * double, and add up to 51 s.
 */
export const NOTICE_READS_MAX = 10;
/**
 * The maximum number of keys that a device's watch remembers and reads one by one. For more keys, a consumer needs
 * fewer round trips.
 */
export const NOTICE_KEYS_MAX = 16;

/**
 * Reads the newest value or deletion under a key or the filter, possibly from a replica that lags.
 *
 * @param announced The write of a single key that a notice has named. A reader that has it need not ask the server.
 */
export type ReadKeys = (keys: string, announced?: Position) => Promise<BusEntry | null>;

interface NoticeFollowerOptions {
  readonly filter: string;
  readonly read: ReadKeys;
  /**
   * Whether the bucket has a generation key, which is written after every change, so that no other key can vanish
   * unnoticed.
   */
  readonly hasGeneration: boolean;
  /** Returns the time until the next reread, given the number of rereads since the last change. */
  readonly rereadMs: (quietRereads: number) => number;
  readonly clock: Clock;
}

/** An announced write that no read has shown yet. */
interface AwaitedWrite {
  readonly announced: Position;
  reads: number;
  dueMs: number;
}

export class NoticeFollower {
  readonly #options: NoticeFollowerOptions;
  readonly #wakeUp: WakeUp;
  /**
   * The announced writes that have yet to be read, by key. Beyond `NOTICE_KEYS_MAX` keys, further writes share one
   * entry, whose key is the filter.
   */
  readonly #awaited = new Map<string, AwaitedWrite>();
  /** The last write of each key that has been yielded since the listing. */
  readonly #yielded = new Map<string, Position>();
  /** The position of the last write in the listing (the read of all keys). */
  #listingEnd = START;
  /** The newest entry of each listed key, in revision order. Null if there are too many keys. */
  #listing: Map<string, BusEntry> | null = null;
  #quietRereads = 0;

  constructor(options: NoticeFollowerOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
  }

  /**
   * Prepares for a new read of all keys. Announced writes that are still unread are kept, because that read may come
   * from a replica that lags.
   */
  beginListing(): void {
    this.#listingEnd = START;
    this.#listing = new Map();
    this.#yielded.clear();
    this.#quietRereads = 0;
  }

  addToListing(entry: BusEntry): void {
    const { key, revision, receivedAtMs } = entry;
    this.#listing?.delete(key);
    if (this.#listing?.size === NOTICE_KEYS_MAX) this.#listing = null;
    this.#listing?.set(key, entry);
    // The clocks of a cluster's servers differ, so the last write need not have the latest time.
    this.#listingEnd = { revision, receivedAtMs: Math.max(receivedAtMs, this.#listingEnd.receivedAtMs) };
  }

  /**
   * Repeats the listing from memory, which costs the server far less than a consumer. If the newest write under the
   * filter is still the listing's last, no key can have been added or changed.
   *
   * With 20,000 keys in a bucket, a consumer with a wildcard costs the server 3 to 4 ms, and a direct get 0.05 ms.
   *
   * @returns null unless everything is provably unchanged
   * @throws {FleetError} `E_BUS_*`
   */
  async repeatListing(): Promise<BusEntry[] | null> {
    const { filter, hasGeneration, read } = this.#options;
    if (this.#listing === null || this.#yielded.size > 0) return null;
    const entries = [...this.#listing.values()];
    // Check the earlier entries one by one, because a value may have expired, or been deleted and its delete marker
    // purged.
    for (const entry of hasGeneration ? [] : entries.slice(0, -1)) {
      if (!entry.deleted && !isSameWrite(await read(entry.key) ?? START, entry)) return null;
    }
    return isSameWrite(await read(filter) ?? START, entries.at(-1) ?? START) ? entries : null;
  }

  onNotice(key: string, write: Position): void {
    const keys = this.#awaited.has(key) || this.#awaited.size < NOTICE_KEYS_MAX ? key : this.#options.filter;
    // Keep the highest announced revision, so that a forged notice with a low one cannot end the wait for a real write.
    const earlier = this.#awaited.get(keys)?.announced ?? START;
    const announced = earlier.revision > write.revision ? earlier : write;
    this.#awaited.set(keys, { announced, reads: 0, dueMs: -Infinity });
    this.#wakeUp.wake();
  }

  /**
   * Yields the changes since the listing. Returns when a new listing is needed, or the signal aborts.
   *
   * @param mayLag Whether the listing may have come from a replica that lags
   */
  async *followChanges(signal: AbortSignal, mayLag: boolean): AsyncGenerator<BusEntry, void, undefined> {
    const { clock, filter, read, rereadMs } = this.#options;
    const soonMs = () => clock.monotonicMs() + Math.min(WATCH_RECHECK_MS, rereadMs(0));
    let rereadAtMs = mayLag ? soonMs() : clock.monotonicMs() + rereadMs(this.#quietRereads);
    while (!signal.aborted) {
      const nowMs = clock.monotonicMs();
      const due = new Set([...this.#awaited].filter(([, { dueMs }]) => dueMs <= nowMs).map(([keys]) => keys));
      const isReread = rereadAtMs <= nowMs;
      if (isReread) {
        due.add(filter);
        rereadAtMs = nowMs + rereadMs(this.#quietRereads++);
      }
      for (const keys of due) {
        const awaited = this.#awaited.get(keys);
        let entry: BusEntry | null = null;
        try {
          entry = await read(keys, keys === filter ? undefined : awaited?.announced);
        } catch (error) {
          if (!isFleetError(error)) throw error;
          if (signal.aborted || error.code === "E_BUS_NO_BUCKET") return;
          // Read again soon instead of listing all keys, which would only add to the load of a server that is too busy
          // to answer.
          rereadAtMs = Math.min(rereadAtMs, soonMs());
          continue;
        } finally {
          if (awaited !== undefined) this.#countRead(keys, awaited, entry?.revision ?? 0);
        }
        if (signal.aborted || this.#needsListing(keys, entry, isReread && keys === filter)) return;
        if (entry === null || entry.revision <= this.#knownPosition(keys).revision) continue;
        // No notice announced this write, so the bucket may have stopped sending notices. Returning starts a new
        // listing.
        if (awaited === undefined) return;
        // A filter without a wildcard has one key, whose newest write is the whole listing.
        if (keys === filter) this.addToListing(entry);
        else this.#yielded.set(keys, { revision: entry.revision, receivedAtMs: entry.receivedAtMs });
        this.#quietRereads = 0;
        rereadAtMs = Math.min(rereadAtMs, nowMs + rereadMs(0));
        yield entry;
      }
      if (due.size > 0) await pause(clock, due.size * NOTICE_READ_GAP_MS, signal);
      const nextMs = Math.min(rereadAtMs, ...[...this.#awaited.values()].map(({ dueMs }) => dueMs));
      await this.#wakeUp.pause(Math.max(0, nextMs - clock.monotonicMs()), signal);
    }
  }

  #knownPosition(keys: string): Position {
    return this.#yielded.get(keys) ?? this.#listingEnd;
  }

  #countRead(keys: string, awaited: AwaitedWrite, revision: number): void {
    // A notice that arrived during the read needs a read of its own.
    if (this.#awaited.get(keys) !== awaited) return;
    if (revision >= awaited.announced.revision || ++awaited.reads >= NOTICE_READS_MAX) this.#awaited.delete(keys);
    else awaited.dueMs = this.#options.clock.monotonicMs() + doubledMs(awaited.reads, { minMs: NOTICE_READ_GAP_MS });
  }

  #needsListing(keys: string, entry: BusEntry | null, isReread: boolean): boolean {
    const known = this.#knownPosition(keys);
    const { revision, receivedAtMs } = entry ?? START;
    const isWildcard = /[*>]/.test(keys);
    // List all keys again, because the newest write under a wildcard says nothing about the writes before it, whose
    // notices may have been lost.
    if (isWildcard && this.#yielded.size > 0) return true;
    if (revision > known.revision) return isWildcard;
    const isRecreated = receivedAtMs > known.receivedAtMs;
    // If a notice prompted the read, an old revision only means that a replica lags. In a periodic reread, it means
    // that the value has expired, or that the bucket was emptied or restored.
    return isRecreated || (isReread && revision < known.revision);
  }
}
