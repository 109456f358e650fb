/**
 * A deduplicating work queue. A key added twice is handled once; a key added while it is being handled is handled again
 * afterwards. No key is handled concurrently with itself, and no `add` is lost.
 *
 * A handler must act on the current state, because one call can stand for many events. The queue has no size limit, so
 * callers must bound the number of distinct keys.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { EventLoopSlice, onAbort, pause } from "../../lib/async.ts";
import { backoffMs, type Clock, systemClock } from "../../lib/deadline.ts";

/** Delay after a lost compare-and-set, in ms: enough for the watch to deliver the winner's write. */
export const LOST_RACE_PAUSE_MS = 200;
/**
 * The maximum number of concurrent reconciles per queue: enough to hide network latency, but too few to starve other
 * queues.
 */
export const RECONCILE_CONCURRENCY = 32;
/** How long reconciliation may block the event loop before yielding, in ms. */
export const RECONCILE_SLICE_MS = 10;
/** Initial delay before a failed reconciliation is retried, in ms. */
export const RECONCILE_RETRY_MIN_MS = 500;
/** Maximum delay before a failed reconciliation is retried, in ms. After an outage, work resumes within this time. */
export const RECONCILE_RETRY_MAX_MS = 30_000;

/**
 * The retry delays and event-loop time limit of the operator's queues and informers (the watches that fill its cache).
 */
export const PACING = {
  retry: { minMs: RECONCILE_RETRY_MIN_MS, maxMs: RECONCILE_RETRY_MAX_MS },
  sliceMs: RECONCILE_SLICE_MS,
} as const;

/** Reconciles a key. Returns the delay in ms after which to requeue it, or null. Throws to be retried with backoff. */
export type Reconcile = (key: string) => Promise<number | null>;

export interface WorkQueueOptions {
  readonly handle: Reconcile;
  /** Receives each error and the number of consecutive failures. Must not throw. */
  readonly onError: (key: string, error: unknown, failures: number) => void;
  readonly concurrency: number;
  readonly retry: { readonly minMs: number; readonly maxMs: number };
  /** How long handlers may block the event loop. */
  readonly sliceMs: number;
  readonly clock?: Clock;
  /** Jitter in [0, 1). Default `Math.random`. */
  readonly random?: () => number;
}

/**
 * The reason with which a timer is aborted. Without a reason, every abort would build an exception and its stack trace.
 */
const REPLACED = "replaced";

/**
 * The priority of a queued key. `low` is for bulk work on the whole fleet. The queue alternates between the two
 * priorities, so an event from one device does not wait for the bulk work to finish.
 */
export type Priority = "normal" | "low";

/** Keys in order of arrival, each at most once. */
class KeyQueue extends Set<string> {
  /**
   * `take` reuses this iterator for speed. A Set leaves gaps where keys were deleted, and a new iterator would have to
   * skip all those gaps on every call.
   */
  readonly #next = this.values();

  take(): string | undefined {
    // Do not advance the iterator of an empty set. It would end for good, and miss the keys that are added later.
    const key = this.size === 0 ? undefined : this.#next.next().value;
    if (key !== undefined) this.delete(key);
    return key;
  }
}

/** A queue that calls a handler for each added key. A key that is added again while it waits is handled only once. */
export class WorkQueue {
  readonly #options: WorkQueueOptions;
  readonly #clock: Clock;
  readonly #waiting: Readonly<Record<Priority, KeyQueue>> = { normal: new KeyQueue(), low: new KeyQueue() };
  #isLowNext = false;
  readonly #running = new Map<string, Promise<void>>();
  /** Keys that were added while they were being handled. */
  readonly #again = new Set<string>();
  readonly #delayed = new DelayQueue<string>();
  readonly #failures = new Map<string, number>();
  #paused = false;
  #wake: (() => void) | undefined;
  /**
   * The timer that wakes the loop when the next delayed key is due. It keeps running if an event wakes the loop first,
   * as usually happens, so that it need not be set again for each wait.
   */
  #alarm: { readonly dueMs: number; readonly stop: AbortController } | undefined;

  constructor(options: WorkQueueOptions) {
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
  }

  /** The number of keys that are waiting or being handled, not counting delayed keys. */
  get size(): number {
    return this.#waitingCount + this.#running.size + this.#again.size;
  }

  /** The number of keys whose last reconcile failed. */
  get failing(): number {
    return this.#failures.size;
  }

