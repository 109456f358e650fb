/**
 * Reads one request from a connection: everything until the client shuts down its sending side.
 *
 * @module
 */
import { isFleetError } from "../../contracts/errors.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import { type ByteReader, readToEnd } from "../../lib/byte_io.ts";

/** How reading ended. */
export type ReadOutcome =
  | { readonly kind: "request"; readonly bytes: Uint8Array }
  | { readonly kind: "too-large" }
  | { readonly kind: "late" }
  /** The connection broke: nobody is there to be answered. */
  | { readonly kind: "gone" }
  /** The server is stopping. */
  | { readonly kind: "stopping" };

/** Bounds of one request. */
export interface ReadBounds {
  /** From the beginning of the connection to its half-close. */
  readonly timeoutMs: number;
  readonly maxBytes: number;
  readonly clock: Clock;
  /** Ends the reading. */
  readonly signal: AbortSignal;
}

const LATE = "E_REQUEST_TIMEOUT";

async function collect(conn: ByteReader, maxBytes: number): Promise<ReadOutcome> {
  try {
    const bytes = await readToEnd(conn, maxBytes);
    return bytes === null ? { kind: "too-large" } : { kind: "request", bytes };
  } catch {
    return { kind: "gone" };
  }
}

/**
 * Reads one request.
 *
 * @param conn The connection; a read of it may still be under way when the outcome is `late` or `stopping`, and ends
 * with the connection
 * @param bounds Time and size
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
