import { assertEquals } from "@std/assert";
import { elfProgram } from "./fixtures/elf_head.ts";
import { largePageProblem, padForLargePages } from "./large_pages.ts";

const TEXT = { start: 0, end: 0x1234 };
const NOTE = { start: 0x50000, end: 0x50010, type: 4 };

Deno.test("padForLargePages() extends only the last loaded segment, in a copy", () => {
  for (const [end, paddedEnd] of [[0x1ffff, 0x20000], [0x20000, 0x20000], [0x20001, 0x30000]] as const) {
    const endingAt = (end: number) => elfProgram(TEXT, { start: 0x114d8, end }, NOTE);
    const runtime = endingAt(end);
    assertEquals(padForLargePages(runtime), endingAt(paddedEnd));
    assertEquals(runtime, endingAt(end));
  }
});

Deno.test("largePageProblem() finds segments that share a page or cannot be mapped", () => {
  const problem = (end: number, start: number, fileOffset = start) =>
    largePageProblem(elfProgram({ start: 0, end }, NOTE, { start, end: 0x60000, fileOffset }));
  assertEquals(problem(0xffff, 0x10000), null);
  assertEquals(problem(0x10000, 0x10000), null);
  assertEquals(problem(0x10000, 0x214d8, 0x114d8), null);
  assertEquals(problem(0x10001, 0x1f000), "its segment at 0x1f000 shares a 64 KiB page with the previous one");
  assertEquals(problem(0x10000, 0x20000, 0x1c000), "its segment at 0x20000 is not aligned for 64 KiB pages");
});

Deno.test("a truncated file, or one without segments, is neither padded nor accepted", () => {
  const whole = elfProgram(TEXT);
  for (const file of [whole.subarray(0, 20), whole.subarray(0, -1), elfProgram(NOTE), new Uint8Array(200)]) {
    assertEquals(padForLargePages(file), null);
    assertEquals(largePageProblem(file), "its ELF headers are damaged");
  }
});
