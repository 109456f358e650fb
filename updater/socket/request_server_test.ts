import { assertEquals, assertLessOrEqual } from "@std/assert";
import { SOCKET_MESSAGE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { systemClock } from "../../lib/deadline.ts";
import { readRequest } from "./request_server.ts";

/** A client that sends its request in small pieces, and counts the memory that it is given to write into. */
class DrippingClient {
  readonly buffers = new Set<ArrayBufferLike>();
  #leftBytes: number;

  constructor(sizeBytes: number, readonly pieceBytes: number) {
    this.#leftBytes = sizeBytes;
  }

  read(buffer: Uint8Array): Promise<number | null> {
    this.buffers.add(buffer.buffer);
    if (this.#leftBytes === 0) return Promise.resolve(null);
    const count = Math.min(this.#leftBytes, this.pieceBytes, buffer.byteLength);
    buffer.fill(0x20, 0, count);
    this.#leftBytes -= count;
    return Promise.resolve(count);
  }

  get memoryBytes(): number {
    return [...this.buffers].reduce((sum, { byteLength }) => sum + byteLength, 0);
  }
}

async function read(sizeBytes: number, pieceBytes: number): Promise<[string, number, number]> {
  const client = new DrippingClient(sizeBytes, pieceBytes);
  const outcome = await readRequest(client, {
    timeoutMs: 600_000,
    maxBytes: SOCKET_MESSAGE_MAX_BYTES,
    clock: systemClock,
    signal: new AbortController().signal,
  });
  return [outcome.kind, outcome.kind === "request" ? outcome.bytes.byteLength : 0, client.memoryBytes];
}

Deno.test("readRequest() reads up to its limit in proportional memory, however slowly data arrives", async () => {
  for (const sizeBytes of [0, SOCKET_MESSAGE_MAX_BYTES - 1, SOCKET_MESSAGE_MAX_BYTES]) {
    const [kind, length, memoryBytes] = await read(sizeBytes, 7);
    assertEquals([kind, length], ["request", sizeBytes]);
    assertLessOrEqual(memoryBytes, 4 * SOCKET_MESSAGE_MAX_BYTES);
  }
  const [kind, , memoryBytes] = await read(2 * SOCKET_MESSAGE_MAX_BYTES, 7);
  assertEquals(kind, "too-large");
  assertLessOrEqual(memoryBytes, 4 * SOCKET_MESSAGE_MAX_BYTES);
});
