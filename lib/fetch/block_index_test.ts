import { Buffer } from "node:buffer";
import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { DELTA_BLOCK_BYTES } from "../../contracts/core/limits.ts";
import { BLOCK_INDEX_MAX_BYTES, decodeBlockIndex, encodeBlockIndex, indexBlocks } from "./block_index.ts";

const sha256 = "ab".repeat(32);
const SAMPLE = await encodeBlockIndex([Buffer.from("123456789")], sha256);

Deno.test("a block index has the documented format", () => {
  assertEquals(Buffer.from(SAMPLE).toString("hex"), `7f424c4f434b5331${sha256}00000009cbf43926`);
  assertEquals([DELTA_BLOCK_BYTES, BLOCK_INDEX_MAX_BYTES], [32_768, 12_844]);
});

Deno.test("a block index does not depend on how the file is read", async () => {
  for (const size of [-1, 0, 1].map((extra) => 2 * DELTA_BLOCK_BYTES + extra)) {
    const bytes = Uint8Array.from({ length: size }, (_, at) => at % 251);
    const file = await encodeBlockIndex(
      [bytes.subarray(0, 7), bytes.subarray(7, 40_000), bytes.subarray(40_000)],
      sha256,
    );
    assertEquals(decodeBlockIndex(file, { sha256, maxBytes: size }), await indexBlocks([bytes, bytes], size));
  }
});

Deno.test("a block index of another format, binary or length is refused", () => {
  const refused = (file: Uint8Array, problem: string, maxBytes = 9) =>
    assertThrows(() => decodeBlockIndex(file, { sha256, maxBytes }), FleetError, problem);
  refused(SAMPLE.with(7, 0x32), "format is unknown");
  refused(SAMPLE.with(8, 0), "another binary");
  refused(SAMPLE, "9 bytes, the limit is 8", 8);
  refused(Uint8Array.of(...SAMPLE, 0), "49 bytes, expected 48");
  for (const length of SAMPLE.keys()) refused(SAMPLE.subarray(0, length), "Cannot use the block index");
});
