/**
 * Tracks a reader's progress: the position of each delivered message, and when the reader has caught up.
 *
 * @module
 */

/** Position of a delivered message. */
export interface Delivery {
  /** Revision in the bucket. */
  readonly streamSequence: number;
  /** The message's number within the consumer, from 1. A gap means that a message was lost. */
  readonly consumerSequence: number;
  /** When the server stored the message, in ms since the epoch. */
  readonly storedAtMs: number;
  /** Messages that the consumer has yet to deliver. */
  readonly pending: number;
}

const PREFIX = "$JS.ACK.";
/**
 * The number of digits to drop from a time in ns to get ms. Nanoseconds since the epoch do not fit a number exactly.
 */
const NANOS_DIGITS = 6;
const DOT = 0x2e;
const ZERO = 0x30;
const DIGITS_MAX = 15;

/**
 * Finds where the numbers start in the reply subject of a delivered message. The offset is the same for all messages of
 * one consumer. Returns -1 if the subject is not from this consumer.
 */
export function deliveryStart(reply: string, consumer: string): number {
  if (!reply.startsWith(PREFIX)) return -1;
  const at = reply.indexOf(`.${consumer}.`, PREFIX.length);
  return at < 0 ? -1 : at + consumer.length + 2;
}

/**
 * Parses `$JS.ACK.<stream>.<consumer>.<deliveries>.<stream seq>.<consumer seq>.<nanos>.<pending>`, or the longer form
 * with `<domain>.<account>` before the stream and a trailing token (NATS ADR-15). It runs for every message of a
 * snapshot, so it avoids splitting strings.
 *
 * @param start The result of {@link deliveryStart}
 * @returns null for anything else
 */
export function parseDelivery(reply: string, start: number): Delivery | null {
  if (start <= 0 || reply.charCodeAt(start - 1) !== DOT) return null;
  const deliveriesEnd = tokenEnd(reply, start);
  const streamEnd = tokenEnd(reply, deliveriesEnd + 1);
  const consumerEnd = tokenEnd(reply, streamEnd + 1);
  const storedEnd = tokenEnd(reply, consumerEnd + 1);
  const pendingEnd = tokenEnd(reply, storedEnd + 1);
  const streamSequence = parseDigits(reply, deliveriesEnd + 1, streamEnd);
  const consumerSequence = parseDigits(reply, streamEnd + 1, consumerEnd);
  const storedAtMs = parseDigits(reply, consumerEnd + 1, storedEnd - NANOS_DIGITS);
  const pending = parseDigits(reply, storedEnd + 1, pendingEnd);
  if (streamSequence < 0 || consumerSequence < 0 || storedAtMs < 0 || pending < 0) return null;
  return { streamSequence, consumerSequence, storedAtMs, pending };
}

function tokenEnd(reply: string, start: number): number {
  const dot = reply.indexOf(".", start);
  return dot < 0 ? reply.length : dot;
}

/** Parses a part of `reply` as a decimal number. Returns -1 for anything else. */
function parseDigits(reply: string, start: number, end: number): number {
  if (end <= start || end - start > DIGITS_MAX) return -1;
  let value = 0;
  for (let at = start; at < end; at++) {
    const digit = reply.charCodeAt(at) - ZERO;
    if (digit < 0 || digit > 9) return -1;
    value = 10 * value + digit;
  }
  return value;
}

/**
 * Decides when a reader has received every key that existed when it opened.
 *
 * The server's pending count is only a hint: when keys are rewritten during the read, it reaches zero too early or
 * never. Order is reliable: messages arrive by revision. So when the count reaches zero or the server is idle, we ask
 * for the newest revision under the filter. Once that one or a later one has arrived, so has every key.
 */
export class CatchUpDetector {
  readonly #askNewest: () => Promise<number>;
  readonly #onCaughtUp: () => void;
  #lastRevision = 0;
  #target = Number.POSITIVE_INFINITY;
  #asking = false;
  #ended = false;

  /** @param askNewest Reads the newest revision under the filter, 0 if there is none */
  constructor(askNewest: () => Promise<number>, onCaughtUp: () => void) {
    this.#askNewest = askNewest;
    this.#onCaughtUp = onCaughtUp;
  }

  /** Records that an entry was delivered. */
  onEntry(revision: number, pending: number): void {
    this.#lastRevision = revision;
    if (this.#ended) return;
    if (revision >= this.#target) this.#finish();
    else if (pending === 0) void this.#ask();
  }

  /** Records that the server has nothing to send. */
  onIdle(): void {
    if (!this.#ended) void this.#ask();
  }

  /** Prevents any further callback. */
  stop(): void {
    this.#ended = true;
  }

  async #ask(): Promise<void> {
    if (this.#asking) return;
    this.#asking = true;
    try {
      const newest = await this.#askNewest();
      // Keep the lowest revision that the server has answered with. Under steady writes, the target would otherwise
      // keep moving.
      this.#target = Math.min(this.#target, newest);
      if (!this.#ended && this.#lastRevision >= this.#target) this.#finish();
    } catch {
      // Ignore the failure. The server's next idle heartbeat triggers another try.
    } finally {
      this.#asking = false;
    }
  }

  #finish(): void {
    this.#ended = true;
    this.#onCaughtUp();
  }
}
