/**
 * The clock of one agent process. Its sleeps end only when the device acts, so a jump of months costs a single pass, and
 * a process whose clock no longer ticks is as good as killed.
 *
 * @module
 */
import type { Clock } from "../../../lib/deadline.ts";

export class TickClock implements Clock {
  readonly isSimulated = true;
  readonly #sleepers = new Map<() => void, number>();

  constructor(readonly nowMs: () => number, readonly monotonicMs: () => number = nowMs) {}

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(signal.reason);
      const wake = () => {
        this.#sleepers.delete(wake);
        signal?.removeEventListener("abort", wake);
        if (signal?.aborted) reject(signal.reason);
        else resolve();
      };
      this.#sleepers.set(wake, this.monotonicMs() + ms);
      signal?.addEventListener("abort", wake);
    });
  }

  tick(): void {
    const nowMs = this.monotonicMs();
    for (const [wake, dueMs] of this.#sleepers) if (dueMs <= nowMs) wake();
  }
}
