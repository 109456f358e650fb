import { assertEquals, assertRejects } from "@std/assert";
import type { BusEntry } from "../../../lib/bus/port.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytes } from "../../../testing/bytes.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { EntryCache } from "./entry_cache.ts";

const DIRECTORY = "/desired-state";

class Device {
  readonly fileSystem = new MemoryFileSystem();
  readonly downloads: string[] = [];
  readonly #bucket = new Map<string, BusEntry>();

  write(key: string, revision: number, receivedAtMs = 1_000): BusEntry {
    const entry = { key, value: bytes(`${key} ${revision} ${receivedAtMs}`), revision, receivedAtMs, deleted: false };
    this.#bucket.set(key, entry);
    return entry;
  }

  /** The cache of an agent that has just started. */
  start(directory = DIRECTORY): EntryCache {
    const download = async (key: string) => {
      this.downloads.push(key);
      const entry = this.#bucket.get(key);
      if (entry === undefined) throw new Error("the link has failed");
      return entry;
    };
    return new EntryCache({ fileSystem: this.fileSystem, directory, download, log: silentLogger });
  }
}

Deno.test("readers that want the same write share one download, also across a restart", async () => {
  const device = new Device();
  const entry = device.write("a", 1);
  const cache = device.start();
  assertEquals(await Promise.all([cache.read("a", entry), cache.read("a", entry)]), [entry, entry]);
  assertEquals(await device.start().read("a", entry), entry);
  assertEquals(device.downloads, ["a"]);
});

Deno.test("the same revision in a recreated bucket is downloaded anew", async () => {
  const device = new Device();
  const cache = device.start();
  await cache.read("a", device.write("a", 1));
  const recreated = device.write("a", 1, 2_000);
  assertEquals(await cache.read("a", recreated), recreated);
});

Deno.test("a reader of an outdated listing gets the write that has been downloaded since", async () => {
  const device = new Device();
  const cache = device.start();
  const listed = device.write("a", 1);
  const { downloads } = cache;
  const newer = device.write("a", 2);
  await cache.read("a", newer);
  assertEquals([await cache.read("a", listed, downloads), device.downloads], [newer, ["a"]]);
});

Deno.test("an earlier write that a restore brings back replaces the cached one", async () => {
  const device = new Device();
  const cache = device.start();
  await cache.read("a", device.write("a", 9, 9_000));
  const restored = device.write("a", 1);
  assertEquals(await cache.read("a", restored, cache.downloads), restored);
});

Deno.test("a file that a power cut has torn is downloaded again", async () => {
  const device = new Device();
  const entry = device.write("a", 1);
  await device.start().read("a", entry);
  for (const sizeBytes of [0, 30, 67]) {
    const [name] = await device.fileSystem.list(DIRECTORY);
    const file = await device.fileSystem.openExisting(`${DIRECTORY}/${name}`);
    await file?.truncate(sizeBytes);
    await file?.close();
    assertEquals(await device.start().read("a", entry), entry);
  }
  assertEquals(device.downloads.length, 4);
});

Deno.test("without a usable disk, an entry is still downloaded only once while the agent runs", async () => {
  const device = new Device();
  await (await device.fileSystem.create("/file", 0o600)).close();
  const cache = device.start("/file/below");
  const entry = device.write("a", 1);
  assertEquals([await cache.read("a", entry), await cache.read("a", entry)], [entry, entry]);
  await cache.keepOnly(new Set(["a"]), 1);
  assertEquals(device.downloads, ["a"]);
});

Deno.test("a failed download does not hold up the next", async () => {
  const device = new Device();
  const cache = device.start();
  await assertRejects(() => cache.read("a", { revision: 1, receivedAtMs: 1_000 }));
  const entry = device.write("a", 1);
  assertEquals(await cache.read("a", entry), entry);
});

Deno.test("a listing removes replaced and deleted entries, but not one that was written after it", async () => {
  const device = new Device();
  const cache = device.start();
  for (const [key, revision] of [["replaced", 1], ["deleted", 2]] as const) {
    await cache.read(key, device.write(key, revision));
  }
  const kept = [device.write("replaced", 3), device.write("later", 5)];
  for (const entry of kept) await cache.read(entry.key, entry);
  await cache.keepOnly(new Set(["replaced"]), 4);
  assertEquals((await device.fileSystem.list(DIRECTORY)).length, 2);
  device.downloads.length = 0;
  for (const entry of kept) assertEquals(await device.start().read(entry.key, entry), entry);
  assertEquals(device.downloads, []);
});
