/**
 * What every implementation of the port for transfers of volumes must do.
 *
 * @module
 */
import { assertEquals, assertRejects } from "@std/assert";
import { gzipSync } from "node:zlib";
import type { ContainerEngine } from "../../agent/podman/port.ts";
import type { VolumeTransfers } from "../../agent/podman/transfer_port.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import type { ImportRequest, PreviousContent } from "../../contracts/support/volume_transfers.ts";
import { type Files, releaseOf, SITE } from "../../testing/samples/checkout_samples.ts";

export interface TransferWorld {
  readonly engine: ContainerEngine;
  /** Adds files to a volume, and creates the volume if it is missing. */
  write(volume: string, files: Files): Promise<void>;
  read(volume: string): Promise<Files>;
  /** Starts a container that mounts a volume, and returns its ID. */
  startWith(volume: string): Promise<string>;
}

export interface Archive {
  readonly bytes: Uint8Array;
  readonly request: ImportRequest;
}

const NEVER = new AbortController().signal;
export const DISPLACED_AT = "2026-03-01T00:00:00.000Z";

export function archiveOf(bytes: Uint8Array, volumes: string[]): Archive {
  const sizes = { dataBytes: 0, files: 0, sizeBytes: bytes.length };
  return { bytes, request: { deployment: "shop", volumes, ...sizes, sha256: sha256Hex(bytes) } };
}

export async function exportOf(transfers: VolumeTransfers, names: string[]): Promise<Archive> {
  const volumes = await transfers.beginExport(names, NEVER);
  await transfers.copy({ schema: 1, device: "till-7", deployment: "shop", exportedAt: DISPLACED_AT, volumes }, NEVER);
  const { content, sizeBytes } = await transfers.openCopy();
  const tar = await new Response(content).bytes();
  assertEquals(tar.length, sizeBytes);
  await transfers.tidy();
  return archiveOf(gzipSync(tar), names);
}

/** Does everything of an import but the swap. */
export async function stage(transfers: VolumeTransfers, archive: Archive, keepsPrevious = false): Promise<void> {
  const { bytes, request, request: { deployment, sha256, volumes } } = archive;
  await transfers.beginImport(request, NEVER);
  await transfers.unpack(request, ReadableStream.from([bytes]), NEVER);
  const displaced = { deployment, volumes, displacedAt: DISPLACED_AT, sha256 };
  await transfers.prepareSwap({ source: "archive", displaced, keepsPrevious });
}

export async function importOf(transfers: VolumeTransfers, archive: Archive, keepsPrevious = false): Promise<void> {
  await stage(transfers, archive, keepsPrevious);
  await transfers.swap();
  await transfers.tidy();
}

export async function stageUndo(transfers: VolumeTransfers): Promise<void> {
  const { deployment, volumes } = transfers.previous as PreviousContent;
  await transfers.beginUndo(NEVER);
  const displaced = { deployment, volumes, displacedAt: DISPLACED_AT };
  await transfers.prepareSwap({ source: "previous", displaced, keepsPrevious: false });
}

async function undo(transfers: VolumeTransfers): Promise<void> {
  await stageUndo(transfers);
  await transfers.swap();
  await transfers.tidy();
}

export const TRANSFER_SUITE: readonly { name: string; run: (world: TransferWorld) => Promise<void> }[] = [{
  name: "an import replaces all volumes, and each undo brings back what the last swap has displaced",
  async run({ engine: { transfers }, read, write }) {
    const both = async () => [await read("db"), await read("cache")];
    await write("db", { "rows/1": "old" });
    await write("cache", { key: "old" });
    const archive = await exportOf(transfers, ["db", "cache"]);
    await write("db", { "rows/1": "new", "rows/2": "new" });
    await importOf(transfers, archive);
    assertEquals(await both(), [{ "rows/1": "old" }, { key: "old" }]);
    assertEquals([transfers.previous?.sha256, transfers.hasLeftovers], [archive.request.sha256, false]);
    await write("cache", { key: "later" });
    await undo(transfers);
    assertEquals(await both(), [{ "rows/1": "new", "rows/2": "new" }, { key: "old" }]);
    await undo(transfers);
    assertEquals(await both(), [{ "rows/1": "old" }, { key: "later" }]);
    await transfers.expire();
    assertEquals([transfers.previous, await read("cache")], [undefined, { key: "later" }]);
  },
}, {
  name: "a swap can keep the previous content instead of what it displaces",
  async run({ engine: { transfers }, read, write }) {
    await write("db", { rows: "exported" });
    const archive = await exportOf(transfers, ["db"]);
    await write("db", { rows: "original" });
    await importOf(transfers, archive);
    await write("db", { rows: "between" });
    await importOf(transfers, archive, true);
    assertEquals(await read("db"), { rows: "exported" });
    await undo(transfers);
    assertEquals(await read("db"), { rows: "original" });
  },
}, {
  name: "a checkout updates an older release's archive, keeps an edit of an unchanged file, and saves another",
  async run({ engine: { checkouts, transfers }, read, write }) {
    await checkouts.apply(releaseOf({ code: "1", conf: "1", page: "1", dropped: "1" }));
    await write(SITE, { conf: "edit", page: "edit", data: "rows" });
    const archive = await exportOf(transfers, [SITE]);
    const second = releaseOf({ code: "2", conf: "1", page: "2", added: "2" });
    await checkouts.apply(second);
    await write(SITE, { conf: "later", data: "later" });
    const before = await read(SITE);
    await importOf(transfers, archive);
    await checkouts.apply(second);
    assertEquals(await read(SITE), { code: "2", conf: "edit", page: "2", added: "2", data: "rows" });
    assertEquals(checkouts.savedEdits(SITE, second.deploymentId).map(({ path }) => path), ["/page"]);
    await undo(transfers);
    await checkouts.apply(second);
    assertEquals(await read(SITE), before);
  },
}, {
  name: "an archive that is cut, has changed on the way, or has other volumes changes nothing",
  async run({ engine: { transfers }, read, write }) {
    await write("db", { rows: "exported" });
    const { bytes, request } = await exportOf(transfers, ["db"]);
    await write("db", { rows: "current" });
    const cut = bytes.subarray(0, -4);
    await assertRejects(() => importOf(transfers, archiveOf(cut, ["db"])), Error, "unexpected end of file");
    await assertRejects(() => importOf(transfers, { bytes: cut, request }), Error, "changed while it was sent");
    await assertRejects(() => importOf(transfers, archiveOf(bytes, ["other"])), Error, "the archive ");
    assertEquals([await read("db"), await transfers.existing(["d", "db", "other"])], [{ rows: "current" }, ["db"]]);
    assertEquals(transfers.previous, undefined);
  },
}, {
  name: "an import that would not fit is refused before it begins",
  async run({ engine: { transfers } }) {
    const request = { ...archiveOf(new Uint8Array(), ["db"]).request, dataBytes: 2 ** 50 };
    await assertRejects(() => transfers.beginImport(request, NEVER), Error, "MiB of free space, and has");
  },
}, {
  name: "a container uses a volume only while it runs",
  async run({ engine, startWith }) {
    const id = await startWith("db");
    const users = async (...volumes: string[]) => (await engine.transfers.usersOf(volumes)).map((one) => one.id);
    assertEquals([await users("other", "db"), await users("other")], [[id], []]);
    await engine.stop(id, true);
    assertEquals(await users("db"), []);
  },
}];
