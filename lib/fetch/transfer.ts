/**
 * The bytes of an artifact, over as many connections as it takes: request, rules, and the body counted and watched.
 *
 * @module
 */
import { type FleetError, isFleetError } from "../../contracts/errors.ts";
import { DIGEST_CHUNK_BYTES, FETCH_PROGRESS_MIN_BYTES, FETCH_READ_BYTES } from "../../contracts/limits.ts";
import type { Clock } from "../deadline.ts";
import { bodyError, encodingError, fetchError, type FetchPlace, pageError, statusError } from "../http/fetch_error.ts";
import { type FetchRun, pauseBeforeRepeat } from "../http/fetch_run.ts";
import { encodingOf, isPage } from "../http/request.ts";

/** What is transferred. */
export interface TransferSource {
  readonly run: FetchRun;
  /** Most bytes of the whole artifact. */
  readonly maxBytes: number;
  /** Bytes from its start that are there already. */
  readonly offsetBytes: number;
  /** Sends the request for the bytes with these headers; whoever aborts the connection ends it. */
  send(headers: Readonly<Record<string, string>>, connection: AbortController): Promise<Response>;
  /** Whether what is there is the artifact; without it every answer that ends is taken for it. */
  readonly isWhole: (() => boolean) | undefined;
}

/** The progress of a transfer, which tells the next connection where to take up. */
interface Transfer extends FetchPlace {
  readonly source: TransferSource;
  /** Bytes from the artifact's start that have been yielded or were there before. */
  offsetBytes: number;
  /** Whether more than one answer, or an earlier fetch, has a part in them. */
  isPieced: boolean;
}

/**
 * Yields the bytes of an artifact, one connection after the other, each taking up where the last one broke. It ends as soon
 * as the artifact is there, however the last connection ended.
 *
 * @param source What is transferred
 * @throws {FleetError} `E_FETCH_*`; `E_FETCH_RANGE` when the parts are not of one artifact, which then must be begun anew
 */
export async function* transfer(source: TransferSource): AsyncGenerator<Uint8Array, void, void> {
  const { run, offsetBytes, isWhole } = source;
  const state: Transfer = { source, shownUrl: run.shownUrl, offsetBytes, isPieced: offsetBytes > 0 };
  for (let fruitless = 0;;) {
    const before = state.offsetBytes;
    let encoding: string | undefined;
    try {
      encoding = yield* transferOnce(state);
    } catch (error) {
      if (state.offsetBytes > before && isWhole?.() === true) return;
      fruitless = state.offsetBytes - before >= FETCH_PROGRESS_MIN_BYTES ? 0 : fruitless + 1;
      await pauseBeforeRepeat(run, error, fruitless);
      continue;
    }
    if (isWhole === undefined || isWhole()) return;
    if (state.isPieced) throw misfit(state);
    if (encoding === undefined) return;
    throw encodingError(state, encoding);
  }
}

function misfit(place: FetchPlace): FleetError {
  const problem = "what came over several connections is not one artifact";
  return fetchError(place, "E_FETCH_RANGE", problem, "environment");
}

/** Reads a body; silence breaks the connection. */
class WatchedBody {
  readonly #reader: ReadableStreamBYOBReader;
  // Reading into a buffer of ours costs half of what the runtime's own one per piece does.
  #buffer = new ArrayBuffer(FETCH_READ_BYTES);
  #waitingSinceMs: number | null = null;

  constructor(body: ReadableStream<Uint8Array>, readonly clock: Clock) {
    this.#reader = body.getReader({ mode: "byob" });
  }

