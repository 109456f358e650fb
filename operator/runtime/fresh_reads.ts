/**
 * Combines concurrent reads of a key without returning stale data. A caller never joins a read that has already
 * started. Callers that arrive during a read wait for it to end, and then share one new read.
 */
export class FreshReads<T> {
  readonly #read: (key: string) => Promise<T>;
  /** The reads that have not started yet. */
  readonly #waiting = new Map<string, Promise<T>>();
  /** Resolves when a key's newest read has ended. */
  readonly #ended = new Map<string, Promise<void>>();

  constructor(read: (key: string) => Promise<T>) {
    this.#read = read;
  }

  get(key: string): Promise<T> {
    const waiting = this.#waiting.get(key);
    if (waiting !== undefined) return waiting;
    const previous = this.#ended.get(key) ?? Promise.resolve();
    const read = previous.then(() => {
      this.#waiting.delete(key);
      return this.#read(key);
    });
    const forget = () => {
      if (this.#ended.get(key) === ended) this.#ended.delete(key);
    };
    const ended: Promise<void> = read.then(forget, forget);
    this.#waiting.set(key, read);
    this.#ended.set(key, ended);
    return read;
  }
}
