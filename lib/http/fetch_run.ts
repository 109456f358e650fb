/**
 * What the requests of one download or push share: HTTP clients, a deadline, and the retry policy.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import { HTTPS_CONNECT_TIMEOUT_MS, HTTPS_REQUEST_TIMEOUT_MS } from "../../contracts/core/limits.ts";
import { onAbort } from "../async.ts";
import { loweredBound } from "../config/bounds.ts";
import { backoffMs, type Clock, IdleLimit, systemClock } from "../deadline.ts";
import { BusyError, busyPauseMs, fetchError, type FetchSubject, isRetryable } from "./fetch_error.ts";
import { createClient } from "./proxy.ts";
import { readTrustedAuthorities } from "./trusted_authorities.ts";

/** Consecutive fetch retries without progress before the link counts as down. */
export const FETCH_RESUMES_MAX = 10;
/** Upper bound of the first delay before resuming a transfer, in ms. */
export const FETCH_RESUME_MIN_MS = 500;
/** Maximum delay before resuming a transfer, in ms: ten of these outlast a router restart. */
export const FETCH_RESUME_MAX_MS = 15_000;
/** Idle time after which a connection counts as broken, in ms. It doubles with each try until the first response. */
export const FETCH_STALL_TIMEOUT_MS = 30_000;
/**
 * How long a download that is under way waits for more bytes, in ms. A failed download is not retried automatically, so
 * this must outlast a vehicle's tunnel or a modem that searches for its network.
 */
export const FETCH_OUTAGE_MAX_MS = 30 * 60_000;
/**
 * How many retries in a row it takes to wait out {@link FETCH_OUTAGE_MAX_MS}. A pause lasts half of its maximum on
 * average, hence the factor of 2.
 */
export const FETCH_OUTAGE_RESUMES_MAX = 2 * FETCH_OUTAGE_MAX_MS / FETCH_RESUME_MAX_MS;

/** The configured timeouts and delays of a fetch. Each can only lower its built-in limit. */
export interface FetchBounds {
  readonly connectTimeoutMs?: number;
  /**
   * The time limit of the whole download or push, retries included. With `followsProgress`, it limits the time without
   * progress.
   */
  readonly requestTimeoutMs?: number;
  /** How long a connection may be silent. */
  readonly stallTimeoutMs?: number;
  /** The upper limit of the delay before the first retry. */
  readonly resumeMinMs?: number;
  /** The upper limit of the delay before any later retry. */
  readonly resumeMaxMs?: number;
}

/** The TLS certificates and key for connections to one server, as PEM texts. */
export interface ClientTls {
  /** The CAs to trust in addition to the system's. */
  readonly caCerts: readonly string[];
  /** The client's certificate and its key. */
  readonly cert?: string;
  readonly key?: string;
}

export interface FetchOptions {
  readonly tls?: ClientTls;
  /** A PEM file of CAs to trust in addition to the system's. It is read for each download or push. */
  readonly caFile?: string | undefined;
  /** Returns additional CAs to trust, as PEM texts. It is called for each download or push. */
  readonly readAuthorities?: () => readonly string[];
  readonly bounds?: FetchBounds;
  readonly clock?: Clock;
  /** The time limit of the whole download or push. Default {@link HTTPS_REQUEST_TIMEOUT_MS}. */
  readonly limitMs?: number;
  /**
   * If true, each sign of progress restarts the time limit `limitMs`, and raises it to {@link FETCH_OUTAGE_MAX_MS}.
   * Default false.
   */
  readonly followsProgress?: boolean;
  /** Default `harmony-fleet-updater`. */
  readonly userAgent?: string;
  /** Receives the size of each piece of a response body, including those that are then discarded. */
  readonly onReceived?: ((sizeBytes: number) => void) | undefined;
}

export interface FetchRun extends FetchSubject, Pick<FetchOptions, "onReceived"> {
  clientFor(url: string): Deno.HttpClient;
  readonly clock: Clock;
  readonly userAgent: string;
  readonly connectTimeoutMs: number;
  readonly stallTimeoutMs: number;
  readonly resumeMinMs: number;
  readonly resumeMaxMs: number;
  /**
   * How long to wait for response headers. It starts at the stall timeout, to detect dead connections quickly, and
   * doubles after each timeout, because a cache may have to fetch the artifact first.
   */
  headerTimeoutMs: number;
  /** The deadline, in monotonic time. */
  readonly endsAtMs: number;
  /** How many consecutive retries may bring no progress. */
  readonly resumesMax: number;
  /**
   * Records that bytes of the file are arriving.
   *
   * @param isRepeated Whether these bytes were already downloaded. A server without ranges repeats them at each retry.
   */
  noteProgress(isRepeated?: boolean): void;
  /** Aborts at the deadline or on cancellation, with the error to throw. */
  readonly signal: AbortSignal;
}

function loadAuthorities(subject: FetchSubject, caFile: string | undefined): string[] {
  try {
    return readTrustedAuthorities(caFile);
  } catch (error) {
    throw fetchError(subject, "E_FETCH_CA_FILE", errorText(error), "environment", error);
  }
}

