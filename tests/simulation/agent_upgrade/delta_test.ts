/** A delta download on a disk that fails or loses power at each operation. */
import { assert, assertEquals, assertGreater } from "@std/assert";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { errnoError, type FileSystem } from "../../../lib/durable/file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { decodeBlockIndex } from "../../../lib/fetch/block_index.ts";
import type { Fetcher } from "../../../lib/fetch/fetcher.ts";
import { partialPath, prepareCandidate } from "../../../updater/agent_upgrade/candidate.ts";
import { INDEX, NEW, OLD, SHA256 } from "../../../testing/samples/delta_samples.ts";
import { FaultyFileSystem, type FileFault } from "../../../testing/fakes/faulty_file_system.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";

const [SEED, TARGET] = ["/b/fleet-agent-v1.0.0", "/b/fleet-agent-v2.0.0"];
const artifact = { url: "https://artifacts.example/2", sha256: SHA256, maxBytes: NEW.length };
const read = (start?: number, end?: number) => ReadableStream.from([NEW.subarray(start, end)]);
const index = decodeBlockIndex(INDEX, artifact);
const fetcher: Fetcher = {
  schemes: ["https"],
  fetch: ({ offsetBytes }) => read(offsetBytes),
  openIndexed: () => Promise.resolve({ index, read, servesRanges: () => true, hasEnded: () => false, close() {} }),
};

async function prepare(fs: FileSystem): Promise<string> {
  const context = { fs, fetcher, clock: systemClock };
  return (await prepareCandidate(context, sampleAttempt({ artifact }), TARGET, new AbortController().signal)).how;
}

async function device(): Promise<MemoryFileSystem> {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory("/b", 0o755);
  await replaceFile(fs, SEED, OLD, { mode: 0o755 });
  await replaceFile(fs, partialPath("/b", SHA256), NEW.subarray(0, 140_000), { mode: 0o755 });
  fs.syncAll();
  return fs;
}

async function digestOf(fs: FileSystem, path: string): Promise<string | null> {
  const bytes = await fs.readFile(path, NEW.length);
  return bytes && sha256Hex(bytes);
}

Deno.test("a power cut or full disk at any step of a delta leaves the whole candidate or none", async () => {
  const counting = new FaultyFileSystem(await device(), null);
  assertEquals(await prepare(counting), "assembled");
  assertGreater(counting.operations.length, 6);
  for (let at = 1; at <= counting.operations.length; at++) {
    for (const fault of [{ at, crash: "after" }, { at, errno: "ENOSPC", times: "always" }] satisfies FileFault[]) {
      const fs = await device();
      await prepare(new FaultyFileSystem(fs, fault)).catch(() => {});
      for (const disk of fs.crashStates({ limit: 4 })) {
        assertEquals(await digestOf(disk, SEED), sha256Hex(OLD));
        assert([null, SHA256].includes(await digestOf(disk, TARGET)), JSON.stringify(fault));
        assert(["assembled", "reused"].includes(await prepare(disk)));
        assertEquals(await digestOf(disk, TARGET), SHA256);
        assertEquals((await disk.list("/b")).filter((name) => name.endsWith(".tmp")), []);
      }
    }
  }
});

Deno.test("a seed that is unreadable or disappears does not block the upgrade", async () => {
  for (const goodReads of [0, 1]) {
    for (const fail of [() => Promise.reject(errnoError("EIO", "read")), () => Promise.resolve(null)]) {
      const fs = await device();
      const readChunks = fs.readChunks.bind(fs);
      let reads = 0;
      fs.readChunks = (path) => path === SEED && reads++ >= goodReads ? fail() : readChunks(path);
      assertEquals(await prepare(fs), "resumed");
    }
  }
});
