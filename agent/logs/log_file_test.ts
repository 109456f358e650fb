import { assertEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import { readLogFile } from "./log_file.ts";

const record = (us: number, rest: string) => `1970-01-01T01:00:00.${String(us).padStart(6, "0")}999+01:00 ${rest}\n`;

/** Each character of the content is one byte. */
async function read(content: string, tail = 2_000, afterUs = 0) {
  const path = await Deno.makeTempFile();
  try {
    await Deno.writeFile(path, Buffer.from(content, "latin1"));
    const { isCut, lines } = await readLogFile(path, tail, afterUs);
    return { isCut, lines: lines.map(({ atUs, text }) => `${atUs} ${text}`) };
  } finally {
    await Deno.remove(path);
  }
}

Deno.test("readLogFile() joins the parts of each stream's lines, and skips what is no record", async () => {
  const content = record(1, "stdout F a\r") + record(2, "stdout P caf\xc3") + record(3, "stderr F ") + "\0\0\0\n" +
    record(4, "stdout F \xa9 \xff") + record(5, "stderr P fatal") + record(6, "stdout F unwritten").slice(0, -3);
  assertEquals((await read(content)).lines, ["1 a", "3 ", "4 café \ufffd", "5 fatal"]);
  assertEquals((await read(content, 1)).lines, ["5 fatal"]);
  assertEquals((await read(content, 9, 3)).lines, ["4 café \ufffd", "5 fatal"]);
});

Deno.test("readLogFile() reads as far back as it must, and says where it gives up", async () => {
  const content = Array.from({ length: 300 }, (_, index) => record(index + 1, `stdout F ${"x".repeat(4_000)}`)).join(
    "",
  );
  const sizeOf = ({ isCut, lines }: { isCut: boolean; lines: string[] }) => [lines.length, isCut];
  assertEquals(sizeOf(await read(content, 100)), [100, false]);
  assertEquals(sizeOf(await read(content, 2_000, 250)), [50, false]);
  assertEquals(sizeOf(await read(content)), [258, true]);
});

Deno.test("readLogFile() finds no lines if there is no file", async () => {
  assertEquals(await readLogFile("/nonexistent/ctr.log", 1, 0), { lines: [], isCut: false });
});
