/**
 * When a scripted device sends its heartbeats, by the agent's rules for a metered link.
 *
 * @module
 */
import { HEARTBEAT_INTERVAL_MS } from "../../../contracts/core/limits.ts";

/** The interval of a metered device at rest, and how long it keeps the usual pace after its start or a change. */
export const QUIET_MS = 15 * 60_000;

export class Pace {
  isMetered = false;
  sequence = 0;
  /** What the last heartbeat announced. */
  intervalMs: number | undefined;
  #dueMs = 0;
  #changedAtMs = 0;

  /** A new agent process has started. */
  restart(firstBeatAtMs: number): void {
    this.sequence = 0;
    this.#dueMs = this.#changedAtMs = firstBeatAtMs;
  }

  /** A change has arrived, or is still under way. */
  onChange(nowMs: number): void {
    this.#changedAtMs = nowMs;
    this.wake();
  }

  switchOver(): void {
    this.isMetered = !this.isMetered;
    this.wake();
  }

  /** Skips the time at the usual pace that follows a change. */
  settle(): void {
    this.#changedAtMs = -Infinity;
  }

  /** Ends a long interval, as after a reconnect. */
  wake(): void {
    if (this.intervalMs !== undefined) this.#dueMs = 0;
  }

  /** Whether to send a heartbeat now. If so, it counts as sent. */
  beats(nowMs: number): boolean {
    if (nowMs < this.#dueMs) return false;
    this.sequence++;
    this.intervalMs = this.isMetered && nowMs - this.#changedAtMs >= QUIET_MS ? QUIET_MS : undefined;
    this.#dueMs = nowMs + (this.intervalMs ?? HEARTBEAT_INTERVAL_MS);
    return true;
  }
}
