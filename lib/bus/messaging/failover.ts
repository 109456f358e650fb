/**
 * Repeats a request while a cluster recovers from the loss of a server.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { systemClock } from "../../deadline.ts";
import type { BusCore } from "./bus_core.ts";

/** First timeout of a request that may have gone to a dead server of a cluster, in ms: several slow round trips. */
const FAILOVER_TIMEOUT_MIN_MS = 1_000;
/** Pause before asking a cluster without a leader again, in ms: short compared with an election. */
const FAILOVER_PAUSE_MS = 250;

/**
 * Repeats `attempt` for up to `windowMs` while a cluster has no leader or does not answer. A request meant for a dead
 * server is never answered, so these attempts time out early. One last attempt has the full timeout, in case the server
 * is merely slow. Outside a cluster, only that last attempt is made.
 *
 * Not for writes: the read that justified a write would be old by the time it is applied.
 */
export async function retryAcrossFailover<T>(
  core: BusCore,
  windowMs: number,
  attempt: (timeoutMs: number) => Promise<T>,
): Promise<T> {
  const { requestTimeoutMs } = core.options.bounds;
  const startMs = systemClock.monotonicMs();
  for (let elapsedMs = 0; core.clustered && elapsedMs < windowMs; elapsedMs = systemClock.monotonicMs() - startMs) {
    try {
      return await attempt(Math.min(requestTimeoutMs, Math.max(FAILOVER_TIMEOUT_MIN_MS, Math.round(elapsedMs / 4))));
    } catch (error) {
      if (isFleetError(error, "E_BUS_NO_LEADER")) await systemClock.sleep(FAILOVER_PAUSE_MS, core.closing);
      else if (!isFleetError(error, "E_BUS_TIMEOUT")) throw error;
    }
  }
  return await attempt(requestTimeoutMs);
}
