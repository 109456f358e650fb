/**
 * The broker's clock, as the operator follows it.
 *
 * @module
 */
import type { Bus } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";

/** The time base for deadlines and liveness. */
export interface WatchedTime {
  /** The broker's clock, in ms since the epoch. */
  nowMs(): number;
  /** Broker time since which the connection has been unbroken; null during an outage. */
  readonly watchedSinceMs: number | null;
}

/** The broker's time as last measured, advanced by the monotonic clock. */
export class BrokerTime implements WatchedTime {
  readonly #bus: Pick<Bus, "clockSkewMs">;
  readonly #clock: Clock;
  /** Broker time minus monotonic time; null before the first measurement. */
  #offsetMs: number | null = null;
  #watchedSinceMs: number | null = null;

  /** @param clock The clock that the bus measures its skew against */
  constructor(bus: Pick<Bus, "clockSkewMs">, clock: Clock = systemClock) {
    this.#bus = bus;
    this.#clock = clock;
  }

  get watchedSinceMs(): number | null {
    return this.#watchedSinceMs;
  }

  nowMs(): number {
    // Nothing is judged before the first measurement, so the local clock will do.
    return this.#offsetMs === null ? this.#clock.nowMs() : Math.round(this.#offsetMs + this.#clock.monotonicMs());
  }

  /** @returns whether the broker answered */
  async measure(): Promise<boolean> {
    const skewMs = await this.#bus.clockSkewMs();
    if (skewMs === null) return false;
    this.#offsetMs = this.#clock.nowMs() - skewMs - this.#clock.monotonicMs();
    return true;
  }

  begin(): void {
    this.#watchedSinceMs = this.nowMs();
  }

  interrupt(): void {
    this.#watchedSinceMs = null;
  }
}
