/**
 * Limits how often the holder of an access rule may ask.
 *
 * @module
 */

/** The lasting rate. An open page asks once in three seconds. */
export const REQUESTS_PER_SECOND = 5;
/** How many requests may come at once after a pause. */
export const REQUESTS_BURST = 100;
/** How many requests to devices a rule may have open. All rules share the help desk's few reply subjects. */
export const RULE_OPEN_REQUESTS_MAX = 4;
/** How many of those may be to one device, so that a dead device leaves room for the others. */
export const DEVICE_OPEN_REQUESTS_MAX = 2;

const SPACING_MS = 1_000 / REQUESTS_PER_SECOND;

/** Keeps one number for each rule. Only admitted requests may be counted, or strangers could fill it. */
export class RateLimit {
  /** When each rule will have its whole burst again. */
  readonly #restedAtMs = new Map<string, number>();

  /** Counts a request, unless it is one too many. In that case, a second's wait is always enough. */
  take(ruleName: string, monotonicMs: number): boolean {
    const restedAtMs = Math.max(monotonicMs, this.#restedAtMs.get(ruleName) ?? -Infinity) + SPACING_MS;
    if (restedAtMs - monotonicMs > REQUESTS_BURST * SPACING_MS) return false;
    this.#restedAtMs.set(ruleName, restedAtMs);
    return true;
  }
}
