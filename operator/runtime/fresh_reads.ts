/**
 * Shares reads among callers without ever answering from the past: each caller gets a read that starts after its call.
 * Callers that arrive while a key is being read share the next read, so each key has at most one request under way.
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
