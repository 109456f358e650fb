/**
 * HTTP failures as typed errors, and whether and when to retry them. Only this module parses the runtime's messages.
 *
 * | Code | Class | Meaning |
 * |---|---|---|
 * | `E_FETCH_URL` | policy | the URL is not allowed |
 * | `E_FETCH_REDIRECT` | policy | a redirect that is not allowed |
 * | `E_FETCH_STATUS` | policy, environment | a status other than 200; see {@link statusError} |
 * | `E_FETCH_ENCODING` | policy | the body is encoded and does not match the artifact |
 * | `E_FETCH_TOO_LARGE` | policy | more bytes than the attempt's limit |
 * | `E_FETCH_RANGE` | environment | the server refuses a range, or the parts do not add up |
 * | `E_FETCH_PAGE` | environment | a web page: a captive portal or a catch-all page |
 * | `E_FETCH_LOGIN` | policy | the registry denies access |
 * | `E_FETCH_MANIFEST` | policy | the reference does not lead to the attempt's artifact |
 * | `E_FETCH_CA_FILE` | environment | the configured CA file is unusable |
 * | `E_FETCH_DNS`, `E_FETCH_CONNECT`, `E_FETCH_TLS` | environment | no connection |
 * | `E_FETCH_TRUNCATED` | environment | the body was cut off |
 * | `E_FETCH_TIMEOUT` | environment | a time limit expired |
 * | `E_FETCH_CANCELED` | environment | the updater is stopping |
 *
 * @module
 */
