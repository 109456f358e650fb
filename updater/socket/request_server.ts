/**
 * A Unix socket server with one request per connection: the client half-closes, the server answers and closes. Both the
 * updater's socket and the repair socket use it.
 *
 * Every connection is bounded in time. At most {@link SOCKET_HANDLERS_MAX} are handled at once, and further ones are
 * refused unread. Nothing that a client does can stop the server.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { SOCKET_HANDLERS_MAX, SOCKET_MESSAGE_MAX_BYTES, SOCKET_READ_TIMEOUT_MS } from "../../contracts/core/limits.ts";
import type { UpdaterErrorCode } from "../../contracts/updater/updater_protocol.ts";
import { onAbort, pause } from "../../lib/async.ts";
import { type ByteReader, readToEnd, writeAll } from "../../lib/byte_io.ts";
import { loweredBound } from "../../lib/config/bounds.ts";
import { type Clock, systemClock, withDeadline } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";

/** Time a client has to read its response, in ms. */
export const SOCKET_WRITE_TIMEOUT_MS = 10_000;
/** How long to discard a client's remaining input after responding, so that it receives the response, in ms. */
export const SOCKET_LINGER_MS = 1_000;
/** Maximum number of refusals sent concurrently; further connections are simply closed. */
export const SOCKET_REFUSALS_MAX = 32;
/** Delay after a failed accept, in ms, so that a resource such as file descriptors can free up. */
const SOCKET_ACCEPT_PAUSE_MS = 100;
/** Maximum length of a Unix socket path, in bytes: the kernel's 108 minus the terminating NUL. */
export const UNIX_SOCKET_PATH_MAX_BYTES = 107;

export type ResponseDocument = Readonly<Record<string, unknown>>;

interface RequestServerOptions extends UnixSocketPlace {
  /**
   * Handles one request, and must enforce its own timeout. The signal aborts when the server stops, but an answer that
   * follows promptly is still sent.
   */
  readonly answer: (bytes: Uint8Array, signal: AbortSignal) => Promise<ResponseDocument>;
  readonly refuse: (code: UpdaterErrorCode, message: string) => ResponseDocument;
  readonly log: Logger;
  /** Stops the server. Connected clients still get an answer. */
  readonly signal: AbortSignal;
  /** A shorter timeout for reading a request than the default, {@link SOCKET_READ_TIMEOUT_MS}. */
  readonly readTimeoutMs?: number | undefined;
  readonly clock?: Clock;
}

export interface RequestServer {
  /** Resolves when the server has stopped and its last client is gone. Never rejects. */
  readonly finished: Promise<void>;
}

class Server {
  readonly #options: RequestServerOptions;
  readonly #clock: Clock;
  readonly #handled = new Set<Promise<void>>();
  readonly #refused = new Set<Promise<void>>();

  constructor(options: RequestServerOptions) {
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
  }

