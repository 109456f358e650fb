/**
 * Marks the last step of the broker's clock. Receive times from before a step cannot be compared with the current time.
 * After a step back, they cannot even be told apart from later receive times. Revisions keep their order, so an
 * operator that notices a step writes a mark among the heartbeats. See docs/design/control-plane.md#clock-steps.
 *
 * @module
 */
import type { Position } from "../../lib/bus/position.ts";

/**
 * The key in the heartbeat bucket that an operator writes when it notices a jump of the broker's clock. No device id
 * contains a dot, so no device can write this key.
 */
export const CLOCK_STEP_KEY = "_operator.clock-step";

/** The smallest jump of a clock that counts as a step, in ms. Drift and the jitter of a network stay far below it. */
export const CLOCK_STEP_MIN_MS = 2_000;

/** When the broker's clock jumped, in the time after the jump. Undefined unless it jumped after this heartbeat. */
export function steppedAtMs(heartbeat: Pick<Position, "revision">, mark: Position | null): number | undefined {
  return mark !== null && heartbeat.revision < mark.revision ? mark.receivedAtMs : undefined;
}

/** When a heartbeat was received. If the broker's clock was later set back to before that, the time of the jump. */
export function receivedByMs(heartbeat: Position, mark: Position | null): number {
  return Math.min(heartbeat.receivedAtMs, steppedAtMs(heartbeat, mark) ?? Infinity);
}

/** Whether a broker timestamp is in the future, which means that the broker's clock has been set back since. */
export function isAhead(atMs: number, nowMs: number): boolean {
  return atMs > nowMs + CLOCK_STEP_MIN_MS;
}
