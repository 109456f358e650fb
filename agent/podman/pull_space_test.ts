import { assertEquals } from "@std/assert";
import { gzipSync } from "node:zlib";
import { pure } from "../../testing/pure.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { canHold, DOWNLOAD_RESERVE_BYTES, fitsOnlyWithoutCopy, shortfallBytes, unpackedBytesOf } from "./pull_space.ts";

const oneDisk = (free: number | null) => ({ storageBytes: free, downloadBytes: free, isOneDisk: true });
const twoDisks = (storageBytes: number, downloadBytes: number) => ({ storageBytes, downloadBytes, isOneDisk: false });

pure("layers need their size twice on one disk, less what has arrived", () => {
  assertEquals([169, 170, 171, null].map((free) => shortfallBytes(oneDisk(free), 100, 30)), [1, 0, 0, 0]);
  assertEquals([99, 100].map((free) => shortfallBytes(twoDisks(free, 0), 100, 30)), [1, 0]);
});

pure("a download on a disk of its own leaves room for the agent's state", () => {
  assertEquals([99, 100].map((free) => canHold(twoDisks(0, DOWNLOAD_RESERVE_BYTES + free), 100)), [false, true]);
});

pure("the agent gives up its copy of the layers only if that makes them fit", () => {
  const frees = [249, 250, 349, 350];
  assertEquals(frees.map((free) => fitsOnlyWithoutCopy(oneDisk(free), 100, 250)), [false, true, true, false]);
  assertEquals(fitsOnlyWithoutCopy(twoDisks(300, 0), 100, 250), false);
});

Deno.test("a layer's unpacked size is read from a gzip file, and is the file's own otherwise", async () => {
  await using folder = await tempFolder();
  const path = `${folder.dir}/layer`;
  for (const content of [gzipSync(new Uint8Array(100_000)), new Uint8Array(100_000)]) {
    await Deno.writeFile(path, content);
    assertEquals(await unpackedBytesOf(path), 100_000);
  }
});
