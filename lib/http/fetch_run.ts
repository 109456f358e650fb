/**
 * What one fetch has from its beginning to its end: a client, a time for the whole, and pauses between tries.
 *
 * @module
 */
import { errorText } from "../../contracts/errors.ts";
import {
  FETCH_RESUME_MAX_MS,
  FETCH_RESUME_MIN_MS,
  FETCH_RESUMES_MAX,
  FETCH_STALL_TIMEOUT_MS,
  HTTPS_CONNECT_TIMEOUT_MS,
  HTTPS_REQUEST_TIMEOUT_MS,
} from "../../contracts/limits.ts";
import { loweredBound } from "../config/bounds.ts";
import { backoffMs, type Clock, systemClock } from "../deadline.ts";
import { BusyError, busyPauseMs, fetchError, type FetchPlace, isWorthRepeating } from "./fetch_error.ts";
import { createClient } from "./proxy.ts";
import { trustedAuthorities } from "./trusted_authorities.ts";

/** Bounds of a fetch; each can be lowered below its limit only. */
export interface FetchBounds {
  /** One connection, in ms. */
  readonly connectTimeoutMs?: number;
  /** The whole request, in ms. */
  readonly requestTimeoutMs?: number;
  /** Silence after which a connection is given up, in ms; what a server does before its first answer has more. */
  readonly stallTimeoutMs?: number;
  /** Ceiling of the first pause before that, in ms. */
  readonly resumeMinMs?: number;
  /** Ceiling of the longest such pause, in ms. */
  readonly resumeMaxMs?: number;
}

/** Options of every fetcher. */
export interface FetchOptions {
  /** PEM file with authorities that are trusted beside those of the system; read for each fetch. */
  readonly caFile?: string;
  readonly bounds?: FetchBounds;
  /** Default {@link systemClock} */
  readonly clock?: Clock;
  /** Limit of the whole, in ms. Default the specification's for a device */
  readonly limitMs?: number;
  /** How servers see who asks. Default `harmony-fleet-updater` */
  readonly userAgent?: string;
}

/** A fetch under way. */
export interface FetchRun extends FetchPlace {
  /** The client that takes the way to a URL. */
  clientFor(url: string): Deno.HttpClient;
  readonly clock: Clock;
  readonly userAgent: string;
  readonly connectTimeoutMs: number;
  readonly stallTimeoutMs: number;
  readonly resumeMinMs: number;
  readonly resumeMaxMs: number;
  /**
   * Time for the next response's header, in ms. It begins as that for silence, which finds a dead connection soon, and is
   * doubled by each header that was late: a cache may have to fetch the artifact itself first.
   */
  headerTimeoutMs: number;
  /** When the time for the whole is over, by the clock's monotonic time. */
  readonly endsAtMs: number;
  /** Ends the fetch; its reason is the error that the fetch then throws. */
  readonly signal: AbortSignal;
}

function authoritiesOf(place: FetchPlace, caFile: string | undefined): string[] {
  try {
    return trustedAuthorities(caFile);
  } catch (error) {
    throw fetchError(place, "E_FETCH_CA_FILE", errorText(error), "environment", error);
  }
}

/**
 * Begins a fetch.
 *
 * @param place What is fetched
 * @param options Authorities, bounds, clock
 * @param timeoutMs Lowered bound of the whole, in ms
 * @param signal Ends the fetch early
 * @returns the fetch; disposing of it ends it
 * @throws {FleetError} `E_FETCH_CA_FILE`, `E_FETCH_CANCELED`
 */
export async function openFetchRun(
  place: FetchPlace,
  options: FetchOptions,
  timeoutMs: number | undefined,
  signal: AbortSignal,
): Promise<FetchRun & Disposable> {
  const { bounds = {}, clock = systemClock, userAgent = "harmony-fleet-updater" } = options;
  const { limitMs = HTTPS_REQUEST_TIMEOUT_MS } = options;
  const requestTimeoutMs = loweredBound(loweredBound(limitMs, bounds.requestTimeoutMs), timeoutMs);
  const endsAtMs = clock.monotonicMs() + requestTimeoutMs;
  const budget = new AbortController();
  const done = new AbortController();
  const cancel = () =>
    budget.abort(fetchError(place, "E_FETCH_CANCELED", "the updater is stopping", "environment", signal.reason));
  if (signal.aborted) cancel();
  signal.addEventListener("abort", cancel, { once: true });
  clock.sleep(requestTimeoutMs, done.signal).then(() => {
    budget.abort(fetchError(place, "E_FETCH_TIMEOUT", `not done within ${requestTimeoutMs} ms`, "environment"));
  }, () => {});
  const release = () => {
    signal.removeEventListener("abort", cancel);
    done.abort();
  };
  try {
    const caCerts = authoritiesOf(place, options.caFile);
    const clients = new Map<string, Deno.HttpClient>();
    const clientFor = (url: string): Deno.HttpClient => {
      const { origin } = new URL(url);
      const client = clients.get(origin) ?? createClient(url, caCerts);
      clients.set(origin, client);
      return client;
    };
    const stallTimeoutMs = loweredBound(FETCH_STALL_TIMEOUT_MS, bounds.stallTimeoutMs);
    return {
      ...place,
      clientFor,
      clock,
      userAgent,
      connectTimeoutMs: loweredBound(HTTPS_CONNECT_TIMEOUT_MS, bounds.connectTimeoutMs),
      stallTimeoutMs,
      headerTimeoutMs: stallTimeoutMs,
      endsAtMs,
      resumeMinMs: loweredBound(FETCH_RESUME_MIN_MS, bounds.resumeMinMs),
      resumeMaxMs: loweredBound(FETCH_RESUME_MAX_MS, bounds.resumeMaxMs),
      signal: budget.signal,
      [Symbol.dispose]: () => {
        release();
        for (const client of clients.values()) client.close();
      },
    };
  } catch (error) {
    release();
    throw error;
  }
}

/**
 * Waits before a try is repeated; throws its error where it may not be. A server that is busy is waited for as long as it
 * asks and the whole has time; whatever else fails again and again is given up.
 *
 * @param run The fetch
 * @param error What ended the try
 * @param fruitless How many tries in a row have ended without progress, this one included; 0 for one with progress
 * @throws what ended the try, or the reason of the fetch's end
 */
export async function pauseBeforeRepeat(run: FetchRun, error: unknown, fruitless: number): Promise<void> {
  run.signal.throwIfAborted();
  const ceilings = { minMs: run.resumeMinMs, maxMs: Math.max(run.resumeMinMs, run.resumeMaxMs) };
  const failures = Math.max(0, fruitless - 1);
  if (error instanceof BusyError) {
    const pauseMs = busyPauseMs(error.retryAfterMs, run.endsAtMs - run.clock.monotonicMs(), failures, ceilings);
    if (pauseMs === undefined) throw error;
    return await run.clock.sleep(pauseMs, run.signal);
  }
  if (fruitless > FETCH_RESUMES_MAX || !isWorthRepeating(error)) throw error;
  await run.clock.sleep(backoffMs(failures, ceilings), run.signal);
}

/**
 * Repeats a request until it succeeds, as often as the environment may fail.
 *
 * @param run The fetch
 * @param work One try
 */
export async function repeated<T>(run: FetchRun, work: () => Promise<T>): Promise<T> {
  for (let fruitless = 1;; fruitless++) {
    try {
      return await work();
    } catch (error) {
      await pauseBeforeRepeat(run, error, fruitless);
    }
  }
}