  /** Enqueues a key. If the key is already queued, it keeps its place, unless this call raises its priority. */
  add(key: string, priority: Priority = "normal"): void {
    if (this.#running.has(key)) this.#again.add(key);
    else if (!this.#waiting.normal.has(key)) {
      if (priority === "normal") this.#waiting.low.delete(key);
      this.#waiting[priority].add(key);
      this.#wake?.();
    }
  }

  /** Enqueues a key after a delay, unless it is due sooner anyway. */
  addAfter(key: string, delayMs: number): void {
    const dueMs = this.#clock.monotonicMs() + Math.max(0, delayMs);
    this.#delayed.add(key, dueMs);
    // Wake the loop only if its timer would fire too late for this key. That saves wake-ups in a burst of events.
    if (dueMs < (this.#alarm?.dueMs ?? Infinity)) this.#wake?.();
  }

  /** Starts no more handlers until {@link resume}. Keys are still accepted. */
  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#wake?.();
  }

  /** Handles keys until the signal aborts, then waits for running handlers. */
  async run(signal: AbortSignal): Promise<void> {
    using _ = onAbort(signal, () => this.#wake?.());
    const slice = new EventLoopSlice(this.#options.sliceMs, this.#clock);
    while (!signal.aborted) {
      this.#takeDue();
      while (this.#canStart() && !slice.isOver) this.#startNext();
      if (slice.isOver) await slice.renew();
      else await this.#waitForWork();
    }
    this.#alarm?.stop.abort(REPLACED);
    this.#alarm = undefined;
    await Promise.all(this.#running.values());
  }

  get #waitingCount(): number {
    return this.#waiting.normal.size + this.#waiting.low.size;
  }

  #canStart(): boolean {
    return !this.#paused && this.#waitingCount > 0 && this.#running.size < this.#options.concurrency;
  }

  #takeDue(): void {
    const nowMs = this.#clock.monotonicMs();
    for (let key = this.#delayed.take(nowMs); key !== undefined; key = this.#delayed.take(nowMs)) this.add(key);
  }

  #startNext(): void {
    const { low, normal } = this.#waiting;
    const key = (this.#isLowNext ? low.take() : undefined) ?? normal.take() ?? low.take();
    if (key === undefined) return;
    this.#isLowNext = !this.#isLowNext;
    // Cancel any delayed run of this key. The handler runs now, and its return value says when to run again.
    this.#delayed.delete(key);
    // Mark the key as running before the handler starts, in case the handler adds it again.
    const started = Promise.withResolvers<void>();
    this.#running.set(key, started.promise.then(() => this.#handle(key)));
    started.resolve();
  }

  async #handle(key: string): Promise<void> {
    try {
      const againAfterMs = await this.#options.handle(key);
      this.#failures.delete(key);
      if (againAfterMs !== null) this.addAfter(key, againAfterMs);
    } catch (error) {
      const failures = (this.#failures.get(key) ?? 0) + 1;
      this.#failures.set(key, failures);
      this.#options.onError(key, error, failures);
      const { retry, random } = this.#options;
      this.addAfter(key, backoffMs(failures - 1, defined({ ...retry, random })));
    } finally {
      this.#running.delete(key);
      if (this.#again.delete(key)) this.#waiting.normal.add(key);
      this.#wake?.();
    }
  }

  /** Waits until the queue may have work to start, for example because a key was added or a delay has ended. */
  async #waitForWork(): Promise<void> {
    const dueMs = this.#delayed.nextDueMs ?? Infinity;
    if (dueMs < (this.#alarm?.dueMs ?? Infinity)) void this.#wakeAt(dueMs);
    await new Promise<void>((resolve) => this.#wake = resolve);
    this.#wake = undefined;
  }

  async #wakeAt(dueMs: number): Promise<void> {
    this.#alarm?.stop.abort(REPLACED);
    const { stop: { signal } } = this.#alarm = { dueMs, stop: new AbortController() };
    await pause(this.#clock, dueMs - this.#clock.monotonicMs(), signal);
    if (signal.aborted) return;
    this.#alarm = undefined;
    this.#wake?.();
  }
}

interface Entry<K> {
  readonly dueMs: number;
  readonly key: K;
}

/** The heap is rebuilt when its stale entries outnumber its live ones by more than this. */
const SLACK = 1_024;

/**
 * A queue of keys, ordered by when they are due. It holds each key at most once. A binary heap keeps every call
 * logarithmic.
 */
export class DelayQueue<K> {
  /** When each key is due. A heap entry that disagrees with this map is stale. */
  readonly #due = new Map<K, number>();
  #heap: Entry<K>[] = [];

  get size(): number {
    return this.#due.size;
  }

  /** When the next key is due, or undefined when there is none. */
  get nextDueMs(): number | undefined {
    this.#dropStale();
    return this.#heap[0]?.dueMs;
  }

  /** Schedules a key. A key that is already due earlier keeps its time. */
  add(key: K, dueMs: number): void {
    const known = this.#due.get(key);
    if (known !== undefined && known <= dueMs) return;
    this.#due.set(key, dueMs);
    this.#push({ key, dueMs });
    if (this.#heap.length > 2 * this.#due.size + SLACK) this.#rebuild();
  }

  delete(key: K): void {
    this.#due.delete(key);
  }

  /** Takes the next key that is due, or undefined. */
  take(nowMs: number): K | undefined {
    this.#dropStale();
    const first = this.#heap[0];
    if (first === undefined || first.dueMs > nowMs) return undefined;
    this.#pop();
    this.#due.delete(first.key);
    return first.key;
  }

  #dropStale(): void {
    for (let first = this.#heap[0]; first !== undefined; first = this.#heap[0]) {
      if (this.#due.get(first.key) === first.dueMs) return;
      this.#pop();
    }
  }

  #rebuild(): void {
    const entries = [...this.#due].map(([key, dueMs]) => ({ key, dueMs }));
    // A sorted list is a heap.
    this.#heap = entries.sort((a, b) => a.dueMs - b.dueMs);
  }

  #push(entry: Entry<K>): void {
    const heap = this.#heap;
    let index = heap.length;
    heap.push(entry);
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = heap[parentIndex];
      if (parent === undefined || parent.dueMs <= entry.dueMs) break;
      heap[index] = parent;
      index = parentIndex;
    }
    heap[index] = entry;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let index = 0;
    for (;;) {
      let childIndex = 2 * index + 1;
      let child = heap[childIndex];
      if (child === undefined) break;
      const right = heap[childIndex + 1];
      if (right !== undefined && right.dueMs < child.dueMs) [child, childIndex] = [right, childIndex + 1];
      if (child.dueMs >= last.dueMs) break;
      heap[index] = child;
      index = childIndex;
    }
    heap[index] = last;
  }
}
