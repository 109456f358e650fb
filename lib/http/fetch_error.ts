/**
 * What can go wrong with a fetch, as typed errors. The only place that reads the runtime's texts.
 *
 * | Code | Class | Meaning |
 * |---|---|---|
 * | `E_FETCH_URL` | policy | the URL is none that may be fetched |
 * | `E_FETCH_REDIRECT` | policy | the server redirects (seed: redirects are disabled) |
 * | `E_FETCH_STATUS` | policy, environment | a status other than 200; see {@link statusError} |
 * | `E_FETCH_ENCODING` | policy | the body is encoded, and its bytes are not the artifact's |
 * | `E_FETCH_TOO_LARGE` | policy | more bytes than the attempt's limit |
 * | `E_FETCH_RANGE` | environment | the server gives no part, or the parts are not of one artifact |
 * | `E_FETCH_PAGE` | environment | a web page came: a login page on the way, or a host that answers so to everything |
 * | `E_FETCH_LOGIN` | policy | the registry gives nothing to those without a login |
 * | `E_FETCH_MANIFEST` | policy | what the registry has under the reference is not the attempt's artifact |
 * | `E_FETCH_CA_FILE` | environment | the CA file of the configuration cannot be used |
 * | `E_FETCH_DNS`, `E_FETCH_CONNECT`, `E_FETCH_TLS` | environment | no connection |
 * | `E_FETCH_TRUNCATED` | environment | the body broke off |
 * | `E_FETCH_TIMEOUT` | environment | a time limit has passed |
 * | `E_FETCH_CANCELED` | environment | the updater is stopping |
 *
 * @module
 */
import { type FailureClass, FleetError, isFleetError } from "../../contracts/errors.ts";
import { backoffMs, type BackoffOptions } from "../deadline.ts";

/** Where a fetch stands, for messages. */
export interface FetchPlace {
  /** The URL without query and fragment: those may hold a secret. */
  readonly shownUrl: string;
  /** What is done with it. Default `fetch` */
  readonly action?: string;
}

/**
 * The URL as it may be shown: without query and fragment, which may hold a signature.
 *
 * @param url A URL
 */
