import { assertEquals, assertRejects } from "@std/assert";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { readToEnd } from "../../byte_io.ts";
import { openWebSocket } from "./websocket.ts";

const URL_OF_SERVER = new URL("wss://nats.test/path");

function accepting(request: string): string {
  const key = /^Sec-WebSocket-Key: (\S+)/m.exec(request)?.[1];
  const accept = createHash("sha1").update(`${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`).digest("base64");
  return `HTTP/1.1 101 Switching Protocols\r\nsec-websocket-accept: ${accept}\r\n\r\n`;
}

/** Answers the request one byte at a time, and keeps what is sent after it. */
function peer(answer: (request: string) => string) {
  const sent: Uint8Array[] = [];
  let bytes: Iterator<number> | undefined;
  return {
    sent,
    async write(chunk: Uint8Array) {
      if (bytes === undefined) bytes = Buffer.from(answer(Buffer.from(chunk).toString()), "latin1").values();
      else sent.push(chunk);
      return chunk.length;
    },
    async read(buffer: Uint8Array) {
      const { done, value } = bytes?.next() ?? { done: true };
      if (done) return null;
      buffer[0] = value;
      return 1;
    },
    close() {},
  };
}

async function received(frames: string) {
  const conn = peer((request) => accepting(request) + frames);
  const bytes = await readToEnd(await openWebSocket(conn, URL_OF_SERVER), 100);
  return { text: Buffer.from(bytes ?? []).toString(), sent: conn.sent };
}

Deno.test("a WebSocket joins fragments of any length, answers a ping between them, and ends at a close frame", async () => {
  const frames = [
    "\x02\x01a",
    "\x89\x01!",
    "\x00\x00",
    "\x00\x7e\0\x01b",
    "\x80\x7f\0\0\0\0\0\0\0\x01c",
    "\x88\0",
    "\x82\x01d",
  ];
  const { sent, text } = await received(frames.join(""));
  assertEquals(text, "abc");
  const pongs = sent.map((
    [opcode, length, mask = 0, , , , byte = 0],
  ) => [opcode, length, String.fromCharCode(byte ^ mask)]);
  assertEquals(pongs, [[0x8a, 0x81, "!"]]);
});

Deno.test("a WebSocket refuses a compressed, masked, unknown or oversized control frame", async () => {
  for (const frame of ["\xc2\x01a", "\x82\x81abcde", "\x83\0", "\x89\x7e\xff\xff"]) {
    await assertRejects(() => received(frame), Error, "invalid WebSocket frame");
  }
});

Deno.test("the upgrade says why an answer is not that of a WebSocket server", async () => {
  const answers = {
    "HTTP 404": "HTTP/1.1 404 Not Found\r\n\r\n",
    "wrong Sec-WebSocket-Accept": accepting("another request"),
    "not HTTP": "INFO {}\r\n",
    "closed without an answer": "HTTP/1.1 101",
    "over 32768 bytes": "HTTP/1.1 101 ".padEnd(40_000),
  };
  for (const [problem, answer] of Object.entries(answers)) {
    await assertRejects(() => openWebSocket(peer(() => answer), URL_OF_SERVER), Error, problem);
  }
});