  async run(listener: Deno.UnixListener): Promise<void> {
    const { signal, log, path } = this.#options;
    while (!signal.aborted) {
      let conn: Deno.UnixConn;
      try {
        conn = await listener.accept();
      } catch (error) {
        if (signal.aborted) break;
        log.state("socket accept", "connections cannot be accepted", { path, error: errorText(error) }, "error");
        await pause(this.#clock, SOCKET_ACCEPT_PAUSE_MS, signal);
        continue;
      }
      this.#admit(conn);
    }
    await Promise.all([...this.#handled, ...this.#refused]);
  }

  #admit(conn: Deno.UnixConn): void {
    const { log, path } = this.#options;
    if (this.#handled.size < SOCKET_HANDLERS_MAX) {
      log.state("socket", "accepting clients", { path }, "debug");
      return this.#track(this.#handled, conn, this.#handle(conn));
    }
    log.state("socket", "refusing clients", { path, handlers: SOCKET_HANDLERS_MAX }, "warn");
    if (this.#refused.size >= SOCKET_REFUSALS_MAX) return closeQuietly(conn);
    const message = `${SOCKET_HANDLERS_MAX} clients are being served, try again`;
    const refusal = this.#options.refuse("E_TOO_MANY_CLIENTS", message);
    this.#track(this.#refused, conn, this.#send(conn, refusal));
  }

  #track(among: Set<Promise<void>>, conn: Deno.UnixConn, conversation: Promise<void>): void {
    const ended = conversation.catch((error) => {
      this.#options.log.error("connection failed", { error: errorText(error) });
    }).finally(() => {
      closeQuietly(conn);
      among.delete(ended);
    });
    among.add(ended);
  }

  async #handle(conn: Deno.UnixConn): Promise<void> {
    const { signal, readTimeoutMs } = this.#options;
    const timeoutMs = loweredBound(SOCKET_READ_TIMEOUT_MS, readTimeoutMs);
    const bounds = { timeoutMs, maxBytes: SOCKET_MESSAGE_MAX_BYTES, clock: this.#clock, signal };
    const read = await readRequest(conn, bounds);
    const response = read.kind === "request" ? await this.#answer(read.bytes) : this.#refusal(read, timeoutMs);
    if (response !== null) await this.#send(conn, response);
  }

  #refusal(read: Exclude<ReadOutcome, { kind: "request" }>, timeoutMs: number): ResponseDocument | null {
    const { refuse } = this.#options;
    switch (read.kind) {
      case "gone":
        return null;
      case "late":
        return refuse(
          "E_REQUEST_TIMEOUT",
          `the request did not end within ${timeoutMs} ms: shut down the sending side`,
        );
      case "too-large":
        return refuse("E_REQUEST_TOO_LARGE", `the request is larger than ${SOCKET_MESSAGE_MAX_BYTES} bytes`);
      case "stopping":
        return refuse("E_STOPPING", "the updater is stopping");
    }
  }

  async #answer(bytes: Uint8Array): Promise<ResponseDocument> {
    const { answer, refuse, log, signal } = this.#options;
    try {
      return await answer(bytes, signal);
    } catch (error) {
      log.error("request failed", { error: errorText(error) });
      return refuse("E_INTERNAL", "the updater failed to answer; see its log");
    }
  }

