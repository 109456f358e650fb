/**
 * Connects to NATS, once or with retries. An established connection reconnects forever.
 *
 * @module
 */
import { type Clock, systemClock } from "../../deadline.ts";
import { attemptConnection, causeOfFailure } from "../connection/attempt.ts";
import { createAuthenticator } from "../connection/authenticator.ts";
import { BusCore } from "../messaging/bus_core.ts";
import { BusConnectError, CONNECT_STEPS } from "../bus_error.ts";
import { NatsBus } from "./nats_bus.ts";
import { type BusOptions, resolveBusOptions, type ResolvedBusOptions } from "../nats_settings.ts";
import { ReconnectPace } from "../connection/reconnect_pace.ts";
import { ServerPool } from "../connection/server_pool.ts";
import { leaveIfCutOff } from "../connection/server_search.ts";

/** A failed attempt to connect, as shown in the service's status line and in the log. */
export interface FailedAttempt {
  readonly error: BusConnectError;
  /** The number of this attempt to connect, from 1. */
  readonly attempt: number;
  /** The pause before the next attempt. Null after the last attempt. */
  readonly retryInMs: number | null;
}

export interface ConnectWindow {
  /** How long to keep trying. The last attempt starts when this time is up, and may take one more connect timeout. */
  readonly windowMs: number;
  /** Called after each failed attempt; must not throw. */
  readonly onAttempt?: (failed: FailedAttempt) => void;
  /** Aborts the call, which then throws the signal's reason. */
  readonly signal?: AbortSignal;
  readonly clock?: Clock;
}

/**
 * Tries every server once, each for at most the connect timeout.
 *
 * @param signal Aborts the call, which then throws the signal's reason
 * @throws {BusConnectError} from the attempt that got furthest
 * @throws {FleetError} `E_BUS_CONFIG` for invalid options
 */
export async function connectBus(options: BusOptions, signal?: AbortSignal): Promise<NatsBus> {
  return await connectToAny(resolveBusOptions(options), signal, Number.POSITIVE_INFINITY, systemClock);
}

/**
 * Retries with jittered backoff until the window ends.
 *
 * @throws {BusConnectError} from the last attempt that the end of the window did not cut short
 * @throws {FleetError} `E_BUS_CONFIG` for invalid options
 */
export async function connectBusWithin(options: BusOptions, window: ConnectWindow): Promise<NatsBus> {
  const { windowMs, onAttempt, signal, clock = systemClock } = window;
  const resolved = resolveBusOptions(options);
  const pace = new ReconnectPace(resolved);
  const endMs = clock.monotonicMs() + windowMs;
  let reported: BusConnectError | undefined;
  let isLast = false;
  for (let attempt = 1;; attempt++) {
    const startedMs = clock.monotonicMs();
    try {
      return await connectToAny(resolved, signal, isLast ? endMs + resolved.bounds.connectTimeoutMs : endMs, clock);
    } catch (error) {
      if (!(error instanceof BusConnectError)) throw error;
      const leftMs = endMs - clock.monotonicMs();
      // If the deadline cut this attempt short, its error is only a timeout. Report the previous error instead, such as
      // a refused login, which says more.
      reported = leftMs <= 0 && !isLast ? reported ?? error : error;
      if (leftMs <= 0 || isLast) {
        onAttempt?.({ error: reported, attempt, retryInMs: null });
        throw reported;
      }
      const cause = causeOfFailure(error, clock.monotonicMs() - startedMs, resolved.bounds.connectTimeoutMs);
      const retryInMs = Math.min(pace.retryMs(cause), leftMs);
      isLast = retryInMs === leftMs;
      onAttempt?.({ error: reported, attempt, retryInMs });
      await clock.sleep(retryInMs, signal);
    }
  }
}

/**
 * Tries each server once, and returns a bus on the first that accepts the login.
 *
 * @param endMs Deadline on the monotonic clock
 */
async function connectToAny(
  options: ResolvedBusOptions,
  signal: AbortSignal | undefined,
  endMs: number,
  clock: Clock,
): Promise<NatsBus> {
  signal?.throwIfAborted();
  const progress = (error: BusConnectError) => CONNECT_STEPS.indexOf(error.step);
  const authenticate = createAuthenticator(options.auth);
  const pool = new ServerPool(options.servers, options.lastRoute, options.backoff.random);
  let furthest: BusConnectError | undefined;
  for (let left = pool.size; left > 0; left--) {
    // When time is short, each server gets a share, so an unresponsive one cannot use it all up.
    const shareMs = Math.ceil((endMs - clock.monotonicMs()) / left);
    if (furthest !== undefined && shareMs <= 0) break;
    const timeoutMs = Math.max(1, Math.min(options.bounds.connectTimeoutMs, shareMs));
    try {
      const first = await attemptConnection(pool.next(), { options, authenticate, timeoutMs, signal });
      const client = { options, authenticate, pool };
      const connection = options.bounds.leaderWaitMs > 0 ? await leaveIfCutOff(first, client, signal) : first;
      return new NatsBus(new BusCore({ connection, pool, authenticate }, options));
    } catch (error) {
      signal?.throwIfAborted();
      if (!(error instanceof BusConnectError)) throw error;
      if (furthest === undefined || progress(error) >= progress(furthest)) furthest = error;
    }
  }
  throw furthest;
}
