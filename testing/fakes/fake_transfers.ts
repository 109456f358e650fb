/**
 * Transfers of volumes in memory. An archive is JSON here, and a swap is one step.
 *
 * @module
 */
import { gunzipSync } from "node:zlib";
import { importedRecord } from "../../agent/podman/checkout/record.ts";
import { DiskFullError, engineError } from "../../agent/podman/engine_error.ts";
import type {
  LocalCopy,
  VolumeSize,
  VolumeSwap,
  VolumeTransfers,
  VolumeUser,
} from "../../agent/podman/transfer_port.ts";
import { roomForCopy, roomForImport, shortageOf } from "../../agent/podman/transfer/transfer_room.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import type { ArchiveIndex, ShippedFiles } from "../../contracts/support/volume_archive.ts";
import type { ImportRequest, PreviousContent } from "../../contracts/support/volume_transfers.ts";
import { untilAborted } from "../../lib/async.ts";
import type { Files } from "../samples/checkout_samples.ts";
import type { FakeCheckoutStorage } from "./fake_checkout_storage.ts";

/** What a swap moves: the data of a volume, and the state of its checkout. */
interface Content {
  readonly data: Files;
  readonly state: Files;
}

interface Device {
  readonly volumes: Map<string, "named" | "anonymous">;
  readonly files: FakeCheckoutStorage;
  readonly shippedFiles: (volume: string) => Promise<ShippedFiles | undefined>;
  readonly usersOf: (volumes: readonly string[]) => VolumeUser[];
  readonly freeBytes: () => number;
  /** Notes a call, and lets a test delay it or make it fail. */
  readonly call: (what: string) => Promise<unknown>;
}

export class FakeTransfers implements VolumeTransfers {
  readonly isRecovered = true;
  hasLeftovers = false;
  previous: PreviousContent | undefined;
  readonly #device: Device;
  #copy = new Uint8Array();
  #staged = new Map<string, Content>();
  #kept = new Map<string, Content>();
  #prepared: VolumeSwap | undefined;

  constructor(device: Device) {
    this.#device = device;
  }

  async recover(): Promise<void> {}

  async existing(names: readonly string[]): Promise<string[]> {
    const { files, volumes } = this.#device;
    return names.filter((name) => volumes.has(name) || files.volumes.has(name));
  }

  async usersOf(volumes: readonly string[]): Promise<VolumeUser[]> {
    return this.#device.usersOf(volumes);
  }

  async beginExport(volumes: readonly string[]): Promise<VolumeSize[]> {
    const sizes = volumes.map((name) => {
      const texts = Object.values(this.#contentOf(name).data);
      return { name, sizeBytes: texts.join("").length, files: texts.length + 1 };
    });
    this.#begin(roomForCopy(sizes).bytes);
    return sizes;
  }

  async copy({ volumes }: ArchiveIndex, signal: AbortSignal): Promise<void> {
    await untilAborted(this.#device.call("copy volumes"), signal);
    const contents: [string, Content][] = [];
    for (const { name } of volumes) {
      const shipped = await this.#device.shippedFiles(name);
      const state: Files = shipped === undefined ? {} : { record: JSON.stringify(importedRecord(shipped)) };
      contents.push([name, { data: this.#contentOf(name).data, state }]);
    }
    this.#copy = new TextEncoder().encode(JSON.stringify(contents));
  }

  async openCopy(): Promise<LocalCopy> {
    return { sizeBytes: this.#copy.length, content: ReadableStream.from([this.#copy]) };
  }

  async beginImport(request: ImportRequest): Promise<void> {
    this.#begin(roomForImport(request, true).bytes);
  }

  async unpack(request: ImportRequest, archive: AsyncIterable<Uint8Array>): Promise<void> {
    const bytes = new Uint8Array((await Array.fromAsync(archive)).flatMap((chunk) => [...chunk]));
    if (sha256Hex(bytes) !== request.sha256) throw refusal("the archive has changed while it was sent");
    try {
      this.#staged = new Map(JSON.parse(gunzipSync(bytes).toString()));
    } catch {
      throw refusal("gzip: stdin: unexpected end of file");
    }
    if ([...this.#staged.keys()].join() !== request.volumes.join()) throw refusal("the archive has other volumes");
  }

  async beginUndo(): Promise<void> {
    this.hasLeftovers = true;
  }

  async prepareSwap(swap: VolumeSwap): Promise<void> {
    for (const name of swap.displaced.volumes) this.#device.volumes.set(name, "named");
    this.#prepared = swap;
  }

  async swap(): Promise<void> {
    if (this.#prepared === undefined) throw new Error("no swap is prepared");
    const { displaced, keepsPrevious, source } = this.#prepared;
    await this.#device.call("swap volumes");
    const old = new Map(displaced.volumes.map((name) => [name, this.#contentOf(name)]));
    for (const [name, content] of source === "archive" ? this.#staged : this.#kept) this.#replace(name, content);
    if (keepsPrevious) return;
    this.#kept = old;
    this.previous = displaced;
  }

  async tidy(): Promise<void> {
    this.hasLeftovers = false;
    this.#prepared = undefined;
  }

  async expire(): Promise<void> {
    this.previous = undefined;
    this.#kept = new Map();
  }

  #begin(bytes: number): void {
    this.hasLeftovers = true;
    const shortage = shortageOf({ bytes, inodes: 0 }, { bytes: this.#device.freeBytes(), inodes: Infinity });
    if (shortage !== undefined) throw new DiskFullError(shortage);
  }

  #contentOf(name: string): Content {
    const volume = this.#device.files.volume(name);
    return { data: volume.read("data"), state: volume.read("state") };
  }

  #replace(name: string, content: Content): void {
    const volume = this.#device.files.volume(name);
    for (const area of ["data", "state"] as const) {
      for (const at of volume.below(area)) volume.nodes.delete(at);
      volume.write(content[area], area);
    }
  }
}

function refusal(message: string): Error {
  return engineError("E_ENGINE_REFUSED", message);
}
