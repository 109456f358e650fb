import { assertEquals } from "@std/assert";
import { readPastLimit } from "./byte_io.ts";

Deno.test("readPastLimit() needs little more memory than its input, and stops one byte past the limit", async () => {
  for (
    const [size, read, largest] of [[9, 9, 4_097], [9_999, 9_999, 10_001], [1e4, 1e4, 10_001], [1e6, 10_001, 10_001]]
  ) {
    let [left = 0, allocated = 0] = [size];
    const bytes = await readPastLimit({
      read(buffer) {
        const count = Math.min(left, buffer.length);
        left -= count;
        allocated = buffer.buffer.byteLength;
        return Promise.resolve(count || null);
      },
    }, 10_000);
    assertEquals([bytes.length, allocated], [read, largest]);
  }
});
