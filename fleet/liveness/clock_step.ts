/**
 * Handles jumps (steps) of the NATS server's clock. A timestamp from before a jump cannot be compared with the current
 * time. After a backward jump, old and new timestamps cannot even be told apart.
 *
 * So the operator writes a marker into the heartbeat bucket when it notices a jump. Revision numbers only grow, so they
 * show which heartbeats came before the marker.
 *
 * The fleet keeps no time of its own that never steps. If the server once started with a wrong date, every stored time
 * would then stay wrong.
 *
 * @module
 */
import type { Position } from "../../lib/bus/position.ts";

/**
 * The key in the heartbeat bucket that an operator writes when it notices a jump of the broker's clock. No device id
 * contains a dot, so no device can write this key.
 */
export const CLOCK_STEP_KEY = "_operator.clock-step";

/** The smallest change of a clock that counts as a jump, in ms. Drift and network jitter are far smaller. */
export const CLOCK_STEP_MIN_MS = 2_000;

/** If the NATS clock jumped after this heartbeat, returns its reading just after the jump. Otherwise undefined. */
export function steppedAtMs(heartbeat: Pick<Position, "revision">, mark: Position | null): number | undefined {
  return mark !== null && heartbeat.revision < mark.revision ? mark.receivedAtMs : undefined;
}

/**
 * When a heartbeat was received. If the NATS clock has jumped since, the result is capped at the time just after the
 * jump. Otherwise a backward jump could leave the heartbeat in the future.
 */
export function receivedByMs(heartbeat: Position, mark: Position | null): number {
  return Math.min(heartbeat.receivedAtMs, steppedAtMs(heartbeat, mark) ?? Infinity);
}

/** Whether a broker timestamp is in the future, which means that the broker's clock has been set back since. */
export function isAhead(atMs: number, nowMs: number): boolean {
  return atMs > nowMs + CLOCK_STEP_MIN_MS;
}
