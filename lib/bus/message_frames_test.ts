import { assertEquals, assertThrows } from "@std/assert";
import { messageAt } from "./message_frames.ts";
import { WholeMessageParser } from "./nats_core.ts";

const bytesOf = (text: string) => new TextEncoder().encode(text);
const textOf = (bytes?: Uint8Array) => bytes && new TextDecoder().decode(bytes);
const PackageParser: typeof WholeMessageParser = Object.getPrototypeOf(WholeMessageParser);

const MESSAGES = [
  "MSG a.b 1 5\r\nhello\r\n",
  "MSG a.b 12  0\r\n\r\n",
  "MSG é.7 3 $JS.ACK.s.c.1 16\r\n\r\nMSG a 1 0\r\n\r\n\n\r\n",
  "MSG a 4 9 1\r\nx\r\n",
  "HMSG a 5 12 14\r\nNATS/1.0\r\n\r\nhi\r\n",
  "HMSG a 5  12 12\r\nNATS/1.0\r\n\r\n\r\n",
  "HMSG a 6 reply 12 13\r\nNATS/1.0\r\n\r\n!\r\n",
];
const OTHERS = [
  "PING\r\n",
  "+OK\r\n",
  'INFO {"a":1}\r\n',
  "-ERR 'no'\r\n",
  "msg a 1 1\r\nx\r\n",
  "MSG a\t1 1\r\nx\r\n",
];

function parse(Parser: typeof WholeMessageParser, ...reads: Uint8Array[]): unknown[] {
  const events: unknown[] = [];
  const parser = new Parser({
    push(event) {
      if (typeof event === "function") return;
      const { kind, msg, data } = event;
      events.push([kind, textOf(msg?.subject), textOf(msg?.reply), msg?.sid, msg?.hdr, msg?.size, textOf(data)]);
    },
  });
  for (const bytes of reads) parser.parse(bytes);
  return events;
}

Deno.test("messageAt() takes every form of message that a server sends, and no part of one", () => {
  for (const bytes of MESSAGES.map(bytesOf)) {
    assertEquals(messageAt(bytes, 0)?.end, bytes.length);
    for (let length = 0; length < bytes.length; length++) assertEquals(messageAt(bytes.subarray(0, length), 0), null);
  }
});

Deno.test("WholeMessageParser gives the package's result wherever a read ends", () => {
  const bytes = bytesOf([...MESSAGES, ...OTHERS, ...MESSAGES].join(""));
  const expected = parse(PackageParser, bytes);
  assertEquals(expected.length, 2 * MESSAGES.length + OTHERS.length);
  for (let cut = 0; cut < bytes.length; cut++) {
    assertEquals(parse(WholeMessageParser, bytes.slice(0, cut), bytes.slice(cut)), expected, `cut at ${cut}`);
  }
});

Deno.test("WholeMessageParser refuses a malformed message", () => {
  for (const line of ["MSG a 1", "MSG a x 1", "MSG a 1 -1", "MSG a 1 b c 1", "HMSG a 1 1", "HMSG a 1 2 1"]) {
    assertThrows(() => parse(WholeMessageParser, bytesOf(`${line}\r\nx\r\n`)), Error, "", line);
  }
});
