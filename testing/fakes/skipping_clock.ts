/**
 * The machine's clock, which a test can also move ahead.
 *
 * @module
 */
import { onAbort } from "../../lib/async.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";

/** Short waits pass by themselves, as real I/O needs. A long limit is reached only when the test skips to it. */
export class SkippingClock implements Clock {
  #skippedMs = 0;
  readonly #naps = new Set<AbortController>();

  nowMs(): number {
    return systemClock.nowMs() + this.#skippedMs;
  }

  monotonicMs(): number {
    return systemClock.monotonicMs() + this.#skippedMs;
  }

  async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    const dueMs = this.monotonicMs() + ms;
    do {
      const nap = new AbortController();
      using _ = onAbort(signal, () => nap.abort());
      this.#naps.add(nap);
      await systemClock.sleep(Math.max(0, dueMs - this.monotonicMs()), nap.signal).catch(() => {});
      this.#naps.delete(nap);
      signal?.throwIfAborted();
    } while (this.monotonicMs() < dueMs);
  }

  /** Moves time ahead, which ends the sleeps that are then due. */
  skip(ms: number): void {
    this.#skippedMs += ms;
    for (const nap of this.#naps) nap.abort();
  }
}
