/**
 * When an agent reads again what it already knows: its own documents, the server addresses and the server's time
 * (docs/design/connections.md#a-device-at-rest-holds-no-consumer).
 *
 * @module
 */
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

/** How many times longer a metered link waits between rereads: 6 hours. */
const METERED_FACTOR = 12;
/**
 * How far back a server that loses power may lose writes, in ms. The server syncs every 2 minutes, and the agent may
 * take 3 more to notice the outage.
 */
const UNSYNCED_MS = 5 * 60_000;
/**
 * Intervals between the rereads of a status: 2 hours. The device info is reread more often, and reveals a loss sooner.
 */
const STOOD_IN_FOR_INTERVALS = 4;
/**
 * The period over which a fleet's rereads are spread after an outage, in intervals: from 1 minute, when all devices
 * have reconnected, to 10 minutes.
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
   * Waits for a number of intervals. It sleeps in unmetered intervals, so that the wait ends early if metering is
   * turned off.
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
   * How long to delay a request that an outage has made necessary, in ms.
   *
   * @param place A random number in [0, 1)
   */
  putOffMs(place: number): number {
    return (SPREAD.from + place * (SPREAD.to - SPREAD.from)) * this.intervalMs;
  }

  onReconnected(place: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    // A link that keeps failing must not put the reread off for ever.
    if (this.#recheckAtMs <= nowMs) this.#recheckAtMs = nowMs + this.putOffMs(place);
  }

  /**
   * Ends the delay of rereads after an outage. Called when the desired state or an intent changes, because the statuses
   * then matter. A restore from a backup also shows as such a change, even if the device info stays the same.
   */
  onChange(): void {
    this.#recheckAtMs = -Infinity;
  }

  /**
   * Whether a cached document must be reread. After an outage, only a document that had just changed is due at once.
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
