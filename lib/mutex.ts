/** Runs asynchronous tasks one at a time, in order of arrival. */
export class Mutex {
  #last: Promise<unknown> = Promise.resolve();
  #pending = 0;

  /** Whether a task is running or queued. */
  get locked(): boolean {
    return this.#pending > 0;
  }

  /** Runs `task` once every earlier task has settled. Not reentrant. */
  runExclusive<T>(task: () => Promise<T>): Promise<T> {
    this.#pending++;
    const result = this.#last.then(task).finally(() => this.#pending--);
    this.#last = result.catch(() => {});
    return result;
  }

  /** Resolves when the tasks that are running or queued now have settled. Never rejects. */
  async settled(): Promise<void> {
    await this.#last;
  }
}
