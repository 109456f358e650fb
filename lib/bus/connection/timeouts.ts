/**
 * Runs many timeouts on one timer. Nearly all timeouts are cleared before they fire, and a separate timer would cost as
 * much as the request that it limits.
 */
export class Timeouts {
  /** When each callback is due, by the monotonic clock. */
  readonly #dueMs = new Map<() => void, number>();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #timerDueMs = Infinity;

  set(onTimeout: () => void, afterMs: number): void {
    const dueMs = performance.now() + afterMs;
    this.#dueMs.set(onTimeout, dueMs);
    if (dueMs < this.#timerDueMs) this.#wakeAt(dueMs);
  }

  clear(onTimeout: () => void): void {
    this.#dueMs.delete(onTimeout);
    // Stop the timer when no timeout is left, so that it neither wakes an idle program nor keeps it from exiting.
    if (this.#dueMs.size === 0) this.#wakeAt(Infinity);
  }

  #wakeAt(dueMs: number): void {
    clearTimeout(this.#timer);
    this.#timerDueMs = dueMs;
    if (dueMs < Infinity) this.#timer = setTimeout(() => this.#expire(), Math.max(1, dueMs - performance.now()));
  }

  #expire(): void {
    const nowMs = performance.now();
    let nextMs = Infinity;
    for (const [onTimeout, dueMs] of this.#dueMs) {
      if (dueMs > nowMs) nextMs = Math.min(nextMs, dueMs);
      else if (this.#dueMs.delete(onTimeout)) onTimeout();
    }
    this.#wakeAt(nextMs);
  }
}
