import { assert, assertEquals, assertRejects } from "@std/assert";
import { Buffer } from "node:buffer";
import { archiveData, framed, sampleMessage, slices, unframed } from "../../../../testing/samples/stream_archives.ts";
import { entrySplitter } from "./entries.ts";
import { PORTION_DATA_MAX_BYTES, PORTION_ENTRIES_MAX, portionsOf } from "./portions.ts";
import { DamagedArchiveError } from "./records.ts";

const divide = (archive: Uint8Array) => Array.fromAsync(portionsOf(ReadableStream.from(slices(archive, 4_096))));

Deno.test("portions hold the same data as the archive, with few entries and few bytes in each", async () => {
  const messages = Array.from({ length: 1_000 }, (_, index) => sampleMessage(index + 1, index === 500 ? 400_000 : 0));
  const data = archiveData(messages);
  const portions = await divide(framed(data, 100_000));
  assertEquals(unframed(Buffer.concat(portions.map(({ bytes }) => bytes))).compare(data), 0);
  assertEquals(portions.reduce((sum, { messages }) => sum + messages, 0), 1_000);
  const entries = entrySplitter();
  for (const portion of portions.map(({ bytes }) => unframed(bytes))) {
    assert(portion.length <= PORTION_DATA_MAX_BYTES);
    assert(entries.push(portion).length <= PORTION_ENTRIES_MAX);
  }
});

Deno.test("an older server's archive keeps its chunks", async () => {
  const archive = framed(new Uint8Array(10_000), 5_000);
  assertEquals(await divide(archive), slices(archive, 4_096).map((bytes) => ({ bytes, messages: 0 })));
});

Deno.test("an archive that ends within a frame or an entry is refused", async () => {
  const data = archiveData([sampleMessage(1, 100)]);
  await assertRejects(() => divide(framed(data, 1_000).subarray(0, -1)), DamagedArchiveError);
  await assertRejects(() => divide(framed(data.subarray(0, -10), 1_000)), DamagedArchiveError);
});
