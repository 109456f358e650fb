/**
 * A queue of login requests that serves the newest first.
 *
 * NATS times out a login that is not answered soon. With a long backlog, serving the oldest first would answer only
 * expired requests, and the devices' retries would keep the backlog from ever clearing.
 *
 * @module
 */
import type { Clock } from "../../lib/deadline.ts";

/**
 * Maximum total size of the queued login requests, in bytes. It fits about 11,000 typical requests, which is as many as
 * one core can answer before they time out.
 */
export const CALLOUT_QUEUE_MAX_BYTES = 32 * 1_024 * 1_024;
/**
 * The maximum number of login requests handled at once: enough to keep a core busy while signatures are checked on
 * other threads.
 */
export const CALLOUT_CONCURRENCY = 4;

export interface QueuedLogin {
  readonly sizeBytes: number;
  /** When the request arrived, on the monotonic clock. */
  readonly arrivedMs: number;
}

interface LoginQueueOptions<T> {
  /** Handles one request. Must not reject. */
  readonly handle: (request: T) => Promise<void>;
  readonly onDrop: () => void;
  readonly ageMaxMs: number;
  readonly clock: Clock;
}

export class LoginQueue<T extends QueuedLogin> {
  readonly #options: LoginQueueOptions<T>;
  readonly #waiting: T[] = [];
  readonly #running = new Set<Promise<void>>();
  #waitingBytes = 0;
  #deferredBytes = 0;

  constructor(options: LoginQueueOptions<T>) {
    this.#options = options;
  }

  add(request: T): void {
    this.#waiting.push(request);
    this.#waitingBytes += request.sizeBytes;
    while (this.#waitingBytes > CALLOUT_QUEUE_MAX_BYTES) {
      this.#waitingBytes -= this.#waiting.shift()?.sizeBytes ?? 0;
      this.#options.onDrop();
    }
    this.#work();
  }

  /** Sets a request aside until `ready` resolves. It delays no other request meanwhile. */
  addAfter(ready: Promise<void>, request: T): void {
    if (this.#deferredBytes + request.sizeBytes > CALLOUT_QUEUE_MAX_BYTES) return this.#options.onDrop();
    this.#deferredBytes += request.sizeBytes;
    void ready.then(() => {
      this.#deferredBytes -= request.sizeBytes;
      this.add(request);
    });
  }

  async idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running);
  }

  #work(): void {
    const { ageMaxMs, clock, handle, onDrop } = this.#options;
    while (this.#running.size < CALLOUT_CONCURRENCY) {
      const request = this.#waiting.pop();
      if (request === undefined) return;
      this.#waitingBytes -= request.sizeBytes;
      if (clock.monotonicMs() - request.arrivedMs > ageMaxMs) {
        onDrop();
        continue;
      }
      const running = handle(request).finally(() => {
        this.#running.delete(running);
        this.#work();
      });
      this.#running.add(running);
    }
  }
}
