import { Buffer } from "node:buffer";
import { createHash, randomBytes } from "node:crypto";
import { gzipSync } from "node:zlib";
import { assert, assertObjectMatch, assertRejects, assertStrictEquals } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { ARCHIVE_END_NAME, ARCHIVE_INDEX_NAME } from "../../contracts/support/volume_archive.ts";
import { bytes } from "../../testing/bytes.ts";
import { SAMPLE_INDEX, sampleArchive, sampleTar } from "../../testing/fleetctl/scripted_volume_device.ts";
import { inspectArchive } from "./inspect_archive.ts";

const OPTIONS = { what: "import a.tgz", onProgress: () => {} };

/** Yields the bytes through one buffer, as a file's reader does. */
async function* chunksOf(all: Uint8Array, chunkBytes = 1_000) {
  const buffer = new Uint8Array(chunkBytes);
  for (let at = 0; at < all.length; at += chunkBytes) {
    const piece = all.subarray(at, at + chunkBytes);
    buffer.set(piece);
    yield buffer.subarray(0, piece.length);
  }
}

async function assertRefused(archive: Uint8Array, problem: string): Promise<void> {
  await assertRejects(() => inspectArchive(chunksOf(archive), OPTIONS), FleetError, `Cannot import a.tgz: ${problem}`);
}

Deno.test("an archive gives its index and digest, whatever its size and tar format", async () => {
  for (const tar of [{}, { format: "gnu" as const }, { content: randomBytes(3_000_000) }]) {
    const archive = await sampleArchive(tar);
    const sha256 = createHash("sha256").update(archive).digest("hex");
    const expected = { index: SAMPLE_INDEX, sha256, sizeBytes: archive.length };
    assertObjectMatch(await inspectArchive(chunksOf(archive), OPTIONS), expected);
  }
});

Deno.test("an archive is refused if it is cut, before or after its compression", async () => {
  const archive = await sampleArchive({ content: randomBytes(100_000) });
  for (const length of [0, 5, 50_000, archive.length - 8, archive.length - 1]) {
    await assertRefused(archive.subarray(0, length), "it is cut short");
  }
  await assertRefused(await sampleArchive({ members: [ARCHIVE_INDEX_NAME, "data/_data"] }), "it is cut short");
  await assertRefused(gzipSync((await sampleTar()).subarray(0, 1_550)), "it is cut short");
});

Deno.test("an archive is refused if a byte has changed, or other bytes follow it", async () => {
  const archive = Buffer.from(await sampleArchive({ content: randomBytes(100_000) }));
  await assertRefused(Buffer.concat([archive, bytes("more text")]), "it is damaged");
  await assertRefused(Buffer.concat([archive, Buffer.alloc(200_000)]), "it is damaged");
  archive.writeUInt8(archive.readUInt8(50_000) ^ 1, 50_000);
  await assertRefused(archive, "it is damaged");
});

Deno.test("a foreign file is refused, and so is an index that fleetctl cannot read", async () => {
  await assertRefused(await sampleTar(), "it is damaged, or it was not made by 'fleetctl volume export'");
  await assertRefused(gzipSync("SELECT 1;"), "it was not made by");
  await assertRefused(await sampleArchive({ members: ["data/_data", ARCHIVE_END_NAME] }), "it was not made by");
  await assertRefused(await sampleArchive({ index: { ...SAMPLE_INDEX, schema: 2 } }), "a newer agent has made it");
  const escaping = { ...SAMPLE_INDEX, volumes: [{ name: "../x", sizeBytes: 1, files: 1 }] };
  await assertRefused(await sampleArchive({ index: escaping }), "its harmony-fleet.json is invalid: volumes[0].name");
});

Deno.test("an archive that was packed again in another order is told which member is out of place", async () => {
  const sorted = await sampleArchive({ members: [ARCHIVE_END_NAME, ARCHIVE_INDEX_NAME] });
  await assertRefused(
    sorted,
    "it was not made by 'fleetctl volume export' (its first member is not harmony-fleet.json)",
  );
  const unended = await sampleArchive({ members: [ARCHIVE_INDEX_NAME, "data/_data"] });
  await assertRefused(unended, "it is cut short (its last member is not harmony-fleet.end)");
});

Deno.test("a large foreign file is refused without reading it to its end", async () => {
  let tarBytes = 0;
  const inspecting = inspectArchive(chunksOf(gzipSync(Buffer.alloc(20_000_000, "a"))), {
    ...OPTIONS,
    onProgress: (doneBytes) => tarBytes = doneBytes,
  });
  await assertRejects(() => inspecting, FleetError, "it was not made by");
  assert(tarBytes < 3_000_000);
});

Deno.test("an error of the source is passed on as it is", async () => {
  const failure = new Error("the link is down");
  async function* failing() {
    yield (await sampleArchive()).subarray(0, 100);
    throw failure;
  }
  assertStrictEquals(await assertRejects(() => inspectArchive(failing(), OPTIONS)), failure);
});
