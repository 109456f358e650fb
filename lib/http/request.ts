/**
 * One request up to its response's header, and small documents whole.
 *
 * @module
 */
import { type FleetError, isFleetError } from "../../contracts/errors.ts";
import { withDeadline } from "../deadline.ts";
import { tryConnection } from "./proxy.ts";
import { bodyError, fetchError, type FetchPlace, pageError, requestError } from "./fetch_error.ts";
import type { FetchRun } from "./fetch_run.ts";

/** What is asked of a server. */
export interface ServerRequest {
  readonly url: string;
  /** Default `GET` */
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer>;
  /** Time until the response's header, in ms. Default what the fetch has learned to wait */
  readonly timeoutMs?: number;
}

/** How much of the time for a connection has passed when another one is tried beside that of the request. */
const ALONE_SHARE = 2 / 3;

/**
 * Sends a request and waits for the response's header. Redirects are not followed and encodings not asked for.
 *
 * @param run The fetch
 * @param request What is asked
 * @param connection Aborted when there is no connection, or the header is late; whoever aborts it ends the connection
 * @throws {FleetError} `E_FETCH_*`
 */
export async function openResponse(
  run: FetchRun,
  request: ServerRequest,
  connection: AbortController,
): Promise<Response> {
  const { url, method = "GET", headers = {}, body } = request;
  const answered = new AbortController();
  // An upload can fill the link, so that another connection says nothing about its own.
  const isUpload = body !== undefined && body.length > 0;
  for (const limit of isUpload ? [headerLimit] : [connectionLimit, headerLimit]) {
    limit(run, request, answered.signal).then((late) => late !== undefined && connection.abort(late), () => {});
  }
  try {
    return await fetch(url, {
      client: run.clientFor(url),
      method,
      redirect: "manual",
      // Without this header the runtime asks for gzip and brotli, and decodes what it gets.
      headers: { "accept-encoding": "identity", "user-agent": run.userAgent, ...headers },
      signal: connection.signal,
      ...(body === undefined ? {} : { body }),
    });
  } catch (error) {
    if (connection.signal.aborted) throw connection.signal.reason;
    throw requestError(run, error);
  } finally {
    answered.abort();
  }
}

/** Tells when a request has waited for its header for too long; rejects once it is answered. */
async function headerLimit(run: FetchRun, request: ServerRequest, answered: AbortSignal): Promise<FleetError> {
  const { timeoutMs = run.headerTimeoutMs } = request;
  await run.clock.sleep(timeoutMs, answered);
  run.headerTimeoutMs = Math.max(run.headerTimeoutMs, 2 * timeoutMs);
  return fetchError(run, "E_FETCH_TIMEOUT", `no response within ${timeoutMs} ms`, "environment");
}

/** Tells when a request can have no connection: it is not answered, and another connection is not made in time either. */
async function connectionLimit(
  run: FetchRun,
  { url }: ServerRequest,
  answered: AbortSignal,
): Promise<FleetError | undefined> {
  const { clock, connectTimeoutMs } = run;
  const aloneMs = connectTimeoutMs * ALONE_SHARE;
  await clock.sleep(aloneMs, answered);
  const options = { clock, signal: answered };
  try {
    await withDeadline(connectTimeoutMs - aloneMs, "connect", (signal) => tryConnection(url, signal), options);
  } catch (error) {
    // Any other end is for the request itself to find out.
    if (isFleetError(error, "E_DEADLINE")) {
      return fetchError(run, "E_FETCH_TIMEOUT", `no connection within ${connectTimeoutMs} ms`, "environment");
    }
  }
  return undefined;
}

/** An answer that is held in memory. */
export interface WholeResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array<ArrayBuffer>;
}

/**
 * Sends a request and reads a small answer whole, within the time that a transfer may be silent.
 *
 * @param run The fetch
 * @param request What is asked
 * @param maxBytes Most bytes of the answer
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_MANIFEST` for an answer that is larger
 */
export async function requestWhole(run: FetchRun, request: ServerRequest, maxBytes: number): Promise<WholeResponse> {
  run.signal.throwIfAborted();
  const connection = new AbortController();
  const onAbort = () => connection.abort(run.signal.reason);
  run.signal.addEventListener("abort", onAbort, { once: true });
  try {
    const response = await openResponse(run, request, connection);
    // Nobody who is asked for a document, or whether there is one, answers so.
    if (response.status === 200 && isPage(response.headers)) throw pageError(run);
    const late = fetchError(run, "E_FETCH_TIMEOUT", `no answer within ${run.stallTimeoutMs} ms`, "environment");
    const bytes = await withDeadline(run.stallTimeoutMs, "read an answer", (signal) => {
      signal.addEventListener("abort", () => connection.abort(late), { once: true });
      return readWhole(run, response, maxBytes);
    }, { clock: run.clock }).catch((error) => {
      throw connection.signal.aborted ? connection.signal.reason : error;
    });
    return { status: response.status, headers: response.headers, bytes };
  } finally {
    run.signal.removeEventListener("abort", onAbort);
    connection.abort(fetchError(run, "E_FETCH_CANCELED", "the fetch has ended", "environment"));
  }
}

async function readWhole(place: FetchPlace, response: Response, maxBytes: number): Promise<Uint8Array<ArrayBuffer>> {
  const announced = Number(response.headers.get("content-length") ?? 0);
  const tooLarge = () => fetchError(place, "E_FETCH_MANIFEST", `the answer has more than ${maxBytes} bytes`, "policy");
  // The answer to HEAD announces what GET would bring, and brings nothing.
  if (response.body !== null && announced > maxBytes) throw tooLarge();
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let sizeBytes = 0;
  try {
    for await (const chunk of response.body ?? []) {
      sizeBytes += chunk.byteLength;
      if (sizeBytes > maxBytes) throw tooLarge();
      chunks.push(chunk);
    }
  } catch (error) {
    throw bodyError(place, sizeBytes, undefined, error);
  }
  const whole = new Uint8Array(sizeBytes);
  let at = 0;
  for (const chunk of chunks) {
    whole.set(chunk, at);
    at += chunk.byteLength;
  }
  return whole;
}

/**
 * Whether an answer is a web page by what it says: a login page on the way, or an error with the wrong status.
 *
 * @param headers Its headers
 */
export function isPage(headers: Headers): boolean {
  return /^\s*(?:text\/html|application\/xhtml\+xml)\b/i.test(headers.get("content-type") ?? "");
}

/**
 * The coding that a server names for a body, though none was asked for; undefined for none. It says nothing certain: some
 * name one and send the bytes as they are.
 *
 * @param headers Its headers
 */
export function encodingOf(headers: Headers): string | undefined {
  const encoding = headers.get("content-encoding")?.trim().toLowerCase() ?? "identity";
  return encoding === "identity" ? undefined : encoding;
}
