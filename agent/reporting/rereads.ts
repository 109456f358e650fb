/**
 * Schedules the agent's rereads from NATS. The agent caches its own documents, the server addresses and the server's
 * time, and refreshes them now and then. See docs/design/decisions.md#a-device-at-rest-holds-no-consumer.
 *
 * @module
 */
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

/** The factor by which a metered link lengthens the interval between rereads from NATS: from 30 minutes to 6 hours. */
const METERED_FACTOR = 12;
/**
 * A write may be lost if it was made less than this many ms before the agent noticed an outage. The server could have
 * lost power, and it syncs to disk only every 2 minutes. The agent can take 3 more minutes to notice the outage.
 */
const UNSYNCED_MS = 5 * 60_000;
/**
 * How many reread intervals pass between two rereads of a status document, which normally makes two hours. In between,
 * the device info document stands in for the statuses: the agent rereads it at every interval, and so notices lost
 * data.
 */
const STOOD_IN_FOR_INTERVALS = 4;
/**
 * The range of the random delay before a device rereads its documents after an outage, as fractions of the current
 * reread interval. On an unmetered link, that is 1 to 10 minutes. The first minute lets all devices reconnect.
 */
const SPREAD = { from: 1 / 30, to: 1 / 3 };

/** When a cached document was last checked and last changed, by the monotonic clock. */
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
   * Ends the random delay after an outage, so that the postponed rereads from NATS are due now.
   *
   * Called when the device's deployments or upgrade requests change, for two reasons:
   * - The operator now needs the device's statuses.
   * - The change could come from a restored backup. NATS could then have old statuses despite an unchanged device info.
   */
  onChange(): void {
    this.#recheckAtMs = -Infinity;
  }

  /**
   * Whether it is time to reread a cached document from NATS. After an outage, recently written documents are reread at
   * once, because the server may have lost those writes. The rest are reread after a random delay.
   *
   * @param standsIn True for the device info document. The agent rereads it more often, to test whether the server has
   * lost data. If the device info is lost, the agent rereads the other documents too
   */
  isDue({ changedAtMs, checkedAtMs }: CopyTimes, standsIn: boolean): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - checkedAtMs >= this.intervalMs * (standsIn ? 1 : STOOD_IN_FOR_INTERVALS)) return true;
    if (checkedAtMs > this.#outageAtMs) return false;
    return nowMs >= this.#recheckAtMs || this.#outageAtMs - changedAtMs < UNSYNCED_MS;
  }
}
