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
  #activeAtMs: number;

  /** @param error The reason with which {@link signal} aborts */
  constructor(clock: Clock, limitMs: number, error: Error) {
    this.#clock = clock;
    this.#activeAtMs = clock.monotonicMs();
    void this.#watch(limitMs, error);
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  renew(): void {
    this.#activeAtMs = this.#clock.monotonicMs();
  }

  async #watch(limitMs: number, error: Error): Promise<void> {
    while (!this.signal.aborted) {
      const leftMs = this.#activeAtMs + limitMs - this.#clock.monotonicMs();
      if (leftMs <= 0) return this.#ended.abort(error);
      await pause(this.#clock, leftMs, this.signal);
    }
  }

  [Symbol.dispose](): void {
    this.#ended.abort();
  }
}