  async #send(conn: Deno.UnixConn, response: ResponseDocument): Promise<void> {
    const { refuse, log } = this.#options;
    let bytes = encode(response);
    if (bytes.byteLength > SOCKET_MESSAGE_MAX_BYTES) {
      log.error("response too large", { sizeBytes: bytes.byteLength, maxBytes: SOCKET_MESSAGE_MAX_BYTES });
      bytes = encode(refuse("E_INTERNAL", `the response is larger than ${SOCKET_MESSAGE_MAX_BYTES} bytes`));
    }
    if (!await sendResponse(conn, bytes, this.#clock)) log.debug("client went away before its response");
  }
}

/** Encodes a response as JSON. It ends with a newline, for people who use `socat`. */
function encode(response: ResponseDocument): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(response)}\n`);
}

function closeQuietly(conn: Deno.Conn): void {
  try {
    conn.close();
  } catch {
    // The runtime has already closed a connection that both sides shut down.
  }
}

/**
 * Creates the socket and serves it until the signal aborts, then removes it.
 *
 * @throws {FleetError} `E_SOCKET` if the path is taken, too long or not writable
 */
export function serveRequests(options: RequestServerOptions): RequestServer {
  const { signal, log, path } = options;
  signal.throwIfAborted();
  const listener = listenUnix(options);
  onAbort(signal, () => listener.close());
  log.debug("socket open", { path });
  return { finished: new Server(options).run(listener) };
}

/** Where a socket is, and who may connect to it. */
export interface UnixSocketPlace {
  readonly path: string;
  /** Permission bits of the socket file. A client needs write permission to connect. */
  readonly mode: number;
  /** The group that owns the socket file. Defaults to the group of this process. */
  readonly gid?: number | undefined;
}

function cannotListen(path: string, problem: string, cause?: unknown): FleetError {
  return new FleetError(`Cannot listen on ${path}: ${problem}`, { code: "E_SOCKET", cause });
}

/**
 * Deletes a leftover socket. It must be stale, because the caller holds the updater's lock. Throws if the path is any
 * other kind of file.
 */
function removeStaleSocket(path: string): void {
  let info: Deno.FileInfo;
  try {
    info = Deno.lstatSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return;
    throw error;
  }
  if (info.isSocket !== true) throw cannotListen(path, "the path exists and is not a socket");
  Deno.removeSync(path);
}

/**
 * Creates a Unix socket and listens on it. The mode is set through the umask, so that the socket's permissions are
 * never wider than intended.
 */
function listenUnix({ path, mode, gid }: UnixSocketPlace): Deno.UnixListener {
  const sizeBytes = new TextEncoder().encode(path).byteLength;
  if (sizeBytes > UNIX_SOCKET_PATH_MAX_BYTES) {
    throw cannotListen(path, `the path is ${sizeBytes} bytes long; the limit is ${UNIX_SOCKET_PATH_MAX_BYTES}`);
  }
  let listener: Deno.UnixListener | undefined;
  // The umask is process-wide: do not await until it is restored.
  const before = Deno.umask(0o777 & ~mode);
  try {
    removeStaleSocket(path);
    listener = Deno.listen({ transport: "unix", path });
    if (gid !== undefined) Deno.chownSync(path, null, gid);
    return listener;
  } catch (error) {
    listener?.close();
    throw error instanceof FleetError ? error : cannotListen(path, errorText(error), error);
  } finally {
    Deno.umask(before);
  }
}

type ReadOutcome =
  | { readonly kind: "request"; readonly bytes: Uint8Array }
  | { readonly kind: "too-large" }
  | { readonly kind: "late" }
  /** The connection broke, so there is no one to answer. */
  | { readonly kind: "gone" }
  /** The server is stopping. */
  | { readonly kind: "stopping" };

interface ReadBounds {
  /** How long the client has to send its whole request and half-close the connection, in ms. */
  readonly timeoutMs: number;
  readonly maxBytes: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const LATE = "E_REQUEST_TIMEOUT";

/**
 * Reads a request, which ends when the client half-closes. If the outcome is `late` or `stopping`, a read remains
 * pending until the connection closes.
 */
export async function readRequest(conn: ByteReader, bounds: ReadBounds): Promise<ReadOutcome> {
  const { timeoutMs, maxBytes, clock, signal } = bounds;
  try {
    return await withDeadline(timeoutMs, "read a request", () => collect(conn, maxBytes), {
      clock,
      signal,
      code: LATE,
    });
  } catch (error) {
    return { kind: isFleetError(error, LATE) ? "late" : "stopping" };
  }
}

async function collect(conn: ByteReader, maxBytes: number): Promise<ReadOutcome> {
  try {
    const bytes = await readToEnd(conn, maxBytes);
    return bytes === null ? { kind: "too-large" } : { kind: "request", bytes };
  } catch {
    return { kind: "gone" };
  }
}

/**
 * Writes the response, half-closes, and briefly discards further input: closing a Unix socket with unread data would
 * give the client an error instead of the end of the response. The caller closes the connection.
 *
 * @returns false if the client went away or did not read the response in time
 */
async function sendResponse(conn: Deno.UnixConn, bytes: Uint8Array, clock: Clock): Promise<boolean> {
  try {
    await withDeadline(SOCKET_WRITE_TIMEOUT_MS, "send a response", () => writeAll(conn, bytes), { clock });
    await conn.closeWrite();
  } catch {
    return false;
  }
  // The response is delivered, whether or not the client closes its side.
  await withDeadline(SOCKET_LINGER_MS, "drain the connection", () => drain(conn), { clock }).catch(() => {});
  return true;
}

async function drain(conn: Deno.Conn): Promise<void> {
  const dropped = new Uint8Array(16 * 1_024);
  while (await conn.read(dropped) !== null);
}
