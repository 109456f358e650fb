/** Many timeouts on one timer. Nearly all are cleared in time, and a timer for each costs as much as its request. */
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
    // An idle program must neither wake up nor be kept from ending.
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
