import { assertEquals } from "@std/assert";
import { BusTransport } from "./transport.ts";

/** What the transport passes on after its greeting, if the socket delivers these pieces. */
async function received(pieces: readonly string[]): Promise<string[]> {
  const waiting = pieces.map((piece) => new TextEncoder().encode(piece));
  const read = (buffer: Uint8Array) => {
    const piece = waiting.shift();
    if (piece === undefined) return Promise.resolve(null);
    if (piece.length > buffer.length) waiting.unshift(piece.subarray(buffer.length));
    buffer.set(piece.subarray(0, buffer.length));
    return Promise.resolve(Math.min(piece.length, buffer.length));
  };
  const conn = { read, write: (bytes: Uint8Array) => Promise.resolve(bytes.length), close() {} };
  const transport = new BusTransport({ conn, greeting: new Uint8Array(), encrypted: false, inClear: false });
  const chunks = await Array.fromAsync(transport);
  return chunks.slice(1).map((chunk) => new TextDecoder().decode(chunk));
}

Deno.test("a control line that a read has split is passed on whole, and complete messages do not wait", async () => {
  assertEquals(await received(["PING\r\nMSG a", " 1 2\r\nhi\r\n"]), ["PING\r\n", "MSG a 1 2\r\nhi\r\n"]);
});

Deno.test("bytes without a line feed are passed on at once, with those that were waiting", async () => {
  assertEquals(await received(["MSG a 1 6\r\nab", "cd", "ef\r\n"]), ["MSG a 1 6\r\n", "abcd", "ef\r\n"]);
});

Deno.test("no byte is lost or repeated while the read buffer grows", async () => {
  const lengths = [1, 2_046, 2_047, 2_048, 5_000, 3, 65_535, 65_536, 200_000, 7];
  const text = lengths.map((length, index) => `${String(index).repeat(length)}\n`).join("");
  assertEquals((await received([text])).join(""), text);
});
