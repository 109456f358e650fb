import { assertEquals, assertLess } from "@std/assert";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { type Chunk, rebuiltChunks } from "../../testing/samples/bundler_chunks.ts";
import { seededRandom } from "../../testing/seeded_random.ts";
import { ContentSketch } from "./content_sketch.ts";
import type { ArchivedFile } from "./layer_archive.ts";
import { closestLayer, predecessorsAmong } from "./old_files.ts";

class CountingSketch extends ContentSketch {
  static comparisons = 0;

  override similarityTo(other: ContentSketch): number {
    CountingSketch.comparisons++;
    return super.similarityTo(other);
  }
}

function archived({ content, name }: Chunk): ArchivedFile {
  const sketch = new CountingSketch();
  sketch.update(content);
  const access = { isReadable: true, privatePaths: [] };
  return { name, offset: 0, sizeBytes: content.length, sha256: sha256Hex(content), sketch, ...access };
}

/** A file of blocks of 1,000 random bytes. Equal numbers give equal blocks. */
function file(name: string, ...blocks: number[]): ArchivedFile {
  const bytes = blocks.map(seededRandom).flatMap((random) => Array.from({ length: 1_000 }, () => random() * 256));
  return archived({ name, content: Uint8Array.from(bytes) });
}

function predecessorName(olds: ArchivedFile[], changed: ArchivedFile): string | undefined {
  return predecessorsAmong(olds)(changed)?.old.name;
}

/** Counts the chunks that get the wrong predecessor, and the comparisons for each chunk. */
function matchChunks(count: number) {
  const chunks = rebuiltChunks(count);
  const predecessorOf = predecessorsAmong(chunks.map(({ before }) => archived(before)));
  CountingSketch.comparisons = 0;
  const wrong = chunks.filter(({ after, before }) => predecessorOf(archived(after))?.old.name !== before.name).length;
  return { wrong, comparisons: CountingSketch.comparisons / count };
}

Deno.test("renamed chunks of one size find their predecessors, with no more comparisons each among 1,000 than among 100", () => {
  const [few, many] = [matchChunks(100), matchChunks(1_000)];
  assertEquals([few.wrong, many.wrong], [0, 0]);
  assertLess(many.comparisons, 1.5 * few.comparisons);
});

Deno.test("the old file of the same path is the predecessor, unless another is clearly more similar", () => {
  assertEquals(predecessorName([file("a.js", 1, 2, 3), file("b.js", 1, 2, 4)], file("a.js", 1, 2, 5)), "a.js");
  assertEquals(predecessorName([file("a.js", 1), file("b.js", 2)], file("a.js", 3)), "a.js");
  assertEquals(predecessorName([file("1.js", 1, 2), file("2.js", 3, 4)], file("1.js", 3, 4, 5)), "2.js");
});

Deno.test("without similar contents, only a file with a related name is a predecessor: the closest in size", () => {
  const olds = [file("lib.so.1", 1), file("lib.so.2", 2, 3, 4), file("lib.so.3", 5, 6, 7, 8, 9, 10)];
  assertEquals(predecessorName(olds, file("lib.so.4", 11, 12, 13, 14)), "lib.so.2");
  assertEquals(predecessorName(olds, file("other", 11, 12, 13, 14)), undefined);
});

Deno.test("a file under another path is no predecessor if it is over 32 times as large", () => {
  const found = [31, 32, 33].map((count) => predecessorName([file("a/x", ...Array(count).keys())], file("b/x", 99)));
  assertEquals(found, ["a/x", "a/x", undefined]);
});

Deno.test("a sketch does not depend on the parts in which a file is read", () => {
  const content = Uint8Array.from({ length: 100 }, (_, at) => at);
  const inParts = new ContentSketch();
  for (const part of [content.subarray(0, 37), content.subarray(37)]) inParts.update(part);
  assertEquals(inParts.slots, archived({ name: "a", content }).sketch.slots);
});

Deno.test("the closest layer has the most similar contents, and not just the same names", () => {
  const layer = (...files: ArchivedFile[]) => ({ path: "", sizeBytes: 0, files });
  const olds = [layer(file("index-a.js", 1, 2, 3)), layer(file("index-b.js", 7, 8, 9, 10))];
  assertEquals(closestLayer(olds, layer(file("index-b.js", 1, 2, 3, 4))), olds[0]);
  assertEquals(closestLayer(olds, layer(file("other", 20))), undefined);
});
