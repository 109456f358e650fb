/**
 * Downloads an artifact over as many connections as it takes.
 *
 * Only the SHA-256 decides whether the bytes are the artifact. ETags and content types neither reject nor bind them,
 * because each part may come from a different mirror.
 *
 * @module
 */
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { onAbort } from "../async.ts";
import { IdleLimit } from "../deadline.ts";
import { DIGEST_CHUNK_BYTES } from "../durable/file_system.ts";
import {
  bodyError,
  encodingError,
  fetchError,
  type FetchSubject,
  isTransientStatus,
  pageError,
  statusError,
} from "../http/fetch_error.ts";
import { FETCH_RESUMES_MAX, type FetchRun, pauseBeforeRetry } from "../http/fetch_run.ts";
import { encodingOf, isPage } from "../http/request.ts";
import { cancelOnAbort } from "../http/response_body.ts";

/** Read buffer for a response body, in bytes: the runtime delivers at most 16 KiB today, but may deliver more later. */
export const FETCH_READ_BYTES = 64 * 1_024;
/** Bytes that a connection must deliver to count as progress: less than a packet does not show that the link works. */
export const FETCH_PROGRESS_MIN_BYTES = 1_024;
/**
 * Buffer size of a delta download (one that reuses blocks that the device has), in bytes. It reads from several
 * sources, and must need no more memory than a full download.
 */
export const DELTA_CHUNK_BYTES = 256 * 1_024;
/** If a chunk arrives within this time, in ms, the download is limited by the processor rather than by the network. */
const FAST_CHUNK_MS = 100;

export interface TransferSource {
  readonly run: FetchRun;
  /** Size limit of the whole artifact. */
  readonly maxBytes: number;
  /** Bytes already downloaded. */
  readonly offsetBytes: number;
  /**
   * Whether only a range that ends at `maxBytes` is wanted. A response with the whole artifact is then not accepted.
   */
  readonly isSlice?: boolean;
  /**
   * Maximum size of the chunks. If set, chunks are always filled by small reads, so a broken connection loses no bytes
   * that have arrived.
   */
  readonly chunkBytes?: number;
  /** Bytes that a connection must deliver to count as progress. Default {@link FETCH_PROGRESS_MIN_BYTES}. */
  readonly progressMinBytes?: number;
  /** Sends the request with these extra headers. Aborting `connection` closes it. */
  send(headers: Readonly<Record<string, string>>, connection: AbortController): Promise<Response>;
  /** Returns whether the bytes so far are the complete artifact. If undefined, any complete response is accepted. */
  readonly isWhole: (() => boolean) | undefined;
}

interface Transfer extends FetchSubject {
  readonly source: TransferSource;
  /** Where the next connection resumes. */
  offsetBytes: number;
  /** Whether the bytes come from more than one response, counting earlier fetches. */
  hasSeveralParts: boolean;
  /**
   * Counts the server errors that may mean a refused range request ({@link POSSIBLE_REFUSALS}). The count starts over
   * at each usable response.
   */
  serverErrors: number;
}

/**
 * Yields an artifact's bytes, resuming after each broken connection. It succeeds as soon as the artifact is complete,
 * however the last connection ended.
 *
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_RANGE` when the parts do not add up and the download must start over
 */
export async function* transfer(source: TransferSource): AsyncGenerator<Uint8Array, void, void> {
  const { run, offsetBytes, isWhole, progressMinBytes = FETCH_PROGRESS_MIN_BYTES } = source;
  const { shownUrl, action = "fetch" } = run;
  const state: Transfer = { source, shownUrl, action, offsetBytes, hasSeveralParts: offsetBytes > 0, serverErrors: 0 };
  for (let fruitless = 0;;) {
    const before = state.offsetBytes;
    let encoding: string | undefined;
    try {
      encoding = yield* transferOnce(state);
    } catch (error) {
      if (state.offsetBytes > before && isWhole?.() === true) return;
      fruitless = state.offsetBytes - before >= progressMinBytes ? 0 : fruitless + 1;
      await pauseBeforeRetry(run, error, fruitless);
      continue;
    }
    if (isWhole === undefined || isWhole()) return;
    if (state.hasSeveralParts) throw mismatchedPartsError(state);
    if (encoding === undefined) return;
    throw encodingError(state, encoding);
  }
}

/**
 * Yields the bytes from `start` up to `end`, resuming like {@link transfer}.
 *
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_RANGE` when the server does not serve that range
 */
