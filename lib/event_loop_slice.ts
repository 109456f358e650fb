/**
 * A time slice for long work. A program that reads 100,000 entries without yielding answers no ping meanwhile, and the
 * broker drops it as dead.
 */
export class EventLoopSlice {
  readonly #sliceMs: number;
  #startMs = performance.now();

  constructor(sliceMs: number) {
    this.#sliceMs = sliceMs;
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
