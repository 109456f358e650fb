/**
 * The `Clock` interface, deadlines, and delays between retries.
 *
 * @module
 */
import { type FailureClass, FleetError } from "../contracts/core/errors.ts";

/** Longest single timer, in ms: the runtime fires immediately if the delay exceeds 31 bits. */
export const TIMER_MAX_MS = 2_147_483_647;

/**
 * A source of time. Measure intervals only with {@link Clock.monotonicMs}, because a device's wall clock may jump by
 * years.
 */
export interface Clock {
  /** Wall clock, in ms since the epoch. */
  nowMs(): number;
  /** A clock that never goes backwards, in ms since an arbitrary start. */
  monotonicMs(): number;
  /**
   * Waits. Rejects with the signal's reason if it aborts or has already aborted.
   *
   * @param ms Duration; 0 or less still yields to other work
   */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
}

function sleepOnce(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted === true) return reject(signal.reason);
    const onAbort = () => {
      clearTimeout(handle);
      reject(signal?.reason);
    };
    const handle = setTimeout(() => {
      signal?.removeEventListener("abort", onAbort);
      resolve();
    }, ms);
    signal?.addEventListener("abort", onAbort, { once: true });
  });
}

/** The machine's clocks. */
export const systemClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  async sleep(ms, signal) {
    let restMs = Math.max(0, ms);
    do {
      const partMs = Math.min(restMs, TIMER_MAX_MS);
      await sleepOnce(partMs, signal);
      restMs -= partMs;
    } while (restMs > 0);
  },
};

/** A timer that fires this much too late, in ms, shows that the process was suspended. */
const OVERSLEPT_MS = 1_000;
/** The longest extension of a time limit that ran out while the process was suspended, in ms. */
const RESUME_GRACE_MS = 10_000;

/**
 * Sleeps, and allows for a suspension. When a suspended process resumes, its overdue timers fire before it has read the
 * answers that came meanwhile. So a sleep that ended during a suspension is extended once, by at most `limitMs`.
 */
async function sleepWithGrace(clock: Clock, ms: number, limitMs: number, signal: AbortSignal): Promise<void> {
  const dueMs = clock.monotonicMs() + ms;
  await clock.sleep(ms, signal);
  if (clock.monotonicMs() - dueMs > OVERSLEPT_MS) await clock.sleep(Math.min(limitMs, RESUME_GRACE_MS), signal);
}

/** Waits for a time limit to run out. If it runs out while the process is suspended, it is extended once. */
export function untilTimeout(clock: Clock, timeoutMs: number, signal: AbortSignal): Promise<void> {
  return sleepWithGrace(clock, timeoutMs, timeoutMs, signal);
}

/** A time limit that begins anew with every sign of progress. After a suspension it is extended as in {@link untilTimeout}. */
export class IdleLimit {
  readonly #clock: Clock;
  readonly #expired = new AbortController();
  readonly #disposed = new AbortController();
  #limitMs: number;
  #error: Error;
  #activeAtMs: number;

  /** @param error The reason with which {@link signal} aborts */
  constructor(clock: Clock, limitMs: number, error: Error) {
    this.#clock = clock;
    this.#limitMs = limitMs;
    this.#error = error;
    this.#activeAtMs = clock.monotonicMs();
    this.#untilExpired().then(() => this.#expired.abort(this.#error), () => {});
  }

  /** Aborts when the limit runs out, unless it has been disposed. */
  get signal(): AbortSignal {
    return this.#expired.signal;
  }

  /** When the limit runs out unless it is renewed, by the monotonic clock. */
  get endsAtMs(): number {
    return this.#activeAtMs + this.#limitMs;
  }

  renew(): void {
    this.#activeAtMs = this.#clock.monotonicMs();
  }

  /** Stops counting time until the next {@link renew}. */
  suspend(): void {
    this.#activeAtMs = Infinity;
  }

  /** Raises the limit, and replaces the error with which it expires. */
  raiseTo(limitMs: number, error: Error): void {
    this.#limitMs = Math.max(this.#limitMs, limitMs);
    this.#error = error;
  }

