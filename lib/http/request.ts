/**
 * A single HTTP request, with time limits for connecting, for the headers and for a small body.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { onAbort } from "../async.ts";
import { withDeadline } from "../deadline.ts";
import { tryConnection } from "./proxy.ts";
import { bodyError, fetchError, pageError, requestError } from "./fetch_error.ts";
import type { FetchRun } from "./fetch_run.ts";
import { bodyChunks } from "./response_body.ts";

export interface ServerRequest {
  readonly url: string;
  /** Default `GET` */
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer>;
  /** How long to wait for the response headers. Default {@link FetchRun.headerTimeoutMs}. */
  readonly timeoutMs?: number;
}

/**
 * When a request is still unanswered after this share of the connect timeout, a test connection checks whether the host
 * can be reached.
 */
const PROBE_AFTER_SHARE = 2 / 3;

/**
 * Sends a request and waits for the response headers. Follows no redirects and asks for no compression.
 *
 * @param connection Aborting it closes the connection; this function does so on a timeout
 * @throws {FleetError} `E_FETCH_*`
 */
export async function openResponse(
  run: FetchRun,
  request: ServerRequest,
  connection: AbortController,
): Promise<Response> {
  const { url, method = "GET", headers = {}, body } = request;
  const answered = new AbortController();
  // Skip the connect timeout for an upload. It can saturate the link, so a slow test connection would prove nothing.
  const isUpload = body !== undefined && body.length > 0;
  for (const limit of isUpload ? [watchHeaderTimeout] : [watchConnectTimeout, watchHeaderTimeout]) {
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
      body: body ?? null,
    });
  } catch (error) {
    if (connection.signal.aborted) throw connection.signal.reason;
    throw requestError(run, error);
  } finally {
    answered.abort();
  }
}

/** Resolves to an error when the headers are overdue; rejects once they arrive. */
async function watchHeaderTimeout(run: FetchRun, request: ServerRequest, answered: AbortSignal): Promise<FleetError> {
  const { timeoutMs = run.headerTimeoutMs } = request;
  await run.clock.sleep(timeoutMs, answered);
  run.headerTimeoutMs = Math.max(run.headerTimeoutMs, 2 * timeoutMs);
  return fetchError(run, "E_FETCH_TIMEOUT", `no response within ${timeoutMs} ms`, "environment");
}

/** Resolves to an error when the request is unanswered and a test connection times out too. */
async function watchConnectTimeout(
  run: FetchRun,
  { url }: ServerRequest,
  answered: AbortSignal,
): Promise<FleetError | undefined> {
  const { clock, connectTimeoutMs } = run;
  const probeAfterMs = connectTimeoutMs * PROBE_AFTER_SHARE;
  await clock.sleep(probeAfterMs, answered);
  const options = { clock, signal: answered };
  try {
    await withDeadline(connectTimeoutMs - probeAfterMs, "connect", (signal) => tryConnection(url, signal), options);
  } catch (error) {
    // Only a timeout of the test connection counts. The real request reports any other failure itself.
    if (isFleetError(error, "E_DEADLINE")) {
      return fetchError(run, "E_FETCH_TIMEOUT", `no connection within ${connectTimeoutMs} ms`, "environment");
    }
  }
  return undefined;
}

export interface WholeResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array<ArrayBuffer>;
}

/**
 * Sends a request and reads a small response into memory, within the stall timeout.
 *
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_MANIFEST` above `maxBytes`
 */
export async function requestWhole(run: FetchRun, request: ServerRequest, maxBytes: number): Promise<WholeResponse> {
  run.signal.throwIfAborted();
  const connection = new AbortController();
  using _ = onAbort(run.signal, () => connection.abort(run.signal.reason));
  try {
    const response = await openResponse(run, request, connection);
    // A registry never answers with HTML, so this is some other web page, such as a captive portal's.
    if (response.status === 200 && isPage(response.headers)) throw pageError(run);
    const late = fetchError(run, "E_FETCH_TIMEOUT", `no answer within ${run.stallTimeoutMs} ms`, "environment");
    const bytes = await withDeadline(run.stallTimeoutMs, "read an answer", (signal) => {
      onAbort(signal, () => connection.abort(late));
      return readWhole(run, response, maxBytes, connection.signal);
    }, { clock: run.clock }).catch((error) => {
      throw connection.signal.aborted ? connection.signal.reason : error;
    });
    return { status: response.status, headers: response.headers, bytes };
  } finally {
    connection.abort(fetchError(run, "E_FETCH_CANCELED", "the fetch has ended", "environment"));
  }
}

async function readWhole(
  run: FetchRun,
  response: Response,
  maxBytes: number,
  signal: AbortSignal,
): Promise<Uint8Array<ArrayBuffer>> {
  const announced = Number(response.headers.get("content-length") ?? 0);
  const tooLarge = () => fetchError(run, "E_FETCH_MANIFEST", `the response has more than ${maxBytes} bytes`, "policy");
  // A response to HEAD has a length but no body.
  if (response.body !== null && announced > maxBytes) throw tooLarge();
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let sizeBytes = 0;
  try {
    for await (const chunk of bodyChunks(response, signal)) {
      run.onReceived?.(chunk.byteLength);
      sizeBytes += chunk.byteLength;
      if (sizeBytes > maxBytes) throw tooLarge();
      chunks.push(chunk);
    }
  } catch (error) {
    throw bodyError(run, sizeBytes, undefined, error);
  }
  return Buffer.concat(chunks);
}

/** Whether a response is labelled as HTML: a captive portal, or an error page with the wrong status. */
export function isPage(headers: Headers): boolean {
  return /^\s*(?:text\/html|application\/xhtml\+xml)\b/i.test(headers.get("content-type") ?? "");
}

/** The declared content encoding. Only a hint: some servers declare one and send the bytes unchanged. */
export function encodingOf(headers: Headers): string | undefined {
  const encoding = headers.get("content-encoding")?.trim().toLowerCase() ?? "identity";
  return encoding === "identity" ? undefined : encoding;
}
