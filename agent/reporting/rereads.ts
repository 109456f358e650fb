/**
 * When an agent reads again what it already knows: its own documents, the server addresses and the server's time
 * (docs/design/connections.md#a-device-at-rest-holds-no-consumer).
 *
 * @module
 */
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

/** The factor by which a metered link lengthens the interval between rereads from NATS: from 30 minutes to 6 hours. */
const METERED_FACTOR = 12;
/**
 * How far back a server that loses power may lose writes, in ms. The server syncs every 2 minutes, and the agent may
 * take 3 more to notice the outage.
 */
const UNSYNCED_MS = 5 * 60_000;
/**
 * How often a status document is reread from NATS, as a multiple of the basic 30-minute interval. This can be rare,
 * because the device info document is reread at every interval, and reveals when the server has lost data.
 */
const STOOD_IN_FOR_INTERVALS = 4;
/**
 * The range of the random delay before a device rereads its documents after an outage, as fractions of the basic
 * 30-minute interval. It runs from 1 minute, when all devices have reconnected, to 10 minutes.
 */
const SPREAD = { from: 1 / 30, to: 1 / 3 };

/** The history of a document's cached copy, by the monotonic clock. */
export interface CopyTimes {
  /** When the document was last read or written. */
  readonly checkedAtMs: number;
  /** When this revision of the document was written, or first seen. */
  readonly changedAtMs: number;
}

interface RereadsOptions {
  readonly intervalMs: number;
  readonly clock: Clock;
  /** Whether the link is metered. By default it is not. */
  readonly isMetered?: () => boolean;
}

export class Rereads {
  readonly #options: RereadsOptions;
  #outageAtMs = -Infinity;
  #recheckAtMs = -Infinity;

  constructor(options: RereadsOptions) {
    this.#options = options;
  }

  get intervalMs(): number {
    const { intervalMs, isMetered } = this.#options;
    return isMetered?.() === true ? intervalMs * METERED_FACTOR : intervalMs;
  }

  /**
   * Waits for `intervals` times the current reread interval, which is longer on a metered link. It sleeps in steps of
   * the normal interval, so that the wait ends early if the link stops being metered.
   */
  async pause(intervals: number, signal: AbortSignal): Promise<void> {
    const { clock, intervalMs: stepMs } = this.#options;
    for (let waitedMs = 0; waitedMs < intervals * this.intervalMs && !signal.aborted; waitedMs += stepMs) {
      await pause(clock, stepMs, signal);
    }
  }

  onDisconnected(): void {
    this.#outageAtMs = this.#options.clock.monotonicMs();
  }

  /**
   * A random delay for a request after an outage, in ms, so that the fleet's devices do not all send it at once.
   *
   * @param place A random number in [0, 1)
   */
  putOffMs(place: number): number {
    return (SPREAD.from + place * (SPREAD.to - SPREAD.from)) * this.intervalMs;
  }

  onReconnected(place: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    // Keep a reread that is already scheduled. Otherwise a link that keeps reconnecting would postpone it for ever.
    if (this.#recheckAtMs <= nowMs) this.#recheckAtMs = nowMs + this.putOffMs(place);
  }

  /**
   * Makes the rereads that were postponed after an outage due now. Called when the desired state or an upgrade request
   * changes, because the operator then needs the device's status documents. Restoring the server from a backup also
   * shows as such a change, even if the device info document stays the same.
   */
  onChange(): void {
    this.#recheckAtMs = -Infinity;
  }

  /**
   * Whether a cached document must be reread from NATS. After an outage, a document that changed shortly before it is
   * due at once, because the server may have lost that write. The others are due after a random delay.
   *
   * @param standsIn Whether the loss of this document makes the agent reread the others
   */
  isDue({ changedAtMs, checkedAtMs }: CopyTimes, standsIn: boolean): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - checkedAtMs >= this.intervalMs * (standsIn ? 1 : STOOD_IN_FOR_INTERVALS)) return true;
    if (checkedAtMs > this.#outageAtMs) return false;
    return nowMs >= this.#recheckAtMs || this.#outageAtMs - changedAtMs < UNSYNCED_MS;
  }
}
