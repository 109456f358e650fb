/**
 * Tells a client the time on the NATS server (the broker). The skew between their clocks is measured repeatedly,
 * because a dashboard or a watch runs for months, and either clock can jump meanwhile.
 *
 * @module
 */
import type { Bus } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { CLOCK_STEP_MIN_MS } from "../liveness/clock_step.ts";

/** How long a measurement of the clock skew stays valid, in ms. Most commands end sooner, and measure only once. */
export const SKEW_VALID_MS = 5_000;

/**
 * Returns a function that tells the broker's time. Calling that function also measures the skew again in the
 * background, if the last measurement has expired.
 */
export async function brokerClock(bus: Pick<Bus, "clockSkewMs">, clock: Clock = systemClock): Promise<() => number> {
  let skewMs = await bus.clockSkewMs() ?? 0;
  let dueMs = clock.monotonicMs() + SKEW_VALID_MS;
  const measure = async () => {
    dueMs = Infinity;
    const askedMs = clock.monotonicMs();
    const measuredMs = await bus.clockSkewMs() ?? skewMs;
    const answeredMs = clock.monotonicMs();
    // A measurement is imprecise if the broker's reply was queued behind a large read. So `skewMs` is updated only if
    // the difference is so large that one of the two clocks must have jumped.
    if (Math.abs(measuredMs - skewMs) > CLOCK_STEP_MIN_MS + (answeredMs - askedMs) / 2) skewMs = measuredMs;
    dueMs = answeredMs + SKEW_VALID_MS;
  };
  return () => {
    if (clock.monotonicMs() >= dueMs) void measure();
    return clock.nowMs() - skewMs;
  };
}