export function shownUrl(url: string): string {
  return url.replace(/[?#].*$/s, "");
}

/**
 * An error of a fetch.
 *
 * @param place What was fetched
 * @param code Its code, with `E_FETCH_`
 * @param problem What is wrong, in words
 * @param failureClass How it is classified
 * @param cause The foreign error
 */
export function fetchError(
  place: FetchPlace,
  code: string,
  problem: string,
  failureClass: FailureClass,
  cause?: unknown,
): FleetError {
  return new FleetError(`Cannot ${place.action ?? "fetch"} ${place.shownUrl}: ${problem}`, {
    code,
    // What the surroundings did may be over the next time; what a rule refuses will not.
    retry: failureClass === "environment" ? "transient" : "permanent",
    failureClass,
    cause,
  });
}

/** Codes of the environment after which the same request again is no use. */
const FINAL_CODES: ReadonlySet<string> = new Set(["E_FETCH_RANGE", "E_FETCH_CANCELED", "E_FETCH_CA_FILE"]);

/**
 * Whether a request that ended so may be repeated within the time of the whole: only for faults of the environment, and not
 * where somebody must change something on this device first. A certificate may be that of a login page on the way, and a
 * clock may just be set.
 *
 * @param error What ended it
 */
export function isWorthRepeating(error: unknown): boolean {
  return isFleetError(error) && error.failureClass === "environment" && error.retry === "transient" &&
    !FINAL_CODES.has(error.code);
}

/** A server that is there and has too much to do: it is asked again as long as there is time. */
export class BusyError extends FleetError {
  /** The time that it asks to wait, in ms. */
  readonly retryAfterMs: number | undefined;

  /** Takes over an error, and what the server asks for. */
  constructor({ message, code, retry, failureClass }: FleetError, retryAfterMs: number | undefined) {
    super(message, { code, retry, failureClass });
    this.retryAfterMs = retryAfterMs;
  }
}

const BUSY_STATUSES: ReadonlySet<number> = new Set([429, 503]);
/** Statuses below 500 that say "not now" or that a proxy on the device's way answers with. */
const PASSING_STATUSES: ReadonlySet<number> = new Set([407, 408, 425, 429]);

/**
 * The error of a status that carries no artifact. Whoever is on call fixes the release when there is nothing at the URL
 * or access is denied (`policy`), and looks at servers and the way to them for the rest (`environment`).
 *
 * @param place What was fetched
 * @param status The response's status
 * @param headers Its headers
 */
export function statusError(place: FetchPlace, status: number, headers: Headers): FleetError {
  const isPassing = status >= 500 || PASSING_STATUSES.has(status);
  const isBusy = BUSY_STATUSES.has(status);
  const waitMs = isBusy ? retryAfterMs(headers) : undefined;
  const asks = waitMs === undefined ? "" : ` and asks to wait ${Math.ceil(waitMs / 1_000)} s`;
  const problem = `the server answered with status ${status}${asks}`;
  const error = fetchError(place, "E_FETCH_STATUS", problem, isPassing ? "environment" : "policy");
  return isBusy ? new BusyError(error, waitMs) : error;
}

/**
 * The error of bytes that are not the artifact's because they are encoded. A coding alone refuses nothing.
 *
 * @param place What was fetched
 * @param encoding The coding that the server names
 */
export function encodingError(place: FetchPlace, encoding: string): FleetError {
  const problem = `the server sends it encoded (${encoding}), which was not asked for`;
  return fetchError(place, "E_FETCH_ENCODING", problem, "policy");
}

/**
 * The error of a web page where something else was asked for.
 *
 * @param place What was fetched
 */
export function pageError(place: FetchPlace): FleetError {
  const problem = "a web page came: a login page on the way to the host, or the host has nothing else under this URL";
  return fetchError(place, "E_FETCH_PAGE", problem, "environment");
}

/** The runtime's texts, in the order in which they are looked for: the more telling first. */
const CONNECTION_PROBLEMS: readonly (readonly [pattern: RegExp, code: string, problem: string])[] = [
  [/certificate expired/, "E_FETCH_TLS", "the server's certificate has expired, or this device's clock is wrong"],
  [
    /certificate not valid yet/,
    "E_FETCH_TLS",
    "the server's certificate is not valid yet, or this device's clock is wrong",
  ],
  [/UnknownIssuer/, "E_FETCH_TLS", "no authority that this device trusts issued the server's certificate"],
  [
    /CaUsedAsEndEntity/,
    "E_FETCH_TLS",
    "the server's certificate is an authority's own: a server needs one that an authority issued",
  ],
  [/not valid for name|NotValidForName/, "E_FETCH_TLS", "the server's certificate is for another name"],
  [/peer certificate/, "E_FETCH_TLS", "the server's certificate is not valid"],
  [/tls|corrupt message|fatal alert|handshake/i, "E_FETCH_TLS", "the server does not speak TLS as it must"],
  [/dns error/, "E_FETCH_DNS", "the name of the host cannot be resolved"],
  [/os error 111/, "E_FETCH_CONNECT", "the connection was refused"],
  [/os error 1(?:01|13)/, "E_FETCH_CONNECT", "there is no route to the host"],
  [/tunnel|proxy/i, "E_FETCH_CONNECT", "the proxy gave no connection"],
];

/**
 * The error of a request that got no response.
 *
 * @param place What was fetched
 * @param error What the runtime threw
 */
export function requestError(place: FetchPlace, error: unknown): FleetError {
  if (error instanceof FleetError) return error;
  const text = foreignText(error);
  if (/Requests to port \d+ are blocked/.test(text)) {
    return fetchError(place, "E_FETCH_URL", "its port is reserved for another protocol", "policy", error);
  }
  // What stands before is the URL, whose words must not decide.
  const said = text.slice(Math.max(0, text.lastIndexOf("client error (")));
  const known = CONNECTION_PROBLEMS.find(([pattern]) => pattern.test(said));
  const [, code, problem] = known ?? [null, "E_FETCH_CONNECT", "the connection broke before a response"];
  return fetchError(place, code, problem, "environment", error);
}

function foreignText(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? error.cause.message : error.message;
}

/**
 * The error of a body that broke off.
 *
 * @param place What was fetched
 * @param receivedBytes Bytes that came
 * @param totalBytes Bytes that were announced
 * @param error What the runtime threw
 */
export function bodyError(
  place: FetchPlace,
  receivedBytes: number,
  totalBytes: number | undefined,
  error: unknown,
): FleetError {
  if (error instanceof FleetError) return error;
  const of = totalBytes === undefined ? "" : ` of ${totalBytes}`;
  const problem = `the body broke off after ${receivedBytes}${of} bytes`;
  return fetchError(place, "E_FETCH_TRUNCATED", problem, "environment", error);
}

/**
 * The time that an answer asks to wait (RFC 9110, 10.2.3), in ms; undefined when it names none.
 *
 * @param headers Headers of the answer
 */
export function retryAfterMs(headers: Headers): number | undefined {
  const value = headers.get("retry-after")?.trim() ?? "";
  if (/^\d{1,9}$/.test(value)) return Number(value) * 1_000;
  // A date counts from the server's own: the clock of a device may be wrong by years.
  const waitMs = Date.parse(value) - Date.parse(headers.get("date") ?? "");
  return Number.isNaN(waitMs) || !value.endsWith("GMT") ? undefined : Math.max(0, waitMs);
}

/**
 * The pause before a busy server is asked again: what it asks for, and up to half as much again, so that the devices of a
 * fleet, which were all told the same, do not come back at once.
 *
 * @param askedMs What the server asks for, in ms, if it does
 * @param leftMs Time that is left for the whole, in ms
 * @param failures Failed tries so far, less one
 * @param options Ceilings without such a request, and randomness
 * @returns whole ms; undefined when there is no time for another try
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
