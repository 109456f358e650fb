/**
 * Reads the body of a response so that an abort always interrupts it.
 *
 * The signal given to `fetch()` is not enough. Deno follows it only as long as the `Response` object lives, and code that
 * reads the body no longer needs that object. Once it is collected, an abort neither ends a read nor closes the connection.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { onAbort } from "../async.ts";

/**
 * Closes the reader's connection when the signal aborts. To the reader this can look like the end of the body, so check the
 * signal before accepting that end.
 */
export function cancelOnAbort(reader: Pick<ReadableStreamDefaultReader, "cancel">, signal: AbortSignal): Disposable {
  // Canceling fails only if the body has already failed, which the next read reports.
  return onAbort(signal, () => void reader.cancel().catch(() => {}));
}

/** Yields the body, and closes the connection if the caller stops early. @throws the signal's reason */
export async function* bodyChunks(
  { body }: Response,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array<ArrayBuffer>, undefined> {
  if (body === null) return;
  const reader = body.getReader();
  using _ = cancelOnAbort(reader, signal);
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
    signal.throwIfAborted();
  } finally {
    await reader.cancel().catch(() => {});
  }
}

/** The whole body as JSON, for a server that is trusted to keep it small. @throws the signal's reason */
export async function readJsonBody<T>(response: Response, signal: AbortSignal): Promise<T> {
  const chunks = await Array.fromAsync(bodyChunks(response, signal));
  return JSON.parse(new TextDecoder().decode(Buffer.concat(chunks)));
}
