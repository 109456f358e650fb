/**
 * One request and one response over a Unix socket: the client sends a JSON document and half-closes, then the server
 * replies with one and closes.
 *
 * @module
 */
import { createConnection } from "node:net";
import { parseJson } from "../contracts/core/codec.ts";
import { defined } from "../contracts/core/defined.ts";
import { errorText, FleetError, type RetryClass } from "../contracts/core/errors.ts";
import { onAbort } from "./async.ts";
import { type ByteReader, readToEnd, writeAll } from "./byte_io.ts";
import { type Clock, withDeadline } from "./deadline.ts";
import { errnoOf, IS_DENO } from "./runtime.ts";

/** Bounds of an {@link exchange}. */
export interface ExchangeOptions {
  /** Time limit of the whole exchange, in ms. */
  readonly timeoutMs: number;
  /** Maximum size of the request, and of the response. */
  readonly maxBytes: number;
  /** Abandons the exchange; the call then rejects with its reason. */
  readonly signal?: AbortSignal;
  /** Default the system clock. */
  readonly clock?: Clock;
}

type Connection = Pick<Deno.UnixConn, "read" | "write" | "closeWrite"> & Disposable;

function socketError(code: string, message: string, retry: RetryClass, cause?: unknown): FleetError {
  return new FleetError(message, { code, retry, failureClass: "environment", cause });
}

async function connect(path: string): Promise<Connection> {
  try {
    return await (IS_DENO ? Deno.connect({ transport: "unix", path }) : connectOnNode(path));
  } catch (error) {
    throw socketError("E_SOCKET_UNREACHABLE", `Cannot reach ${path}: ${errorText(error)}`, "transient", error);
  }
}

async function connectOnNode(path: string): Promise<Connection> {
  const socket = createConnection(path);
  await new Promise((resolve, reject) => socket.once("connect", resolve).on("error", reject));
  const chunks: AsyncIterator<Uint8Array, undefined> = socket[Symbol.asyncIterator]();
  let unread: Uint8Array | undefined;
  return {
    async read(buffer) {
      if (!unread?.length) unread = (await chunks.next()).value;
      if (unread === undefined) return null;
      const part = unread.subarray(0, buffer.length);
      buffer.set(part);
      unread = unread.subarray(part.length);
      return part.length;
    },
    // `write` and `closeWrite` only queue their work; the next read reports a failure.
    async write(bytes) {
      socket.write(bytes);
      return bytes.length;
    },
    closeWrite: async () => void socket.end(),
    [Symbol.dispose]: () => socket.destroy(),
  };
}

/**
 * Treats a connection reset as the end of the stream. A reset follows the response if the server closed the socket
 * without reading the whole request.
 */
function treatResetAsEnd(connection: Connection): ByteReader {
  return {
    async read(buffer) {
      try {
        return await connection.read(buffer);
      } catch (error) {
        if (IS_DENO ? error instanceof Deno.errors.ConnectionReset : errnoOf(error) === "ECONNRESET") return null;
        throw error;
      }
    },
  };
}

/**
 * Writes the request and reads the response. A server may reject a request before reading all of it, so a failed write
 * matters only if no response arrives.
 */
async function sendAndReceive(
  connection: Connection,
  path: string,
  request: Uint8Array,
  maxBytes: number,
): Promise<Uint8Array> {
  let failure: unknown;
  try {
    await writeAll(connection, request);
    await connection.closeWrite();
  } catch (error) {
    failure = error;
  }
  let response: Uint8Array | null;
  try {
    response = await readToEnd(treatResetAsEnd(connection), maxBytes);
  } catch (error) {
    throw socketError(
      "E_SOCKET_CLOSED",
      `Cannot read the response from ${path}: ${errorText(error)}`,
      "transient",
      error,
    );
  }
  if (response === null) {
    throw socketError("E_SOCKET_TOO_LARGE", `The response from ${path} has more than ${maxBytes} bytes`, "permanent");
  }
  if (response.byteLength === 0) {
    throw socketError("E_SOCKET_CLOSED", `${path} closed the connection without responding`, "transient", failure);
  }
  return response;
}

/**
 * Sends one document and returns the response, parsed but not decoded.
 *
 * @param path The socket
 * @param document A JSON value
 * @param options Time and size
 * @throws {FleetError} `E_SOCKET_UNREACHABLE` when nobody listens or access is refused; `E_SOCKET_TIMEOUT`;
 * `E_SOCKET_TOO_LARGE` for a request or response over the limit; `E_SOCKET_CLOSED` when the server ends without a whole
 * answer; all of class `environment`, and transient but for `E_SOCKET_TOO_LARGE`
 */
export async function exchange(path: string, document: unknown, options: ExchangeOptions): Promise<unknown> {
  const { timeoutMs, maxBytes, signal, clock } = options;
  const request = new TextEncoder().encode(JSON.stringify(document));
  if (request.byteLength > maxBytes) {
    const message = `The request to ${path} has ${request.byteLength} bytes, at most ${maxBytes}`;
    throw socketError("E_SOCKET_TOO_LARGE", message, "permanent");
  }
  const response = await withDeadline(timeoutMs, `get a response from ${path}`, async (ending) => {
    const connection = await connect(path);
    // Only closing interrupts a pending read or write.
    const listening = onAbort(ending, () => connection[Symbol.dispose]());
    try {
      ending.throwIfAborted();
      return await sendAndReceive(connection, path, request, maxBytes);
    } finally {
      listening[Symbol.dispose]();
      connection[Symbol.dispose]();
    }
  }, defined({ code: "E_SOCKET_TIMEOUT", signal, clock }));
  try {
    return parseJson(response, { maxBytes });
  } catch (error) {
    const message = `The response from ${path} is not a complete JSON document: ${errorText(error)}`;
    throw socketError("E_SOCKET_CLOSED", message, "transient", error);
  }
}
