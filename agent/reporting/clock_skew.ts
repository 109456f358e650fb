/**
 * The clock skew that heartbeats report. The server's answer lists the device's permissions and is several times the
 * size of a heartbeat, so a measurement is reused until it is old or the device's clock has been set.
 *
 * @module
 */
import type { Bus } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";

/** Step of a device's clock after which it asks for the server's time again, in ms: well above any drift. */
export const CLOCK_JUMP_MS = 1_000;

interface ClockSkewOptions {
  readonly bus: Pick<Bus, "clockSkewMs">;
  readonly clock: Clock;
  /** Maximum age of a measurement. */
  readonly rereadMs: number;
}

export class ClockSkew {
  readonly #options: ClockSkewOptions;
  #last: { readonly skewMs: number; readonly nowMs: number; readonly monotonicMs: number } | null = null;

  constructor(options: ClockSkewOptions) {
    this.#options = options;
  }

  /** Device clock minus server clock; null if the server cannot be asked. */
  async readMs(): Promise<number | null> {
    const { bus, clock, rereadMs } = this.#options;
    const [nowMs, monotonicMs] = [clock.nowMs(), clock.monotonicMs()];
    if (this.#last !== null) {
      const ageMs = monotonicMs - this.#last.monotonicMs;
      if (ageMs < rereadMs && Math.abs(nowMs - this.#last.nowMs - ageMs) < CLOCK_JUMP_MS) return this.#last.skewMs;
    }
    const skewMs = await bus.clockSkewMs();
    this.#last = skewMs === null ? null : { skewMs, nowMs, monotonicMs };
    return skewMs;
  }

  invalidate(): void {
    this.#last = null;
  }
}
