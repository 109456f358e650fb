/**
 * Measures how far the device's clock is from the NATS server's clock. Heartbeats report this skew.
 *
 * The agent rarely asks for the server's time, because the reply also lists all the device's permissions and so is
 * large. Asking rarely is enough: the agent detects a jump of its own clock by itself, and drift takes days to matter.
 *
 * @module
 */
import type { Bus } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Rereads } from "./rereads.ts";

/** If the device's clock jumps by this many ms, the agent rereads the server's time. Normal drift is far smaller. */
export const CLOCK_JUMP_MS = 1_000;
/**
 * If the skew is at least this many ms, the agent measures it more often. Someone may be fixing the clock and waiting
 * to see the result.
 */
const NOTABLE_SKEW_MS = 60_000;
/**
 * How long a measured clock skew below `NOTABLE_SKEW_MS` stays valid, as a multiple of `Rereads.intervalMs`. That makes
 * 4 hours, or 2 days on a metered link.
 */
const SMALL_SKEW_INTERVALS = 8;

interface ClockSkewOptions {
  readonly bus: Pick<Bus, "clockSkewMs">;
  readonly clock: Clock;
  readonly rereads: Pick<Rereads, "intervalMs">;
}

export class ClockSkew {
  readonly #options: ClockSkewOptions;
  #last: { readonly skewMs: number; readonly nowMs: number; readonly monotonicMs: number } | null = null;

  constructor(options: ClockSkewOptions) {
    this.#options = options;
  }

  /**
   * Estimates the server's time by subtracting the last measured skew from the device's time.
   *
   * The device's time is computed from both the wall clock and the monotonic clock, and the later result is used.
   * Either clock can fall behind: someone can set the wall clock back, and the monotonic clock stops during a suspend.
   */
  serverNowMs(): number {
    const { clock } = this.#options;
    if (this.#last === null) return clock.nowMs();
    const { monotonicMs, nowMs, skewMs } = this.#last;
    return Math.max(clock.nowMs(), nowMs + clock.monotonicMs() - monotonicMs) - skewMs;
  }

  /** Device clock minus server clock; null if the server cannot be asked. */
  async readMs(): Promise<number | null> {
    const { bus, clock, rereads } = this.#options;
    const [nowMs, monotonicMs] = [clock.nowMs(), clock.monotonicMs()];
    if (this.#last !== null) {
      const { skewMs } = this.#last;
      const ageMs = monotonicMs - this.#last.monotonicMs;
      const validForMs = rereads.intervalMs * (Math.abs(skewMs) < NOTABLE_SKEW_MS ? SMALL_SKEW_INTERVALS : 1);
      if (ageMs < validForMs && Math.abs(nowMs - this.#last.nowMs - ageMs) < CLOCK_JUMP_MS) return skewMs;
    }
    const skewMs = await bus.clockSkewMs();
    // If the server does not answer, keep the last measurement, so that `serverNowMs` can still correct for the skew.
    if (skewMs !== null) this.#last = { skewMs, nowMs, monotonicMs };
    return skewMs;
  }
}
