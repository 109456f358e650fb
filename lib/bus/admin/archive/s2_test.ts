import { assertEquals, assertInstanceOf, assertThrows } from "@std/assert";
import { Buffer } from "node:buffer";
import { pure } from "../../../../testing/pure.ts";
import { seededRandom } from "../../../../testing/seeded_random.ts";
import { DamagedArchiveError, encodeVarint } from "./records.ts";
import { FIRST_FRAME, FRAME_DATA_MAX_BYTES, plainFrame, readFrame } from "./s2.ts";

/** Makes a compressed frame from a block's elements, with the size and checksum of the text that they stand for. */
function compressed(elements: number[], text: string, size = text.length): Buffer {
  const checksum = plainFrame(Buffer.from(text)).subarray(4, 8);
  const body = Buffer.from([...checksum, ...encodeVarint(BigInt(size)), ...elements]);
  const head = Buffer.alloc(4);
  head.writeUIntLE(body.length, 1, 3);
  return Buffer.concat([head, body]);
}

const codes = (text: string) => [...Buffer.from(text)];
const ABC = [2 << 2, ...codes("abc")];
const ABC_AND_COPY = [...ABC, 1, 3];
const repeated = (length: number) => "abc".repeat(length).slice(0, length);

const BLOCKS: Record<string, [number[], string]> = {
  "the longest short literal": [[59 << 2, ...codes(repeated(60))], repeated(60)],
  "a literal with one byte of length": [[60 << 2, 60, ...codes(repeated(61))], repeated(61)],
  "a literal with two bytes of length": [[61 << 2, 0, 1, ...codes(repeated(257))], repeated(257)],
  "a literal with four bytes of length": [[63 << 2, 2, 0, 0, 0, ...codes("abc")], "abc"],
  "a near copy that overlaps itself": [[...ABC, 7 << 2 | 1, 3], repeated(14)],
  "a near copy from over 255 bytes back": [
    [61 << 2, 0, 1, ...codes(repeated(257)), 1 << 5 | 1, 0],
    `${repeated(257)}bcab`,
  ],
  "a copy with two bytes of distance": [[...ABC, 63 << 2 | 2, 3, 0], repeated(67)],
  "a copy with four bytes of distance": [[...ABC, 3, 2, 0, 0, 0], "abcb"],
  "a short repeat": [[...ABC_AND_COPY, 4 << 2 | 1, 0], repeated(15)],
  "a repeat with one byte of length": [[...ABC_AND_COPY, 5 << 2 | 1, 0, 2], repeated(17)],
  "a repeat with two bytes of length": [[...ABC_AND_COPY, 6 << 2 | 1, 0, 2, 0], repeated(269)],
  "a repeat with three bytes of length": [[...ABC_AND_COPY, 7 << 2 | 1, 0, 2, 0, 0], repeated(65_549)],
};

for (const [name, [elements, text]] of Object.entries(BLOCKS)) {
  pure(`readFrame() decompresses ${name}`, () => {
    assertEquals(new TextDecoder().decode(readFrame(compressed(elements, text))?.data), text);
  });
}

pure("a frame's checksum is the masked CRC-32C of its data", () => {
  // The CRC-32C of these digits is 0xe3069283.
  assertEquals(plainFrame(Buffer.from("123456789")).toString("hex", 0, 8), "010d0000e5b08ac7");
});

pure("readFrame() waits for the whole frame, and takes no more than that", () => {
  const frame = plainFrame(Buffer.from("abc"));
  for (let length = 0; length < frame.length; length++) assertEquals(readFrame(frame.subarray(0, length)), undefined);
  assertEquals(readFrame(Buffer.concat([frame, frame]))?.bytes, frame);
  assertEquals(readFrame(Buffer.from(FIRST_FRAME))?.data.length, 0);
});

pure("readFrame() refuses a frame that breaks the format", () => {
  const frames = [
    compressed(ABC, "abd"),
    compressed(ABC, "abc", 2),
    compressed(ABC, "abc", 4),
    compressed(ABC, "abc", FRAME_DATA_MAX_BYTES + 1),
    compressed([...ABC, 1, 4], repeated(7)),
    compressed([...ABC, 1, 0], repeated(7)),
    compressed([...ABC, 1], repeated(7)),
    Buffer.from([2, 4, 0, 0, 0, 0, 0, 0]),
    Buffer.from([1, 3, 0, 0, 0, 0, 0]),
  ];
  for (const frame of frames) assertThrows(() => readFrame(frame), DamagedArchiveError);
});

pure("readFrame() reports any random block as damaged (seed 7)", () => {
  const random = seededRandom(7);
  for (let round = 0; round < 2_000; round++) {
    const elements = Array.from({ length: 12 }, () => Math.floor(random() * 256));
    assertInstanceOf(assertThrows(() => readFrame(compressed([...ABC, ...elements], "?", 40))), DamagedArchiveError);
  }
});
