import { assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { DELTA_BLOCK_BYTES, DELTA_MIN_BYTES } from "../../contracts/core/limits.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { DELTA_RANGES_MAX, findSeeds, planSegments } from "./delta.ts";

/** The lengths of the downloads, in blocks. A dash stands for a missing block. */
function downloads(blocks: string): number[] {
  return planSegments([...blocks].map((seed) => seed === "-" ? null : seed), blocks.length * DELTA_BLOCK_BYTES)
    .filter(({ seed }) => seed === null).map(({ start, end }) => (end - start) / DELTA_BLOCK_BYTES);
}

Deno.test("the closest ranges are merged when there are too many", () => {
  const ones = (count: number) => Array(count).fill(1);
  const scattered = (ranges: number) => downloads(`-a${"-aab".repeat(ranges - 1)}`);
  assertEquals(scattered(DELTA_RANGES_MAX - 1), ones(DELTA_RANGES_MAX - 1));
  assertEquals(scattered(DELTA_RANGES_MAX), ones(DELTA_RANGES_MAX));
  assertEquals(scattered(DELTA_RANGES_MAX + 1), [3, ...ones(DELTA_RANGES_MAX - 1)]);
});

Deno.test("at most half of an artifact is downloaded in ranges", () => {
  assertEquals(["aaaa", "aaa-", "aa--"].map(downloads), [[], [1], [2]]);
  assertThrows(() => downloads("a---"), FleetError, "the limit is 50 %");
});

Deno.test("the running binary is searched first, then the two highest versions", async () => {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory("/b", 0o755);
  const path = (version: string) => `/b/fleet-agent-v${version}`;
  for (const file of [...["1.0.0", "1.8.0", "1.9.0", "1.10.0"].map(path), "/b/zeros"]) {
    await replaceFile(fs, file, new Uint8Array(DELTA_MIN_BYTES), { mode: 0o755 });
  }
  assertEquals(await findSeeds(fs, "/b", path("1.0.0")), ["1.0.0", "1.10.0", "1.9.0"].map(path));
});