  /**
   * Waits until the limit runs out. A renewal needs no new timer: a sleep that ends too early is followed by another.
   */
  async #untilExpired(): Promise<void> {
    const { signal } = this.#disposed;
    const leftMs = () => Math.min(this.#limitMs, this.endsAtMs - this.#clock.monotonicMs());
    while (leftMs() > 0) await sleepWithGrace(this.#clock, leftMs(), this.#limitMs, signal);
    signal.throwIfAborted();
  }

  [Symbol.dispose](): void {
    this.#disposed.abort("the limit is no longer needed");
  }
}

/** Options of {@link withDeadline}. */
export interface DeadlineOptions {
  /** Default {@link systemClock}. */
  readonly clock?: Clock;
  /** Ends the wait early; the call then rejects with its reason. */
  readonly signal?: AbortSignal;
  /** Code of the error. Default `E_DEADLINE`. */
  readonly code?: string;
  /** Default `environment`: a timeout is usually another party's fault. */
  readonly failureClass?: FailureClass;
}

/**
 * Runs work with a time limit. At the deadline its signal aborts and the call rejects at once, even if the work ignores
 * the signal; any later result is discarded. A deadline that passes while the process is suspended is extended by up to 10 s.
 *
 * @param timeoutMs How long it may take
 * @param what What is bounded, for the message: "connect to the registry"
 * @param work The work; its signal aborts at the deadline and with `options.signal`
 * @param options Clock, outer signal, code and class of the error
 * @returns what the work returned
 * @throws {FleetError} `E_DEADLINE` (transient) after `timeoutMs`; otherwise what the work threw
 */
export async function withDeadline<T>(
  timeoutMs: number,
  what: string,
  work: (signal: AbortSignal) => Promise<T>,
  options: DeadlineOptions = {},
): Promise<T> {
  const { clock = systemClock, signal, code = "E_DEADLINE", failureClass = "environment" } = options;
  signal?.throwIfAborted();
  const working = new AbortController();
  const waiting = new AbortController();
  const onAbort = () => working.abort(signal?.reason);
  signal?.addEventListener("abort", onAbort, { once: true });
  const ended = new Promise<never>((_, reject) => {
    working.signal.addEventListener("abort", () => reject(working.signal.reason), { once: true });
  });
  ended.catch(() => {});
  untilTimeout(clock, timeoutMs, waiting.signal).then(() => {
    const message = `Cannot ${what}: not done within ${timeoutMs} ms`;
    working.abort(new FleetError(message, { code, retry: "transient", failureClass }));
  }, () => {});
  try {
    const running = work(working.signal);
    // When the deadline wins, a later failure of the work must not count as unhandled.
    running.catch(() => {});
    return await Promise.race([running, ended]);
  } finally {
    waiting.abort();
    signal?.removeEventListener("abort", onAbort);
  }
}

/** Options of {@link backoffMs}. */
export interface BackoffOptions {
  /** The upper limit of the delay before the first retry, in ms. */
  readonly minMs: number;
  /** The upper limit of the delay before any later retry, in ms. */
  readonly maxMs: number;
  /** Source of randomness in [0, 1). Default `Math.random`. */
  readonly random?: () => number;
}

/**
 * The delay before a retry, with full jitter so that clients that failed together do not retry together. The ceiling
 * doubles with each failure from `minMs` to `maxMs`; the delay is uniform between 0 and the ceiling.
 *
 * @param failures Failed tries so far, less one: 0 for the pause after the first failure
 * @param options Ceilings and randomness
 * @returns whole ms
 */
export function backoffMs(failures: number, options: BackoffOptions): number {
  const { random = Math.random } = options;
  return Math.round(random() * doubledMs(failures, options));
}

/** A backoff without jitter: `minMs`, doubled `times` times, and at most `maxMs`. */
export function doubledMs(times: number, limits: { readonly minMs: number; readonly maxMs?: number }): number {
  const { minMs, maxMs = Infinity } = limits;
  return Math.min(maxMs, minMs * 2 ** Math.max(0, times));
}