export async function* transferSlice(
  source: Pick<TransferSource, "run" | "send">,
  start: number,
  end: number,
): AsyncGenerator<Uint8Array, void, void> {
  let position = start;
  const isWhole = () => position === end;
  const slice = { isSlice: true, chunkBytes: DELTA_CHUNK_BYTES, offsetBytes: start, maxBytes: end, isWhole };
  for await (const chunk of transfer({ ...source, ...slice })) {
    position += chunk.byteLength;
    yield chunk;
  }
}

function mismatchedPartsError(subject: FetchSubject): FleetError {
  const problem = "the resumed parts do not add up to the artifact";
  return fetchError(subject, "E_FETCH_RANGE", problem, "environment");
}

/** Reads a response body. The stall timeout runs only while a read waits for bytes. */
class WatchedBody {
  readonly #reader: ReadableStreamBYOBReader;
  // Reusing one buffer costs half as much as letting the runtime allocate one per read.
  #buffer = new ArrayBuffer(FETCH_READ_BYTES);
  readonly #stall: IdleLimit;
  readonly #connection: AbortSignal;

  /** @param connection Aborts at the latest when this HTTP request ends, which removes the abort listener added here */
  constructor(body: ReadableStream<Uint8Array>, stall: IdleLimit, connection: AbortSignal) {
    this.#stall = stall;
    this.#connection = connection;
    this.#reader = body.getReader({ mode: "byob" });
    cancelOnAbort(this.#reader, connection);
  }

  /** The next bytes, at most `maxBytes`, valid until the next call; undefined at the end. */
  async read(maxBytes: number): Promise<Uint8Array<ArrayBuffer> | undefined> {
    const view = new Uint8Array(this.#buffer, 0, Math.min(maxBytes, this.#buffer.byteLength));
    const piece = await this.fill(view, 1);
    if (piece !== undefined) this.#buffer = piece.buffer;
    return piece;
  }

  /**
   * Reads at least `min` bytes into `view`, and transfers its buffer to the result. If the read fails, the bytes that
   * it had received are lost.
   */
  async fill(view: Uint8Array<ArrayBuffer>, min = view.byteLength): Promise<Uint8Array<ArrayBuffer> | undefined> {
    this.#stall.renew();
    try {
      const { value, done } = await this.#reader.read(view, { min });
      if (done) this.#connection.throwIfAborted();
      return done ? undefined : value;
    } finally {
      // Time spent by the consumer, on a slow disk for example, is not a stall.
      this.#stall.suspend();
    }
  }
}

/**
 * Requests the rest of the artifact, or all of it if the server refuses the range. A few hosts refuse a range with a
 * server error, so after many such errors in a row, the whole artifact is requested once. If the host is simply down,
 * that request fails too.
 */
async function openBody(state: Transfer, connection: AbortController): Promise<[Response, BodyPlan]> {
  const { source: { maxBytes, send, isSlice }, offsetBytes } = state;
  if (isSlice) {
    const response = await send({ range: `bytes=${offsetBytes}-${maxBytes - 1}` }, connection);
    return [response, planSlice(state, response)];
  }
  for (let isRange = offsetBytes > 0;; isRange = false) {
    const response = await send(isRange ? { range: `bytes=${offsetBytes}-` } : {}, connection);
    try {
      const plan = planBody({ ...state, maxBytes, isRange }, response.status, response.headers);
      state.serverErrors = 0;
      return [response, plan];
    } catch (error) {
      const isLasting = POSSIBLE_REFUSALS.has(response.status) && state.serverErrors++ === FETCH_RESUMES_MAX;
      if (!isRange || !(isLasting || isFleetError(error, "E_FETCH_RANGE"))) throw error;
      await response.body?.cancel();
    }
  }
}

/**
 * Yields the rest of the artifact over one connection. It keeps `state.offsetBytes` current even if it throws.
 *
 * @returns the declared content encoding, if any
 */
async function* transferOnce(state: Transfer): AsyncGenerator<Uint8Array, string | undefined, void> {
  const { run: { signal, clock, stallTimeoutMs }, isWhole } = state.source;
  const before = state.offsetBytes;
  signal.throwIfAborted();
  const connection = new AbortController();
  using _ = onAbort(signal, () => connection.abort(signal.reason));
  try {
    const [response, plan] = await openBody(state, connection);
    let endBytes = 0;
    if (response.body !== null) {
      const stalled = fetchError(state, "E_FETCH_TIMEOUT", `no data within ${stallTimeoutMs} ms`, "environment");
      using stall = new IdleLimit(clock, stallTimeoutMs, stalled);
      onAbort(stall.signal, () => connection.abort(stalled));
      endBytes = yield* readChunks(state, plan, new WatchedBody(response.body, stall, connection.signal));
    }
    // Without a length, a truncated body looks complete. The end is accepted once two responses end at the same offset.
    const isEnd = plan.hasEnd || (before > 0 && endBytes === before);
    if (!isEnd && isWhole?.() !== true) throw bodyError(state, state.offsetBytes, undefined, undefined);
    return plan.encoding;
  } finally {
    // Close the connection, so that the server stops sending.
    connection.abort(fetchError(state, "E_FETCH_CANCELED", "the fetch has ended", "environment"));
  }
}

/** Whether the first byte could start an ELF executable or a script. */
function beginsAsAgent([first]: Uint8Array): boolean {
  return first === 0x7f || first === 0x23;
}

/**
 * Batches reads of a few KiB into chunks that are worth a system call. While the link is fast, it reads each chunk
 * whole, which saves a copy and most calls. A broken connection then costs that chunk, so every connection starts with
 * small reads.
 *
 * @returns the offset in the artifact at which the body ended
 */
async function* readChunks(
  transfer: Transfer,
  plan: BodyPlan,
  body: WatchedBody,
): AsyncGenerator<Uint8Array, number, void> {
  const { source: { maxBytes, run, chunkBytes } } = transfer;
  let chunk = new Uint8Array(Math.min(maxBytes + 1, chunkBytes ?? DIGEST_CHUNK_BYTES));
  let filledBytes = 0;
  let skipBytes = plan.skipBytes;
  const startBytes = transfer.offsetBytes - skipBytes;
  let positionBytes = startBytes;
  let broken: { readonly error: unknown } | undefined;
  const isContinued = transfer.offsetBytes > 0;
  let isFast = false;
  for (let chunkStartMs = run.clock.monotonicMs();;) {
    let piece: Uint8Array<ArrayBuffer> | undefined;
    const isWholeChunk = isFast && positionBytes + chunk.byteLength <= (plan.totalBytes ?? 0);
    try {
      piece = await (isWholeChunk ? body.fill(chunk) : body.read(chunk.byteLength - filledBytes));
    } catch (error) {
      broken = { error };
    }
    if (piece === undefined) break;
    run.onReceived?.(piece.byteLength);
    // Some hosts label everything text/html, so check the content too.
    if (plan.isPage && positionBytes === 0 && !beginsAsAgent(piece)) throw pageError(transfer);
    positionBytes += piece.byteLength;
    if (positionBytes > maxBytes) {
      if (isContinued) throw mismatchedPartsError(transfer);
      if (plan.encoding !== undefined) throw encodingError(transfer, plan.encoding);
      throw fetchError(transfer, "E_FETCH_TOO_LARGE", `the body has more than ${maxBytes} bytes`, "policy");
    }
    const fresh = piece.subarray(skipBytes);
    if (positionBytes - startBytes >= FETCH_PROGRESS_MIN_BYTES) run.noteProgress(fresh.byteLength === 0);
    transfer.hasSeveralParts ||= isContinued && fresh.byteLength > 0;
    skipBytes -= Math.min(skipBytes, piece.byteLength);
    if (isWholeChunk) chunk = piece;
    else chunk.set(fresh, filledBytes);
    filledBytes += fresh.byteLength;
    if (filledBytes < chunk.byteLength) continue;
    transfer.offsetBytes += filledBytes;
    isFast = chunkBytes === undefined && run.clock.monotonicMs() - chunkStartMs < FAST_CHUNK_MS;
    yield chunk;
    chunkStartMs = run.clock.monotonicMs();
    filledBytes = 0;
  }
  // The last partial chunk is yielded even if the connection broke, because the next connection resumes after it.
  if (filledBytes > 0) {
    transfer.offsetBytes += filledBytes;
    yield chunk.subarray(0, filledBytes);
  }
  // A body without a length ends when its connection closes, cleanly or not, unless we aborted it.
  const isCut = broken !== undefined && (plan.hasEnd || isFleetError(broken.error));
  if (isCut || (plan.totalBytes !== undefined && positionBytes < plan.totalBytes)) {
    throw bodyError(transfer, positionBytes, plan.totalBytes, broken?.error);
  }
  return positionBytes;
}

export interface BodyRequest extends FetchSubject {
  /** Size limit of the whole artifact. */
  readonly maxBytes: number;
  /** Bytes already downloaded. */
  readonly offsetBytes: number;
  /** Whether the request asked only for the bytes that are not downloaded yet. */
  readonly isRange: boolean;
}

/** How to read a response's body. */
export interface BodyPlan {
  /** Leading bytes that are already downloaded. */
  readonly skipBytes: number;
  /** Bytes of the whole artifact, if announced. */
  readonly totalBytes: number | undefined;
  /** Whether the end of the body can be distinguished from a broken connection. */
  readonly hasEnd: boolean;
  readonly encoding: string | undefined;
  /** Whether the content type is HTML. */
  readonly isPage: boolean;
}

/**
 * The HTTP server errors that may mean a refused range: some hosts and gateways answer every range request with one.
 */
const POSSIBLE_REFUSALS: ReadonlySet<number> = new Set([500, 501, 502]);
const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308]);

