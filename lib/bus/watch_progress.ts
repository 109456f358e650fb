/**
 * Tells whether a cache that follows a watch is as fresh as a read would be. One request answers this for any number of
 * keys and callers. A watch delivers writes in order, so once it has reached the bucket's last write without skipping
 * any, it has delivered the newest value of every key.
 *
 * A watch can lag or die unnoticed, so a cache alone must never authorize a write. But reading each document before
 * each write would triple the operator's requests.
 *
 * @module
 */
import { pause } from "../async.ts";
import { type Clock, systemClock } from "../deadline.ts";
import { Mutex } from "../mutex.ts";
import { matchesFilter } from "./key.ts";
import type { KvBucket, WatchEvent } from "./port.ts";
import { isAtOrPast, isSameWrite, type Position, START } from "./position.ts";

/**
 * How long a watch that is behind may deliver nothing before it is suspected dead, in ms. A watch that still delivers
 * is worth waiting for: its reader is busy, and reads would only add to the work.
 */
const STALL_MS = 1_000;
/**
 * How many times one freshness check may ask for the bucket's last write. Each time, the watch has less to catch up on.
 */
const ROUNDS_MAX = 5;

/** The state of a watch, from one listing of the keys until the watch is lost or restarts. */
interface Run {
  readonly bucket: KvBucket;
  readonly filter: string;
  isCurrent: boolean;
  /** The last write that the reader has finished with. */
  position: Position;
  /** The first revision that the watch has skipped since a check last asked for the bucket's last write. */
  firstSkipped: number;
  /** The bucket's last write when the watch last caught up. It may lie outside the filter. */
  caughtUpTo?: Position;
  onAdvance?: (() => void) | undefined;
}

/** Tracks how far a watch has come. One instance follows one watch at a time. */
export class WatchProgress {
  readonly #clock: Clock;
  #run: Run | undefined;
  readonly #checks = new Mutex();
  /**
   * The queued check, which new callers share. They cannot share a check that has already sent its request, because
   * that check may miss a write made just before their call.
   */
  #nextCheck: Promise<boolean> | undefined;

  constructor(clock: Clock = systemClock) {
    this.#clock = clock;
  }

  /**
   * Runs {@link KvBucket.watch} and tracks its progress. The reader must have cached each event before it asks for the
   * next.
   */
  async *watch(bucket: KvBucket, filter: string, signal: AbortSignal, onLoss?: () => void): AsyncIterable<WatchEvent> {
    const start = (): Run => this.#run = { bucket, filter, isCurrent: false, position: START, firstSkipped: Infinity };
    let run = start();
    const lose = () => {
      run.isCurrent = false;
      run.onAdvance?.();
    };
    try {
      for await (const event of bucket.watch(filter, signal, () => (lose(), onLoss?.()))) {
        if (event.kind === "restarted") {
          lose();
          run = start();
        }
        yield event;
        if (event.kind === "entry") {
          const expected = run.position.revision + 1;
          if (event.entry.revision > expected) run.firstSkipped = Math.min(run.firstSkipped, expected);
          run.position = event.entry;
        }
        if (event.kind === "current") run.isCurrent = true;
        run.onAdvance?.();
      }
    } finally {
      lose();
    }
  }

  /**
   * Waits for the watch to deliver every write that was made before this call.
   *
   * @returns false if it has not, or if that is unknown; the caller must then read what it needs. Never rejects
   */
  catchUp(): Promise<boolean> {
    if (!this.#run?.isCurrent) return Promise.resolve(false);
    return this.#nextCheck ??= this.#checks.runExclusive(() => {
      this.#nextCheck = undefined;
      // Ignore a failed check. The caller then reads the bucket itself, and that read reports any outage.
      return this.#check().catch(() => false);
    });
  }

  async #check(round = 1): Promise<boolean> {
    const run = this.#run;
    if (!run?.isCurrent || run.bucket.last === undefined) return false;
    const { bucket, filter, position, caughtUpTo } = run;
    run.firstSkipped = Infinity;
    const last = await bucket.last?.();
    // If nothing has been written since the watch last caught up, skip the search for the last write under the filter.
    if (last && caughtUpTo && isSameWrite(last, caughtUpTo)) return run.isCurrent && isAtOrPast(last, position);
    const target = (last && !matchesFilter(filter, last.key) ? await bucket.last?.(filter) : last) ?? START;
    // Before this check asked, the watch was already past the write that the server calls its last. So a stale replica
    // has answered, or the bucket was restored or recreated.
    if (!isAtOrPast(target, position)) return false;
    if (run.isCurrent && !isAtOrPast(run.position, target)) await this.#waitForPosition(run, target);
    if (!run.isCurrent || !isAtOrPast(run.position, target)) return false;
    // Check again if the watch has skipped a revision, which could be `target` itself. The server skips a write that a
    // later one has replaced. That later write may come after this check's target, but not after the next check's.
    if (run.firstSkipped <= target.revision) return round < ROUNDS_MAX && await this.#check(round + 1);
    run.caughtUpTo = last ?? START;
    return true;
  }

  async #waitForPosition(run: Run, target: Position): Promise<void> {
    const waiting = new AbortController();
    run.onAdvance = () => {
      if (!run.isCurrent || isAtOrPast(run.position, target)) waiting.abort("over");
    };
    let before: Position;
    do {
      before = run.position;
      await pause(this.#clock, STALL_MS, waiting.signal);
    } while (run.position !== before && !waiting.signal.aborted);
    run.onAdvance = undefined;
  }
}
