/**
 * A time limit that begins anew with every sign of progress.
 *
 * @module
 */
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

export class IdleLimit implements Disposable {
  readonly #clock: Clock;
  readonly #ended = new AbortController();
  #limitMs: number;
  #activeAtMs: number;

  /** @param error The reason with which {@link signal} aborts */
  constructor(clock: Clock, limitMs: number, error: Error) {
    this.#clock = clock;
    this.#limitMs = limitMs;
    this.#activeAtMs = clock.monotonicMs();
    void this.#watch(error);
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  renew(): void {
    this.#activeAtMs = this.#clock.monotonicMs();
  }

  /** Allows a longer silence from now on. */
  raiseTo(limitMs: number): void {
    this.#limitMs = Math.max(this.#limitMs, limitMs);
  }

  async #watch(error: Error): Promise<void> {
    while (!this.signal.aborted) {
      const leftMs = this.#activeAtMs + this.#limitMs - this.#clock.monotonicMs();
      if (leftMs <= 0) return this.#ended.abort(error);
      await pause(this.#clock, leftMs, this.signal);
    }
  }

  [Symbol.dispose](): void {
    this.#ended.abort();
  }
}