/** Parses a length in a header. Undefined for a missing or malformed length. */
function lengthOf(text: string | null | undefined): number | undefined {
  return text !== null && text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

function lengthError(asked: BodyRequest, totalBytes: number | undefined): FleetError | undefined {
  const { maxBytes, offsetBytes } = asked;
  if (totalBytes !== undefined && totalBytes > maxBytes) {
    const problem = `the server announces ${totalBytes} bytes, the limit is ${maxBytes}`;
    return fetchError(asked, "E_FETCH_TOO_LARGE", problem, "policy");
  }
  if (totalBytes !== undefined && totalBytes < offsetBytes) {
    const problem = `the server has ${totalBytes} bytes, but ${offsetBytes} are already downloaded`;
    return fetchError(asked, "E_FETCH_RANGE", problem, "environment");
  }
  return undefined;
}

function parseContentRange(headers: Headers): { readonly from?: number; readonly totalBytes?: number | undefined } {
  const range = /^bytes (\d{1,15})-\d{1,15}\/(\d{1,15}|\*)$/.exec(headers.get("content-range") ?? "");
  return range === null ? {} : { from: Number(range[1]), totalBytes: lengthOf(range[2]) };
}

/**
 * Checks the response to a request for one byte range of the artifact. Server errors and login pages are retried,
 * because giving up on the range means downloading the whole artifact.
 */
function planSlice(state: Transfer, { status, headers }: Response): BodyPlan {
  if (status === 206 && parseContentRange(headers).from === state.offsetBytes) {
    return { skipBytes: 0, totalBytes: state.source.maxBytes, hasEnd: true, encoding: undefined, isPage: false };
  }
  if (status === 200 && isPage(headers)) throw pageError(state);
  if (isTransientStatus(status)) throw statusError(state, status, headers);
  throw fetchError(state, "E_FETCH_RANGE", `the server does not serve ranges (status ${status})`, "environment");
}

/**
 * Checks a response's status and headers before its body is read.
 *
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_RANGE` when the server refuses the range or has fewer bytes than we do
 */
export function planBody(asked: BodyRequest, status: number, headers: Headers): BodyPlan {
  if (REDIRECTS.has(status)) {
    throw fetchError(asked, "E_FETCH_REDIRECT", `the server redirects (status ${status})`, "policy");
  }
  const part = status === 206 && asked.isRange ? parseContentRange(headers) : undefined;
  if (asked.isRange && status !== 200 && part?.from !== asked.offsetBytes && !isTransientStatus(status)) {
    const problem = `the server cannot resume at byte ${asked.offsetBytes} (status ${status})`;
    throw fetchError(asked, "E_FETCH_RANGE", problem, "environment");
  }
  if (status !== 200 && part === undefined) throw statusError(asked, status, headers);
  const length = lengthOf(headers.get("content-length"));
  const totalBytes = part === undefined ? length : part.totalBytes;
  const page = part === undefined && isPage(headers);
  const encoding = encodingOf(headers);
  const error = lengthError(asked, totalBytes);
  if (error !== undefined && page) throw pageError(asked);
  if (error !== undefined) throw encoding === undefined ? error : encodingError(asked, encoding);
  return {
    skipBytes: part === undefined ? asked.offsetBytes : 0,
    totalBytes,
    hasEnd: length !== undefined || headers.has("transfer-encoding"),
    encoding,
    isPage: page,
  };
}
