/**
 * Reads the one request of a connection and writes its one response, each within limits.
 *
 * @module
 */
import { isFleetError } from "../../contracts/errors.ts";
import { type ByteReader, readToEnd, writeAll } from "../../lib/byte_io.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";

/** Time a client has to read its response, in ms. */
export const SOCKET_WRITE_TIMEOUT_MS = 10_000;
/** How long to discard a client's remaining input after responding, so that it receives the response, in ms. */
export const SOCKET_LINGER_MS = 1_000;

export type ReadOutcome =
  | { readonly kind: "request"; readonly bytes: Uint8Array }
  | { readonly kind: "too-large" }
  | { readonly kind: "late" }
  /** The connection broke, so there is no one to answer. */
  | { readonly kind: "gone" }
  /** The server is stopping. */
  | { readonly kind: "stopping" };

export interface ReadBounds {
  /** From connect to half-close. */
  readonly timeoutMs: number;
  readonly maxBytes: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const LATE = "E_REQUEST_TIMEOUT";

/** Reads until the client half-closes. After `late` or `stopping`, a read is pending until the connection closes. */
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
export async function sendResponse(conn: Deno.UnixConn, bytes: Uint8Array, clock: Clock): Promise<boolean> {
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