import { type FailureClass, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { backoffMs, type BackoffOptions } from "../deadline.ts";

/** The action and URL that an error message names, as in "Cannot <action> <shownUrl>". */
export interface FetchSubject {
  readonly shownUrl: string;
  /** The verb in the error message. Default `fetch`. */
  readonly action?: string;
}

/** Strips the query and fragment, which may contain a signature. */
export function shownUrl(url: string): string {
  return url.replace(/[?#].*$/s, "");
}

export function fetchError(
  subject: FetchSubject,
  code: string,
  problem: string,
  failureClass: FailureClass,
  cause?: unknown,
): FleetError {
  return new FleetError(`Cannot ${subject.action ?? "fetch"} ${subject.shownUrl}: ${problem}`, {
    code,
    retry: failureClass === "environment" ? "transient" : "permanent",
    failureClass,
    cause,
  });
}

/** Environment failures that repeating the same request cannot fix. */
const FINAL_CODES: ReadonlySet<string> = new Set(["E_FETCH_RANGE", "E_FETCH_CANCELED", "E_FETCH_CA_FILE"]);

/**
 * Whether to retry within the same fetch. TLS errors qualify: the certificate may be a captive portal's, or the clock
 * may be about to be set.
 */
export function isRetryable(error: unknown): boolean {
  return isFleetError(error) && error.failureClass === "environment" && error.retry === "transient" &&
    !FINAL_CODES.has(error.code);
}

/** The error for an overloaded server. The request is retried for as long as time remains. */
export class BusyError extends FleetError {
  readonly retryAfterMs: number | undefined;
  /** Whether the server is rate-limiting this client, rather than just being unavailable. */
  readonly isLimit: boolean;

  constructor({ message, code, retry, failureClass }: FleetError, retryAfterMs: number | undefined, status: number) {
    super(message, { code, retry, failureClass });
    this.isLimit = status === 429 || retryAfterMs !== undefined;
    this.retryAfterMs = retryAfterMs;
  }
}

/** The error for the status 404, with which a server says that it does not have something. */
export class NotFoundError extends FleetError {
  constructor({ message, code, retry, failureClass }: FleetError) {
    super(message, { code, retry, failureClass });
  }
}

const BUSY_STATUSES: ReadonlySet<number> = new Set([429, 503]);
/** Statuses below 500 that mean "not now" or come from a proxy. */
const TRANSIENT_STATUSES: ReadonlySet<number> = new Set([407, 408, 425, 429]);

/** Whether a status is about the state of the server or the network, so that the same request may succeed later. */
export function isTransientStatus(status: number): boolean {
  return status >= 500 || TRANSIENT_STATUSES.has(status);
}

/**
 * The error for an unsuccessful status. A missing file or denied access needs a fix to the release (`policy`); the rest
 * points to the server or the network (`environment`).
 */
export function statusError(subject: FetchSubject, status: number, headers: Headers): FleetError {
  const isBusy = BUSY_STATUSES.has(status);
  const waitMs = isBusy ? retryAfterMs(headers) : undefined;
  const asks = waitMs === undefined ? "" : ` and asks to wait ${Math.ceil(waitMs / 1_000)} s`;
  const problem = `the server answered with status ${status}${asks}`;
  const error = fetchError(subject, "E_FETCH_STATUS", problem, isTransientStatus(status) ? "environment" : "policy");
  if (status === 404) return new NotFoundError(error);
  return isBusy ? new BusyError(error, waitMs, status) : error;
}

/**
 * The error for a download that does not match the artifact and has a content encoding. A declared encoding alone is
 * never an error.
 */
export function encodingError(subject: FetchSubject, encoding: string): FleetError {
  const problem = `the server sends it encoded (${encoding}), which was not requested`;
  return fetchError(subject, "E_FETCH_ENCODING", problem, "policy");
}

export function pageError(subject: FetchSubject): FleetError {
  const problem = "received a web page: a captive portal is in the way, or the URL does not point to a file";
  return fetchError(subject, "E_FETCH_PAGE", problem, "environment");
}

/** Maps the runtime's error messages to our codes and explanations, most specific first. */
const CONNECTION_PROBLEMS: readonly (readonly [pattern: RegExp, code: string, problem: string])[] = [
  [/certificate expired/, "E_FETCH_TLS", "the server's certificate has expired, or this device's clock is wrong"],
  [
    /certificate not valid yet/,
    "E_FETCH_TLS",
    "the server's certificate is not valid yet, or this device's clock is wrong",
  ],
  [/UnknownIssuer/, "E_FETCH_TLS", "the server's certificate was not issued by a trusted CA"],
  [
    /CaUsedAsEndEntity/,
    "E_FETCH_TLS",
    "the server presents a CA certificate: it needs a server certificate issued by a CA",
  ],
  [/not valid for name|NotValidForName/, "E_FETCH_TLS", "the server's certificate is for another name"],
  [/peer certificate/, "E_FETCH_TLS", "the server's certificate is not valid"],
  [/tls|corrupt message|fatal alert|handshake/i, "E_FETCH_TLS", "the TLS handshake failed"],
  [/dns error/, "E_FETCH_DNS", "the host name cannot be resolved"],
  [/os error 111/, "E_FETCH_CONNECT", "the connection was refused"],
  [/os error 1(?:01|13)/, "E_FETCH_CONNECT", "there is no route to the host"],
  [/tunnel|proxy/i, "E_FETCH_CONNECT", "the proxy did not open a connection"],
];

/** Whether a server speaks TLS, but with a certificate that was refused. */
export function isCertificateError(error: FleetError): boolean {
  return error.code === "E_FETCH_TLS" && /certificate/.test(runtimeMessageOf(error.cause));
}

/** Classifies what the runtime threw for a request that got no response. */
export function requestError(subject: FetchSubject, error: unknown): FleetError {
  if (error instanceof FleetError) return error;
  const text = runtimeMessageOf(error);
  if (/Requests to port \d+ are blocked/.test(text)) {
    return fetchError(subject, "E_FETCH_URL", "its port is reserved for another protocol", "policy", error);
  }
  // Skip the URL at the start of the message: it might contain one of the patterns.
  const detail = text.slice(Math.max(0, text.lastIndexOf("client error (")));
  const known = CONNECTION_PROBLEMS.find(([pattern]) => pattern.test(detail));
  const [, code, problem] = known ?? [null, "E_FETCH_CONNECT", "the connection broke before a response"];
  return fetchError(subject, code, problem, "environment", error);
}

function runtimeMessageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? error.cause.message : error.message;
}

/** The error for a truncated body; `totalBytes` is the announced length. */
export function bodyError(
  subject: FetchSubject,
  receivedBytes: number,
  totalBytes: number | undefined,
  error: unknown,
): FleetError {
  if (error instanceof FleetError) return error;
  const of = totalBytes === undefined ? "" : ` of ${totalBytes}`;
  const problem = `the body was cut off after ${receivedBytes}${of} bytes`;
  return fetchError(subject, "E_FETCH_TRUNCATED", problem, "environment", error);
}

/** Parses `Retry-After` (RFC 9110, 10.2.3). */
export function retryAfterMs(headers: Headers): number | undefined {
  const value = headers.get("retry-after")?.trim() ?? "";
  if (/^\d{1,9}$/.test(value)) return Number(value) * 1_000;
  // Measure the wait from the server's `Date` header, because a device's clock may be off by years.
  const waitMs = Date.parse(value) - Date.parse(headers.get("date") ?? "");
  return Number.isNaN(waitMs) || !value.endsWith("GMT") ? undefined : Math.max(0, waitMs);
}

/**
 * The delay before retrying a busy server: what it asked for plus up to 50 %, so that a fleet does not return at once.
 *
 * @param failures 0 after the first failure
 * @returns undefined when `leftMs` leaves no time for another try
 */
export function busyPauseMs(
  askedMs: number | undefined,
  leftMs: number,
  failures: number,
  options: BackoffOptions,
): number | undefined {
  const { minMs, maxMs } = options;
  const leastMs = askedMs ?? 0;
  const roomMs = leftMs - leastMs;
  if (roomMs < minMs) return undefined;
  const ceilingOf = (ms: number) => Math.min(roomMs, Math.max(ms, leastMs / 2));
  return leastMs + backoffMs(failures, { ...options, minMs: ceilingOf(minMs), maxMs: ceilingOf(maxMs) });
}
