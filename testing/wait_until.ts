/**
 * Waiting for a condition, bounded.
 *
 * @module
 */

const POLL_INTERVAL_MS = 10;
/** A long wait polls less often, so that it leaves the processor to what it waits for. */
const PAUSE_SHARE = 0.1;
const PAUSE_MAX_MS = 100;
/** After a slow check, such as one that starts a program, the pause may grow to this multiple of the check's time. */
const PAUSE_PER_CHECK_MAX = 3;

/**
 * Polls until a condition gives a value other than `false`, `null` and `undefined`.
 *
 * @param what What is waited for, for the message
 * @param condition Asked again and again; what it throws ends the wait
 * @param timeoutMs How long, at most. Only a test that fails waits that long, so the default leaves a busy machine room
 * @param intervalMs A fixed pause between checks, for an expensive check or a brief state. Default 10, and rising
 * @throws {Error} when the time is over
 */
export async function waitUntil<T>(
  what: string,
  condition: () => T | Promise<T>,
  timeoutMs = 60_000,
  intervalMs?: number,
): Promise<Exclude<T, false | null | undefined>> {
  const startMs = performance.now();
  while (true) {
    const checkStartMs = performance.now();
    const value = await condition();
    if (value !== false && value !== null && value !== undefined) {
      return value as Exclude<T, false | null | undefined>;
    }
    const waitedMs = performance.now() - startMs;
    if (waitedMs > timeoutMs) throw new Error(`Cannot wait for ${what}: not within ${timeoutMs} ms`);
    const pauseMaxMs = Math.max(PAUSE_MAX_MS, (performance.now() - checkStartMs) * PAUSE_PER_CHECK_MAX);
    const pauseMs = intervalMs ?? Math.max(POLL_INTERVAL_MS, Math.min(waitedMs * PAUSE_SHARE, pauseMaxMs));
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}
