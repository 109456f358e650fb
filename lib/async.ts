/**
 * Helpers for waits that an `AbortSignal` can end. Every long-running loop is built on them.
 *
 * @module
 */
import { backoffMs, type BackoffOptions, type Clock } from "./deadline.ts";

/** Calls `listener` when the signal aborts, at once if it already has. Disposing the result unsubscribes. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): Disposable {
  if (signal?.aborted === true) listener();
  else signal?.addEventListener("abort", listener, { once: true });
  return { [Symbol.dispose]: () => signal?.removeEventListener("abort", listener) };
}

/**
 * Resolves when the signal aborts. The listener stays registered until then, so in a loop use {@link onAbort} instead.
 */
export function aborted(signal: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => void onAbort(signal, () => resolve(undefined)));
}

/** Waits for `work`, but gives up when the signal aborts. The work itself goes on. @throws the signal's reason */
export async function untilAborted(work: Promise<unknown>, signal: AbortSignal): Promise<void> {
  const ended = Promise.withResolvers<never>();
  // This avoids `using`, which Node 22 cannot parse, because the public library loads this file on Node too.
  const listening = onAbort(signal, () => ended.reject(signal.reason));
  await Promise.race([ended.promise, work]).finally(() => listening[Symbol.dispose]());
}

/** Sleeps until the time is up or the signal aborts. Unlike {@link Clock.sleep} it never rejects. */
export function pause(clock: Clock, ms: number, signal: AbortSignal): Promise<void> {
  return clock.sleep(ms, signal).catch(() => {});
}

/** An interruptible pause for one loop. A wake-up while the loop is busy is not lost: it ends the next pause. */
export class WakeUp {
  readonly #clock: Clock;
  #woken = Promise.withResolvers<void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  wake(): void {
    this.#woken.resolve();
  }

  /** Waits until the time is up, {@link wake} is called, or the signal aborts. Never rejects. */
  async pause(ms: number, signal: AbortSignal): Promise<void> {
    const waiting = new AbortController();
    const listening = onAbort(signal, () => waiting.abort());
    await Promise.race([pause(this.#clock, ms, waiting.signal), this.#woken.promise]);
    listening[Symbol.dispose]();
    this.#woken = Promise.withResolvers();
    // Pass an abort reason. Without one, the runtime would build an exception with a stack trace for each pause.
    waiting.abort("the pause is over");
  }

  /** Like {@link pause}, without a time limit and so without a timer. */
  async untilWoken(signal: AbortSignal): Promise<void> {
    await untilAborted(this.#woken.promise, signal).catch(() => {});
    this.#woken = Promise.withResolvers();
  }
}

/** The pauses of a retry loop: they grow with each failure, with jitter, until a success resets them. */
export class Backoff {
  readonly #clock: Clock;
  readonly #options: BackoffOptions;
  #failures = 0;

  constructor(clock: Clock, options: BackoffOptions) {
    this.#clock = clock;
    this.#options = options;
  }

  /** Counts a failure and returns how long to wait before the next try. */
  nextMs(): number {
    return backoffMs(this.#failures++, this.#options);
  }

  /** Counts a failure and waits for the next try, or until the signal aborts. Never rejects. */
  pause(signal: AbortSignal): Promise<void> {
    return pause(this.#clock, this.nextMs(), signal);
  }

  reset(): void {
    this.#failures = 0;
  }
}

/** The earliest of several times or delays, where null means never. */
export function soonest(...times: readonly (number | null)[]): number | null {
  const finite = times.filter((time) => time !== null);
  return finite.length === 0 ? null : Math.min(...finite);
}

/**
 * Tells long-running work when to yield to the event loop. A program that reads 100,000 entries without yielding
 * answers no ping meanwhile, and the NATS server drops it as dead.
 */
export class EventLoopSlice {
  readonly #sliceMs: number;
  #startMs = performance.now();

  /**
   * @param clock The program's clock. On a simulated clock no slice ends, because that clock would run ahead during
   * each yield, by an amount that depends on the machine's speed
   */
  constructor(sliceMs: number, clock: Clock & { readonly isSimulated?: boolean }) {
    this.#sliceMs = clock.isSimulated ? Infinity : sliceMs;
  }

  get isOver(): boolean {
    return performance.now() - this.#startMs >= this.#sliceMs;
  }

  /** Yields to messages and timers, then starts the next slice. */
  async renew(): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, 0));
    this.#startMs = performance.now();
  }
}

/** Does `work` for each item, for at most `limit` items at a time. After a failure it starts no further item. */
export async function forEachConcurrently<T>(
  items: Iterable<T>,
  limit: number,
  work: (item: T) => Promise<unknown>,
): Promise<void> {
  // The workers share a generator, because it is closed for all of them when one throws. An array's iterator would go
  // on.
  const remaining = (function* () {
    yield* Array.from(items);
  })();
  const worker = async () => {
    for (const item of remaining) await work(item);
  };
  await Promise.all(Array.from({ length: limit }, worker));
}
