import { assertEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import { inTempDir } from "../../testing/temp_files.ts";
import { readLogFile } from "./log_file.ts";

const record = (us: number, rest: string) => `1970-01-01T01:00:00.${String(us).padStart(6, "0")}999+01:00 ${rest}\n`;

/** Each character of the content is one byte. */
async function read(content: string, tail = 2_000, afterUs?: number, nowUs = 1e6) {
  const path = await Deno.makeTempFile();
  try {
    await Deno.writeFile(path, Buffer.from(content, "latin1"));
    const { isCut, lines } = await readLogFile(path, tail, afterUs === undefined ? {} : { after: { afterUs, nowUs } });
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
  assertEquals(sizeOf(await read(content)), [256, true]);
});

Deno.test("readLogFile() returns what follows the cursor in the file, although the clock was set back", async () => {
  const earlier = record(500, "stdout F seen") + record(501, "stdout F missed");
  assertEquals((await read(earlier + record(7, "stdout F new"), 9, 500)).lines, ["501 missed", "7 new"]);
  assertEquals((await read(earlier + record(7, "stdout F new"), 9, 7)).lines, []);
  const flood = record(7, `stdout F ${"x".repeat(1_000)}`).repeat(100);
  assertEquals((await read(earlier + flood, 2_000, 501)).lines.length, 100);
});

Deno.test("readLogFile() judges by time if the cursor is from another log, unless the cursor lies ahead", async () => {
  const content = record(1, "stdout F a") + record(5, "stdout F b");
  assertEquals((await read(content, 9, 3)).lines, ["5 b"]);
  assertEquals((await read(content, 9, 500, 6)).lines, ["1 a", "5 b"]);
});

Deno.test("readLogFile() returns the end of a line that is longer than all it reads", async () => {
  const parts = record(1, `stdout P ${"x".repeat(8_000)}`).repeat(200);
  for (const [last, afterUs] of [["P", undefined], ["F", undefined], ["P", 1]] as const) {
    const { isCut, lines } = await read(parts + record(2, `stdout ${last} 99%`), 100, afterUs);
    assertEquals([isCut, lines.map((line) => line.slice(-5))], [afterUs === undefined, ["xx99%"]]);
  }
});

Deno.test("readLogFile() finds no lines if there is no file", async () => {
  const { earlier, isCut, lines } = await readLogFile("/nonexistent/ctr.log", 1);
  assertEquals([lines, isCut, earlier], [[], false, undefined]);
});

Deno.test("readLogFile() reaches every line once by going back from each position, also across zeros", () =>
  inTempDir(async (directory) => {
    const path = `${directory}/ctr.log`;
    const long = "x".repeat(500);
    const split = (n: number) =>
      record(7, `stdout P ${long}`) + record(7, `stderr F e${n}`) + record(7, `stdout F ${n}`);
    const numbers = Array.from({ length: 4_000 }, (_, n) => n);
    const zeros = `${"\0".repeat(2_500_000)}\n`;
    await Deno.writeTextFile(
      path,
      record(1, "stdout F first") + zeros + numbers.map(split).join("") + record(8, "stdout P 9%"),
    );
    for (const tail of [777, 2_000]) {
      const texts: string[] = [];
      let before: string | undefined;
      do {
        const { earlier, lines } = await readLogFile(path, tail, { before });
        texts.unshift(...lines.map(({ text }) => text));
        before = earlier;
      } while (before !== undefined);
      assertEquals(texts, ["first", ...numbers.flatMap((n) => [`e${n}`, `${long}${n}`]), "9%"]);
    }
  }));

Deno.test("readLogFile() does not go back from a position in a log that has been emptied since", () =>
  inTempDir(async (directory) => {
    const path = `${directory}/ctr.log`;
    await Deno.writeTextFile(path, record(1, "stdout F a") + record(2, "stdout F b"));
    const { earlier: before } = await readLogFile(path, 1);
    await Deno.writeTextFile(path, record(3, "stdout F c") + record(4, "stdout F d"));
    assertEquals(await readLogFile(path, 1, { before }), { lines: [], isCut: true, cursorUs: 0 });
  }));