  /** The next bytes, at most `maxBytes`, valid until the next call; undefined at the end. */
  async read(maxBytes: number): Promise<Uint8Array | undefined> {
    const view = new Uint8Array(this.#buffer, 0, Math.min(maxBytes, this.#buffer.byteLength));
    this.#waitingSinceMs = this.clock.monotonicMs();
    try {
      const { value, done } = await this.#reader.read(view);
      if (done) return undefined;
      this.#buffer = value.buffer;
      return value;
    } finally {
      // The reader's own pauses, such as a slow disk, are no silence of the server.
      this.#waitingSinceMs = null;
    }
  }

  /** Aborts the connection once a read has waited for too long; ends with `signal`. */
  async watch(timeoutMs: number, signal: AbortSignal, onStall: () => void): Promise<void> {
    try {
      for (;;) {
        const waitedMs = this.#waitingSinceMs === null ? 0 : this.clock.monotonicMs() - this.#waitingSinceMs;
        if (waitedMs >= timeoutMs) return onStall();
        await this.clock.sleep(timeoutMs - waitedMs, signal);
      }
    } catch {
      // The body has ended.
    }
  }
}

/** Asks for the rest of the artifact, and for the whole of a server that does not give a part. */
async function openBody(state: Transfer, connection: AbortController): Promise<[Response, BodyPlan]> {
  const { source: { maxBytes, send }, offsetBytes, shownUrl } = state;
  for (let isRange = offsetBytes > 0;; isRange = false) {
    const response = await send(isRange ? { range: `bytes=${offsetBytes}-` } : {}, connection);
    try {
      return [response, planBody({ shownUrl, maxBytes, offsetBytes, isRange }, response.status, response.headers)];
    } catch (error) {
      if (!isRange || !isFleetError(error, "E_FETCH_RANGE")) throw error;
      await response.body?.cancel();
    }
  }
}

/**
 * Yields the rest of the artifact over one connection. `offsetBytes` of the transfer follows what has been yielded, also
 * when it throws.
 *
 * @returns the coding that the server names, if it is one
 */
async function* transferOnce(state: Transfer): AsyncGenerator<Uint8Array, string | undefined, void> {
  const { run: { signal, clock, stallTimeoutMs }, isWhole } = state.source;
  const before = state.offsetBytes;
  signal.throwIfAborted();
  const connection = new AbortController();
  const onAbort = () => connection.abort(signal.reason);
  signal.addEventListener("abort", onAbort, { once: true });
  const reading = new AbortController();
  try {
    const [response, plan] = await openBody(state, connection);
    let endBytes = 0;
    if (response.body !== null) {
      const body = new WatchedBody(response.body, clock);
      const stalled = fetchError(state, "E_FETCH_TIMEOUT", `no byte within ${stallTimeoutMs} ms`, "environment");
      void body.watch(stallTimeoutMs, reading.signal, () => connection.abort(stalled));
      endBytes = yield* counted(state, plan, body);
    }
    // Without a length a cut looks like the end, unless another answer has ended at the same place.
    const isEnd = plan.hasEnd || (before > 0 && endBytes === before);
    if (!isEnd && isWhole?.() !== true) throw bodyError(state, state.offsetBytes, undefined, undefined);
    return plan.encoding;
  } finally {
    reading.abort();
    signal.removeEventListener("abort", onAbort);
    // Closes the connection, so that nothing more is sent than what the sockets hold already.
    connection.abort(fetchError(state, "E_FETCH_CANCELED", "the fetch has ended", "environment"));
  }
}

/** Whether an agent may begin so: a program or a script. */
function beginsAsAgent([first]: Uint8Array): boolean {
  return first === 0x7f || first === 0x23;
}

/**
 * Gathers pieces of a few KiB, as they come, into chunks that are worth a system call.
 *
 * @returns where in the artifact the body has ended
 */
async function* counted(
  transfer: Transfer,
  plan: BodyPlan,
  body: WatchedBody,
): AsyncGenerator<Uint8Array, number, void> {
  const { source: { maxBytes } } = transfer;
  const chunk = new Uint8Array(DIGEST_CHUNK_BYTES);
  let filledBytes = 0;
  let skipBytes = plan.skipBytes;
  let positionBytes = transfer.offsetBytes - skipBytes;
  let broken: { readonly error: unknown } | undefined;
  const isContinued = transfer.offsetBytes > 0;
  for (;;) {
    let piece: Uint8Array | undefined;
    try {
      piece = await body.read(chunk.byteLength - filledBytes);
    } catch (error) {
      broken = { error };
    }
    if (piece === undefined) break;
    // A host may call everything a page; what begins as no agent does is one.
    if (plan.isPage && positionBytes === 0 && !beginsAsAgent(piece)) throw pageError(transfer);
    positionBytes += piece.byteLength;
    if (positionBytes > maxBytes) {
      if (isContinued) throw misfit(transfer);
      if (plan.encoding !== undefined) throw encodingError(transfer, plan.encoding);
      throw fetchError(transfer, "E_FETCH_TOO_LARGE", `the body has more than ${maxBytes} bytes`, "policy");
    }
    const fresh = piece.subarray(skipBytes);
    transfer.isPieced ||= isContinued && fresh.byteLength > 0;
    skipBytes -= Math.min(skipBytes, piece.byteLength);
    chunk.set(fresh, filledBytes);
    filledBytes += fresh.byteLength;
    if (filledBytes < chunk.byteLength) continue;
    transfer.offsetBytes += filledBytes;
    yield chunk;
    filledBytes = 0;
  }
  // Also what came before a break: the next connection takes up after it.
  if (filledBytes > 0) {
    transfer.offsetBytes += filledBytes;
    yield chunk.subarray(0, filledBytes);
  }
  // A body without a length ends with its connection, politely or not; our own reason to end it is another matter.
  const isCut = broken !== undefined && (plan.hasEnd || isFleetError(broken.error));
  if (isCut || (plan.totalBytes !== undefined && positionBytes < plan.totalBytes)) {
    throw bodyError(transfer, positionBytes, plan.totalBytes, broken?.error);
  }
  return positionBytes;
}

/** What was asked for. */
export interface AskedFor extends FetchPlace {
  /** Most bytes of the whole artifact. */
  readonly maxBytes: number;
  /** Bytes from its start that are there already. */
  readonly offsetBytes: number;
  /** Whether only the rest after them was asked for. */
  readonly isRange: boolean;
}

/** What a response's body is. */
export interface BodyPlan {
  /** Bytes at its start that are there already. */
  readonly skipBytes: number;
  /** Bytes of the whole artifact, if announced. */
  readonly totalBytes: number | undefined;
  /** Whether the end of the body can be told from a connection that breaks. */
  readonly hasEnd: boolean;
  /** The coding that the server names, if it is one. */
  readonly encoding: string | undefined;
  /** Whether the server says that it is a web page. */
  readonly isPage: boolean;
}

const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308]);
/** Answers to the request for a part that are none to it: the same request for the whole gets them as well. */
const UNRELATED_STATUSES: ReadonlySet<number> = new Set([407, 408, 425, 429, 503, 504]);

