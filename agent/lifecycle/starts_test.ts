import { assertEquals } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { countStart } from "./starts.ts";

function device(path = "/starts.json") {
  const fs = new MemoryFileSystem();
  const start = async (version = "1.0.0", bootId = "first", end?: "in order") => {
    const starts = await countStart(fs, path, { bootId, version }, silentLogger);
    if (end !== undefined) await starts.endInOrder();
    return [starts.sinceBoot, starts.mayBeCrashing];
  };
  return { fs, start };
}

Deno.test("two crashes in a row make a crash loop, which a reboot does not end and a new version does", async () => {
  const { start } = device();
  assertEquals([await start(), await start(), await start()], [[1, false], [2, false], [3, true]]);
  assertEquals(await start("1.0.0", "second"), [1, true]);
  assertEquals(await start("1.1.0", "second"), [2, false]);
});

Deno.test("an orderly end counts as a start, and ends a crash loop", async () => {
  const { start } = device();
  await start();
  await start();
  assertEquals([await start("1.0.0", "first", "in order"), await start()], [[3, true], [4, false]]);
});

Deno.test("the count starts over if its file is empty, and the agent assumes a crash loop if it cannot write the file", async () => {
  const { fs, start } = device();
  await (await fs.create("/starts.json", 0o640)).close();
  assertEquals(await start(), [1, false]);
  assertEquals(await device("/missing/starts.json").start(), [undefined, true]);
});
