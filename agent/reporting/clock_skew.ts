/**
 * The device's clock against the server's, for heartbeats. The server's answer holds all the device's permissions, so it
 * is asked rarely: a step of the device's clock shows without it, and drift takes days to matter.
 *
 * @module
 */
import type { Bus } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Rereads } from "./rereads.ts";

/** Step of a device's clock after which it asks for the server's time again, in ms: well above any drift. */
export const CLOCK_JUMP_MS = 1_000;
/** A skew from which someone may be correcting either clock, and waits to see it, in ms. */
const NOTABLE_SKEW_MS = 60_000;
/** Reread intervals for which a smaller skew holds: 4 hours, or 2 days on a metered link. */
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
   * The server's time, without asking it. Since the last answer, the device's clock may have stepped or the machine may
   * have been suspended. Each misleads one of its two clocks, so this goes by the one that says it is later.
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
      const holdsMs = rereads.intervalMs * (Math.abs(skewMs) < NOTABLE_SKEW_MS ? SMALL_SKEW_INTERVALS : 1);
      if (ageMs < holdsMs && Math.abs(nowMs - this.#last.nowMs - ageMs) < CLOCK_JUMP_MS) return skewMs;
    }
    const skewMs = await bus.clockSkewMs();
    // Without an answer, the last one still tells the server's time better than the device's clock does.
    if (skewMs !== null) this.#last = { skewMs, nowMs, monotonicMs };
    return skewMs;
  }
}