/** A length as a header gives it; undefined for what is none, which leaves the counting to the reader. */
function lengthOf(text: string | null | undefined): number | undefined {
  return text !== null && text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/** What is wrong with a length, if anything is. */
function lengthError(asked: AskedFor, totalBytes: number | undefined): FleetError | undefined {
  const { maxBytes, offsetBytes } = asked;
  if (totalBytes !== undefined && totalBytes > maxBytes) {
    const problem = `the server announces ${totalBytes} bytes, the limit is ${maxBytes}`;
    return fetchError(asked, "E_FETCH_TOO_LARGE", problem, "policy");
  }
  if (totalBytes !== undefined && totalBytes < offsetBytes) {
    const problem = `the server has ${totalBytes} bytes, ${offsetBytes} are there`;
    return fetchError(asked, "E_FETCH_RANGE", problem, "environment");
  }
  return undefined;
}

/** The bytes that a part begins at, and those of the whole. */
function partOf(headers: Headers): { readonly from?: number; readonly totalBytes?: number | undefined } {
  const range = /^bytes (\d{1,15})-\d{1,15}\/(\d{1,15}|\*)$/.exec(headers.get("content-range") ?? "");
  return range === null ? {} : { from: Number(range[1]), totalBytes: lengthOf(range[2]) };
}

/**
 * Checks a response before its body is read.
 *
 * @param asked What was asked for
 * @param status Its status
 * @param headers Its headers
 * @throws {FleetError} `E_FETCH_*`; the body must then not be read. `E_FETCH_RANGE` says that the server does not give a
 * part, or has less than what is there
 */
export function planBody(asked: AskedFor, status: number, headers: Headers): BodyPlan {
  if (REDIRECTS.has(status)) {
    throw fetchError(asked, "E_FETCH_REDIRECT", `the server redirects (status ${status})`, "policy");
  }
  const part = status === 206 && asked.isRange ? partOf(headers) : undefined;
  if (asked.isRange && status !== 200 && part?.from !== asked.offsetBytes && !UNRELATED_STATUSES.has(status)) {
    const problem = `the server does not send the part from byte ${asked.offsetBytes} on (status ${status})`;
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
