import { assertEquals } from "@std/assert";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { systemClock } from "../../lib/deadline.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { decodeBlockIndex } from "../../lib/fetch/block_index.ts";
import type { Fetcher } from "../../lib/fetch/fetcher.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { INDEX, LYING_INDEX, NEW, OLD, SHA256 } from "../../testing/samples/delta_samples.ts";
import { sampleAttempt } from "../../testing/samples/upgrade_samples.ts";
import { prepareCandidate } from "./candidate.ts";

const RUNNING = "/agents/fleet-agent-v1.0.0";
const TARGET = "/agents/fleet-agent-v2.0.0";
const ARTIFACT = { url: "https://artifacts.example/2", sha256: SHA256, maxBytes: NEW.length };

async function diskWithOldAgent(): Promise<MemoryFileSystem> {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory("/agents", 0o755);
  await replaceFile(fs, RUNNING, OLD, { mode: 0o755 });
  fs.syncAll();
  return fs;
}

/** Prepares the new agent from a host that serves it with this block index, and says how it got there. */
async function prepare(fs: MemoryFileSystem, indexFile: Uint8Array): Promise<string> {
  const read = (start?: number, end?: number) => ReadableStream.from([NEW.subarray(start, end)]);
  const index = decodeBlockIndex(indexFile, ARTIFACT);
  const fetcher: Fetcher = {
    schemes: ["https"],
    fetch: ({ offsetBytes }) => read(offsetBytes),
    openIndexed: () => Promise.resolve({ index, read, servesRanges: () => true, hasEnded: () => false, close() {} }),
  };
  const context = { fs, fetcher, clock: systemClock };
  const attempt = sampleAttempt({ artifact: ARTIFACT });
  const { how } = await prepareCandidate(context, attempt, TARGET, new AbortController().signal);
  return how;
}

async function installedDigest(fs: MemoryFileSystem): Promise<string | null> {
  const bytes = await fs.readFile(TARGET, NEW.length);
  return bytes && sha256Hex(bytes);
}

Deno.test("prepareCandidate() assembles the candidate from the old agent and the blocks that differ", async () => {
  const fs = await diskWithOldAgent();
  assertEquals(await prepare(fs, INDEX), "assembled");
  assertEquals(await installedDigest(fs), SHA256);
});

Deno.test("prepareCandidate() downloads the whole file if the assembled one has another SHA-256", async () => {
  const fs = await diskWithOldAgent();
  assertEquals(await prepare(fs, LYING_INDEX), "fetched");
  assertEquals(await installedDigest(fs), SHA256);
});

Deno.test("a candidate that a killed updater left unsynced survives a power cut once it is reused", async () => {
  const fs = await diskWithOldAgent();
  // The last updater wrote and synced the file, but was killed before it synced the directory.
  const file = await fs.create(TARGET, 0o755);
  await file.write(NEW);
  await file.sync();
  await file.close();
  const afterPowerCut = async () => new Set(await Array.fromAsync(fs.crashStates(), installedDigest));
  assertEquals(await afterPowerCut(), new Set([SHA256, null]));

  assertEquals(await prepare(fs, INDEX), "reused");
  assertEquals(await afterPowerCut(), new Set([SHA256]));
});
