/**
 * Notices that a program has neither a working connection nor an attempt to get one under way. Only a defect can cause
 * that, so this trusts nothing that the reconnect loop believes: it looks only at whether anything has happened lately.
 * In an ordinary outage, attempts keep starting, so it never acts.
 *
 * @module
 */
import { pause } from "../../async.ts";
import type { Clock } from "../../deadline.ts";

interface Watched {
  /** When a server last sent anything, or an attempt to connect last began, by the monotonic clock. */
  activeAtMs(): number;
  /** The longest time for which `activeAtMs` stays the same while everything works as designed. */
  longestRestMs(): number;
}

/**
 * Resolves with true once nothing has happened for two periods of `longestRestMs` in a row, or with false when the
 * signal aborts. One period is not enough, because a process that was suspended misses a period without any fault.
 */
export async function untilStranded(watched: Watched, clock: Clock, signal: AbortSignal): Promise<boolean> {
  for (let idlePeriods = 0; idlePeriods < 2;) {
    const activeAtMs = watched.activeAtMs();
    await pause(clock, watched.longestRestMs(), signal);
    if (signal.aborted) return false;
    idlePeriods = watched.activeAtMs() === activeAtMs ? idlePeriods + 1 : 0;
  }
  return true;
}
