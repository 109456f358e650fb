/**
 * Transfers of volumes on Podman. A temporary container runs `transfer.sh` with the device's own tar, because Podman's
 * archive endpoint gives every file to root, and Podman 4 and 5.4 have no endpoint for volumes.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { posix } from "node:path";
import { list } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import {
  ARCHIVE_INDEX_MAX_BYTES,
  ARCHIVE_INDEX_NAME,
  type ArchiveIndex,
  archiveIndex,
  type ShippedFiles,
} from "../../../contracts/support/volume_archive.ts";
import {
  type ImportRequest,
  type PreviousContent,
  previousContent,
} from "../../../contracts/support/volume_transfers.ts";
import { Sha256Stream } from "../../../lib/durable/sha256_stream.ts";
import { type FileEdit, FileEditor } from "../api/file_editor.ts";
import { containerOf, listed } from "../api/podman_answers.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import { ensurePlainVolume, inspectVolume } from "../api/volume_requests.ts";
import { importedRecord } from "../checkout/record.ts";
import { isSameDisk, readDiskSpace, type Room } from "../disk/disk_space.ts";
import type { WithRoom } from "../disk/reserve_loans.ts";
import { DiskFullError, engineError } from "../engine_error.ts";
import { decodeStoredRecord } from "../stored_record.ts";
import { ExchangeFolder, onDisk } from "./exchange_folder.ts";
import type { LocalCopy, VolumeSize, VolumeSwap, VolumeTransfers, VolumeUser } from "../transfer_port.ts";
import scriptSource from "./transfer.sh" with { type: "text" };
import { roomForCopy, roomForImport, shortageOf } from "./transfer_room.ts";

/** The script without its comments, which would clutter `ps`. */
const SCRIPT = scriptSource.replaceAll(/^ *#.*\n/gm, "");
/**
 * The name of the temporary container and of its root volume. It is not the editor's, which a rollback may need during a
 * long transfer. It must not be the beginning of another volume's name, because Podman would remove that volume instead.
 */
const CONTAINER = "fleet-volume-copier";
/** The volume that holds the files of transfers, on the same file system as the other volumes. */
const OWN_VOLUME = "fleet-volume-transfers";
/** The names of the agent's own volumes begin with this. */
const OWN_PREFIX = "fleet-volume-";
/** How long the script may take, in ms. Unpacking many gigabytes onto an SD card takes hours. */
const SCRIPT_MAX_MS = 12 * 3_600_000;
/** How long a step may take for which the workload loop waits, in ms. */
const LOOP_STEP_MAX_MS = 15 * 60_000;
const WHAT = "transfer the volumes";

interface TransferParts {
  readonly api: PodmanApi;
  readonly checkouts: { shippedFiles(volume: string): Promise<ShippedFiles | undefined> };
  readonly withRoom: WithRoom;
  /** A folder that the agent can write, and that Podman can mount. Without one, transfers fail. */
  readonly folder: string | undefined;
  readonly machineRoot: string;
}

export class PodmanTransfers implements VolumeTransfers {
  readonly #parts: TransferParts;
  readonly #container: FileEditor;
  /** The data folder of {@link OWN_VOLUME}. Undefined on a device that has never had a transfer. */
  #own: string | undefined;
  #previous: PreviousContent | undefined;
  #isRecovered = false;

  constructor(parts: TransferParts) {
    this.#parts = parts;
    this.#container = new FileEditor(parts.api, parts.machineRoot, CONTAINER);
  }

  get previous(): PreviousContent | undefined {
    // Someone may have removed the volume to free its space.
    return this.#has("previous") ? this.#previous : undefined;
  }

  get isRecovered(): boolean {
    return this.#isRecovered;
  }

  get hasLeftovers(): boolean {
    return this.#has("work");
  }

  async recover(): Promise<void> {
    if (this.#isRecovered) return;
    this.#own = (await inspectVolume(this.#parts.api, WHAT, OWN_VOLUME))?.Mountpoint;
    if (this.hasLeftovers) await this.#parts.withRoom(() => this.#container.endLeftover(WHAT));
    if (this.#has("clearing") || this.#has("filling")) await this.#runInLoop(["recover"]);
    await this.#readPrevious();
    this.#isRecovered = true;
  }

  async existing(volumes: readonly string[]): Promise<string[]> {
    const found: string[] = [];
    for (const name of volumes) if (await inspectVolume(this.#parts.api, WHAT, name)) found.push(name);
    return found;
  }

  async usersOf(volumes: readonly string[]): Promise<VolumeUser[]> {
    const query = { all: "true", filters: JSON.stringify({ volume: volumes }) };
    const request = { what: WHAT, path: "/libpod/containers/json", query };
    const containers = (await this.#parts.api.get(request, list(listed, Number.MAX_SAFE_INTEGER))).map(containerOf);
    return containers.filter(({ phase }) => phase === "running" || phase === "other").map(({ id, name }) => ({
      id,
      name,
    }));
  }

  async beginExport(volumes: readonly string[], signal: AbortSignal): Promise<VolumeSize[]> {
    for (const name of volumes) await ensurePlainVolume(this.#parts.api, `export ${name}`, name);
    const lines = (await this.#begin(volumes, signal)).split("\n");
    const sizes = volumes.map((name, index): VolumeSize => {
      const [, sizeBytes, files] = /^(\d+) (\d+)$/.exec(lines[index] ?? "") ?? [];
      if (files === undefined) throw engineError("E_ENGINE_ANSWER", `the device cannot measure the volume ${name}`);
      return { name, sizeBytes: Number(sizeBytes), files: Number(files) };
    });
    requireRoom(this.#pathOf(""), roomForCopy(sizes));
    return sizes;
  }

  async copy(index: ArchiveIndex, signal: AbortSignal): Promise<void> {
    const volumes: ArchiveIndex["volumes"] = [];
    for (const volume of index.volumes) {
      volumes.push(defined({ ...volume, checkout: await this.#parts.checkouts.shippedFiles(volume.name) }));
    }
    await this.#exchange.writeJson(ARCHIVE_INDEX_NAME, { ...index, volumes });
    await this.#run(["copy", ...volumes.map(({ name }) => name)], { signal });
  }

  openCopy(): Promise<LocalCopy> {
    return onDisk(async () => {
      const path = this.#pathOf("work/export.tar");
      const { size } = await Deno.stat(path);
      return { sizeBytes: size, content: (await Deno.open(path)).readable };
    });
  }

  async beginImport(request: ImportRequest, signal: AbortSignal): Promise<void> {
    const reserved = request.volumes.find((name) => name.startsWith(OWN_PREFIX));
    if (reserved !== undefined) throw engineError("E_ENGINE_REFUSED", `the volume ${reserved} belongs to the agent`);
    await this.#begin([], signal);
    const storage = readDiskSpace(this.#pathOf(""));
    const state = readDiskSpace(this.#exchange.path);
    const isShared = storage === null || state === null || isSameDisk(storage, state);
    requireRoom(this.#pathOf(""), roomForImport(request, isShared));
    requireRoom(this.#exchange.path, { bytes: request.sizeBytes, inodes: 1 });
  }

  async unpack(request: ImportRequest, archive: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
    await this.#exchange.writeChunks("archive", verified(archive, request));
    const file = posix.join(this.#ownFolder, "work");
    await this.#run(["unpack", `${ARCHIVE_INDEX_MAX_BYTES}`, ...request.volumes], { file, signal });
    const index = decodeStoredRecord(archiveIndex, await this.#exchange.take("answer"));
    if (index?.volumes.map(({ name }) => name).join() !== request.volumes.join()) {
      throw engineError("E_ENGINE_REFUSED", `the archive's ${ARCHIVE_INDEX_NAME} is damaged, or lists other volumes`);
    }
    await this.#exchange.clear();
    for (const { checkout, name } of index.volumes) {
      if (checkout !== undefined) await this.#exchange.writeJson(`record-${name}`, importedRecord(checkout));
    }
  }

  async beginUndo(signal: AbortSignal): Promise<void> {
    await this.#begin([], signal);
  }

  async prepareSwap({ displaced, displaced: { volumes }, keepsPrevious, source }: VolumeSwap): Promise<void> {
    const { api, withRoom } = this.#parts;
    for (const name of volumes) await ensurePlainVolume(api, `replace ${name}`, name);
    await withRoom(() => this.#exchange.writeJson("note", displaced));
    const args = [source === "archive" ? "work" : "previous", keepsPrevious ? "discard" : "keep", ...volumes];
    // Podman 4 resets the owner and mode of a volume's root at its first mount, so that mount must precede the swap.
    await this.#runInLoop(["prepare", ...args], volumes);
  }

  async swap(): Promise<void> {
    // Whatever happens, the folders on the disk say how far the swap has come.
    this.#isRecovered = false;
    try {
      await this.#parts.withRoom(() => this.#run(["swap"], { timeoutMs: LOOP_STEP_MAX_MS }));
    } catch (error) {
      await this.recover();
      if (this.#has("work/swap")) throw error;
    }
    await this.#readPrevious();
    this.#isRecovered = true;
  }

  async tidy(): Promise<void> {
    if (!this.hasLeftovers) return;
    // The archive goes first, because Podman needs some room to start the container that deletes the rest.
    await this.#exchange.clear();
    await this.#runInLoop(["tidy"]);
  }

  async expire(): Promise<void> {
    await this.#runInLoop(["expire"]).finally(() => this.#readPrevious());
  }

  /** Makes a fresh folder for a transfer. Returns a line with the bytes and files of each of `volumes`. */
  async #begin(volumes: readonly string[], signal: AbortSignal): Promise<string> {
    await this.recover();
    // An undo may be the way to free a full disk, so these steps get the reserve.
    return await this.#parts.withRoom(async () => {
      this.#own = await ensurePlainVolume(this.#parts.api, WHAT, OWN_VOLUME);
      await this.#exchange.clear();
      await this.#run(["begin", ...volumes], { signal });
      return await this.#exchange.take("answer") ?? "";
    });
  }

  #runInLoop(args: readonly string[], volumes: readonly string[] = []): Promise<void> {
    return this.#parts.withRoom(() => this.#run(args, { volumes, timeoutMs: LOOP_STEP_MAX_MS }));
  }

  async #run(args: readonly string[], more: Partial<FileEdit>): Promise<void> {
    const exchange = this.#exchange;
    await exchange.create();
    const edit = { script: SCRIPT, args, file: posix.join(this.#ownFolder, "../.."), exchange: exchange.path };
    try {
      await this.#container.run(WHAT, { ...edit, timeoutMs: SCRIPT_MAX_MS, ...more });
    } catch (error) {
      const cause = isFleetError(error, "E_ENGINE_REFUSED") && await exchange.take("error");
      throw cause ? engineError("E_ENGINE_REFUSED", cause.replaceAll("/file/", "")) : error;
    }
  }

  async #readPrevious(): Promise<void> {
    const note = this.#has("previous")
      ? await onDisk(() => Deno.readTextFile(this.#pathOf("previous/note")))
      : undefined;
    this.#previous = decodeStoredRecord(previousContent, note);
  }

  get #exchange(): ExchangeFolder {
    const { folder } = this.#parts;
    if (folder === undefined) throw engineError("E_ENGINE_REFUSED", "this agent has no folder for transfers");
    return new ExchangeFolder(folder);
  }

  get #ownFolder(): string {
    if (this.#own === undefined) throw new Error("no transfer has begun");
    return this.#own;
  }

  /** Where the agent finds a file of {@link OWN_VOLUME}. */
  #pathOf(name: string): string {
    return `${this.#parts.machineRoot}${this.#ownFolder}/${name}`;
  }

  #has(name: string): boolean {
    return this.#own !== undefined && existsSync(this.#pathOf(name));
  }
}

function requireRoom(path: string, needed: Room): void {
  const free = readDiskSpace(path)?.free;
  const shortage = free && shortageOf(needed, free);
  if (shortage) throw new DiskFullError(shortage);
}

/** Passes an archive on. @throws {FleetError} unless it has the size and the digest that the request names */
async function* verified(archive: AsyncIterable<Uint8Array>, request: ImportRequest): AsyncIterable<Uint8Array> {
  const hash = new Sha256Stream(request.sizeBytes);
  for await (const chunk of archive) {
    hash.update(chunk);
    yield chunk;
  }
  if (hash.hex() === request.sha256) return;
  throw engineError("E_ENGINE_REFUSED", "the archive has changed while it was sent");
}