function openClient(subject: FetchSubject, url: string, { caCerts, ...own }: ClientTls): Deno.HttpClient {
  try {
    return createClient(url, [...caCerts], own);
  } catch (error) {
    throw fetchError(subject, "E_FETCH_CA_FILE", "a certificate or key is invalid", "environment", error);
  }
}

/**
 * Sets up the HTTP clients and time limits for one download or push. Disposing the result closes its connections.
 *
 * @throws {FleetError} `E_FETCH_CA_FILE`
 */
export function openFetchRun(
  subject: FetchSubject,
  options: FetchOptions,
  signal: AbortSignal,
): FetchRun & Disposable {
  const { bounds = {}, clock = systemClock, userAgent = "harmony-fleet-updater" } = options;
  const { limitMs = HTTPS_REQUEST_TIMEOUT_MS } = options;
  const requestTimeoutMs = loweredBound(limitMs, bounds.requestTimeoutMs);
  const outageMs = loweredBound(FETCH_OUTAGE_MAX_MS, bounds.requestTimeoutMs);
  const stallTimeoutMs = loweredBound(FETCH_STALL_TIMEOUT_MS, bounds.stallTimeoutMs);
  const given = [...options.tls?.caCerts ?? [], ...options.readAuthorities?.() ?? []];
  const tls = { ...options.tls, caCerts: [...given, ...loadAuthorities(subject, options.caFile)] };
  const clients = new Map<string, Deno.HttpClient>();
  const budget = new AbortController();
  const cancellation = onAbort(signal, () => {
    budget.abort(fetchError(subject, "E_FETCH_CANCELED", "the updater is stopping", "environment", signal.reason));
  });
  const timeout = (problem: string) => fetchError(subject, "E_FETCH_TIMEOUT", problem, "environment");
  const limit = new IdleLimit(clock, requestTimeoutMs, timeout(`not done within ${requestTimeoutMs} ms`));
  const outage = timeout(`no progress within ${outageMs} ms`);
  onAbort(limit.signal, () => budget.abort(limit.signal.reason));
  const run = {
    ...subject,
    clock,
    onReceived: options.onReceived,
    userAgent,
    connectTimeoutMs: loweredBound(HTTPS_CONNECT_TIMEOUT_MS, bounds.connectTimeoutMs),
    stallTimeoutMs,
    headerTimeoutMs: stallTimeoutMs,
    get endsAtMs() {
      return limit.endsAtMs;
    },
    resumesMax: FETCH_RESUMES_MAX,
    noteProgress(isRepeated = false) {
      run.headerTimeoutMs = stallTimeoutMs;
      if (!options.followsProgress) return;
      limit.renew();
      limit.raiseTo(outageMs, outage);
      run.resumesMax = isRepeated ? FETCH_RESUMES_MAX : FETCH_OUTAGE_RESUMES_MAX;
    },
    resumeMinMs: loweredBound(FETCH_RESUME_MIN_MS, bounds.resumeMinMs),
    resumeMaxMs: loweredBound(FETCH_RESUME_MAX_MS, bounds.resumeMaxMs),
    signal: budget.signal,
    clientFor(url: string) {
      const { origin } = new URL(url);
      const client = clients.get(origin) ?? openClient(subject, url, tls);
      clients.set(origin, client);
      return client;
    },
    [Symbol.dispose]() {
      cancellation[Symbol.dispose]();
      limit[Symbol.dispose]();
      for (const client of clients.values()) client.close();
    },
  };
  return run;
}

/**
 * Waits before a retry. A busy server is retried until the deadline, other failures a limited number of times.
 *
 * @param fruitless Consecutive tries without progress, including this one; 0 if it made progress
 * @throws `error` when it must not be retried, or the reason why the download or push ended
 */
export async function pauseBeforeRetry(run: FetchRun, error: unknown, fruitless: number): Promise<void> {
  run.signal.throwIfAborted();
  const ceilings = { minMs: run.resumeMinMs, maxMs: Math.max(run.resumeMinMs, run.resumeMaxMs) };
  const failures = Math.max(0, fruitless - 1);
  if (error instanceof BusyError) {
    const pauseMs = busyPauseMs(error.retryAfterMs, run.endsAtMs - run.clock.monotonicMs(), failures, ceilings);
    if (pauseMs === undefined) throw error;
    return await run.clock.sleep(pauseMs, run.signal);
  }
  if (fruitless > run.resumesMax || !isRetryable(error)) throw error;
  await run.clock.sleep(backoffMs(failures, ceilings), run.signal);
}

/** Retries `work` until it succeeds or {@link pauseBeforeRetry} gives up. */
export async function withRetries<T>(run: FetchRun, work: () => Promise<T>): Promise<T> {
  for (let fruitless = 1;; fruitless++) {
    try {
      return await work();
    } catch (error) {
      await pauseBeforeRetry(run, error, fruitless);
    }
  }
}
