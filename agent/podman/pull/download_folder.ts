/**
 * The folder in which unfinished pulls keep their downloaded data.
 *
 * Each blob, such as a layer, is stored in a file named `SHA256.BYTES`. `BYTES` says how many bytes have been synced to
 * disk, so the download resumes there after a power failure. Each pull has a file `ID.json`, which lists the blobs that
 * the pull needs and what it may have left in Podman's storage.
 *
 * Failures are {@link FleetError}s with the codes `E_FS_*`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  decodeBytes,
  type Decoded,
  flag,
  integer,
  list,
  nullable,
  object,
  optional,
} from "../../../contracts/core/codec.ts";
import { OCI_LAYERS_MAX, OCI_MANIFEST_MAX_BYTES } from "../../../contracts/core/limits.ts";
import type { OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import { writeAll } from "../../../lib/byte_io.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { fileSystemError } from "../../../lib/durable/file_system.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { Sha256Stream } from "../../../lib/durable/sha256_stream.ts";
import { storedDelta } from "../../../lib/oci/delta/manifest.ts";
import { storedManifest } from "../../../lib/oci/image_manifest.ts";
import { anyString } from "../api/podman_answers.ts";

/**
 * The buffer size for writing and reading a blob, in bytes. It is small because the allocator would not return larger
 * buffers to the system after the pull.
 */
export const BLOB_CHUNK_BYTES = 64 * 1_024;
/** A growing blob is synced after this many bytes, so that a fast link loses little to a power failure. */
const BLOB_SYNC_BYTES = 1_024 * 1_024;
/** A growing blob is also synced after this time, in ms, which matters on a slow link. */
const BLOB_SYNC_MS = 10_000;

const pullRecord = object({
  image: anyString,
  digests: list(anyString, OCI_LAYERS_MAX + 1),
  /** Whether Podman has unpacked all the image's layers into its storage. */
  isUnpacked: flag,
  /** The manifest that the image's tag pointed to. It is cached because registries count each read as a pull. */
  manifest: optional(storedManifest),
  /** The published deltas that this device can use. Absent until the agent has asked the registry for them. */
  deltas: optional(list(storedDelta, OCI_LAYERS_MAX)),
  /** The deployment's generation when `manifest` was cached. A new generation makes the pull read the tag again. */
  generation: optional(integer(0)),
  /** Additional digests, or prefixes of digests, by which Podman may know the image's layers and configuration. */
  layers: optional(list(anyString, OCI_LAYERS_MAX)),
  /** How many of this pull's requests to Podman may still be running, because the agent has not seen them end. */
  openRequests: optional(integer(0)),
  /**
   * The ID of the image that the requested image name referred to before the pull. Not set for a temporary image, which
   * the agent builds only to hand downloaded layers to Podman.
   */
  formerId: optional(nullable(anyString)),
  /** When the pull was discarded, in ms since the epoch. */
  discardedAtMs: optional(integer(0)),
});
/**
 * The stored state of an unfinished pull. The agent can hand downloaded layers to Podman by wrapping them in a
 * temporary image (a "carrier"). In that case, `id` is the ID of the temporary image.
 */
export type PullRecord = Decoded<typeof pullRecord> & { readonly id: string };

function deltaBlobsOf({ deltas = [] }: PullRecord): OciDescriptor[] {
  return deltas.map(({ blob }) => blob);
}

function hexOf(digest: string): string {
  return digest.slice("sha256:".length);
}

export class DownloadFolder {
  readonly path: string;
  readonly #clock: Clock;

  constructor(path: string, clock: Clock) {
    this.path = path;
    this.#clock = clock;
  }

  async #mapFileErrors<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw fileSystemError(error, `keep a download in ${this.path}`);
    }
  }

  #names(): Promise<string[]> {
    return this.#mapFileErrors(() =>
      Array.fromAsync(Deno.readDir(this.path), ({ name }) => name).catch((error) => {
        if (error instanceof Deno.errors.NotFound) return [];
        throw error;
      })
    );
  }

  create(): Promise<void> {
    return this.#mapFileErrors(() => Deno.mkdir(this.path, { recursive: true, mode: 0o700 }));
  }

  /** Reads the records of all pulls. An unreadable record is returned with no image and no blobs. */
  async records(): Promise<PullRecord[]> {
    const records: PullRecord[] = [];
    for (const name of (await this.#names()).filter((name) => /^[0-9a-f]{64}\.json$/.test(name))) {
      const record = await Deno.readFile(`${this.path}/${name}`)
        .then((bytes) => decodeBytes(pullRecord, bytes, OCI_MANIFEST_MAX_BYTES))
        .catch(() => ({ image: "", digests: [], isUnpacked: false }));
      records.push({ ...record, id: name.replace(".json", "") });
    }
    return records;
  }

  /** Reads the records of an image's unfinished pulls, leaving out discarded pulls. */
  async recordsOf(image: string): Promise<PullRecord[]> {
    return (await this.records()).filter((record) => record.image === image && record.discardedAtMs === undefined);
  }

  /** Makes the next pull of an image read its tag again. */
  async forgetManifest(image: string): Promise<void> {
    for (const { manifest, ...record } of await this.recordsOf(image)) if (manifest) await this.save(record);
  }

  /** The layers of an image's stored manifest, and their deltas, that are at least partly downloaded. */
  async startedLayers(image: string): Promise<OciDescriptor[]> {
    const started: OciDescriptor[] = [];
    const records = await this.recordsOf(image);
    for (const layer of records.flatMap((record) => [...record.manifest?.layers ?? [], ...deltaBlobsOf(record)])) {
      if (await this.downloadedBytes(layer) > 0) started.push(layer);
    }
    return started;
  }

  async save({ id, ...record }: PullRecord): Promise<void> {
    await replaceFile(osFileSystem, `${this.path}/${id}.json`, Buffer.from(JSON.stringify(record)), { mode: 0o600 });
  }

  remove(id: string): Promise<void> {
    return this.#delete(`${id}.json`);
  }

  #delete(name: string): Promise<void> {
    return this.#mapFileErrors(() =>
      Deno.remove(`${this.path}/${name}`, { recursive: true }).catch((error) => {
        if (!(error instanceof Deno.errors.NotFound)) throw error;
      })
    );
  }

  /**
   * Deletes the files that are no longer needed from the download folder.
   *
   * @param records The pulls whose record files are kept
   * @param wanted The pulls whose downloads are kept, unless Podman has already unpacked them
   */
  async keepOnly(records: readonly PullRecord[], wanted: readonly PullRecord[]): Promise<void> {
    const digests = wanted.filter(({ isUnpacked }) => !isUnpacked)
      .flatMap((record) => [...record.digests, ...deltaBlobsOf(record).map(({ digest }) => digest)]);
    const kept = new Set([...records.map(({ id }) => id), ...digests.map(hexOf)]);
    for (const name of await this.#names()) {
      const [stem = ""] = name.split(".");
      if (!kept.has(stem)) await this.#delete(name);
    }
  }

  async #find({ digest }: OciDescriptor): Promise<{ path: string; syncedBytes: number } | undefined> {
    const name = (await this.#names()).find((name) => name.startsWith(`${hexOf(digest)}.`));
    if (name === undefined) return undefined;
    const path = `${this.path}/${name}`;
    const { size } = await this.#mapFileErrors(() => Deno.stat(path));
    return { path, syncedBytes: Math.min(size, Number(name.split(".")[1]) || 0) };
  }

  /** How many bytes of a blob are safely on disk. They have not been verified. */
  async downloadedBytes(blob: OciDescriptor): Promise<number> {
    return (await this.#find(blob))?.syncedBytes ?? 0;
  }

  /**
   * Resumes writing a blob at the offset {@link downloadedBytes}. If `chunks` throws, the bytes received so far are
   * kept.
   */
  async append(blob: OciDescriptor, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const pathAt = (sizeBytes: number) => `${this.path}/${hexOf(blob.digest)}.${sizeBytes}`;
    let { path, syncedBytes } = await this.#find(blob) ?? { path: pathAt(0), syncedBytes: 0 };
    let [sizeBytes, syncedAtMs] = [syncedBytes, this.#clock.monotonicMs()];
    using file = await this.#mapFileErrors(() => Deno.open(path, { create: true, append: true, mode: 0o600 }));
    await this.#mapFileErrors(() => file.truncate(syncedBytes));
    const sync = async () => {
      await file.syncData();
      await Deno.rename(path, pathAt(sizeBytes));
      [path, syncedBytes, syncedAtMs] = [pathAt(sizeBytes), sizeBytes, this.#clock.monotonicMs()];
    };
    try {
      for await (const chunk of chunks) {
        await this.#mapFileErrors(() => writeAll(file, chunk));
        sizeBytes += chunk.byteLength;
        const isOld = this.#clock.monotonicMs() - syncedAtMs >= BLOB_SYNC_MS;
        if (isOld || sizeBytes - syncedBytes >= BLOB_SYNC_BYTES) await this.#mapFileErrors(sync);
      }
    } finally {
      if (sizeBytes > syncedBytes) await this.#mapFileErrors(sync);
    }
  }

  /**
   * Verifies a downloaded blob.
   *
   * @returns the path of its file, or undefined if the file is missing or has the wrong digest
   */
  async verify(blob: OciDescriptor, signal: AbortSignal): Promise<string | undefined> {
    const found = await this.#find(blob);
    if (found === undefined) return undefined;
    using file = await this.#mapFileErrors(() => Deno.open(found.path));
    const digest = new Sha256Stream(Infinity);
    const buffer = new Uint8Array(BLOB_CHUNK_BYTES);
    const read = () => this.#mapFileErrors(() => file.read(buffer));
    for (let count = await read(); count !== null; count = await read()) {
      signal.throwIfAborted();
      digest.update(buffer.subarray(0, count));
    }
    return digest.hex() === hexOf(blob.digest) ? found.path : undefined;
  }

  async discard(blob: OciDescriptor): Promise<void> {
    const found = await this.#find(blob);
    if (found !== undefined) await this.#mapFileErrors(() => Deno.remove(found.path));
  }
}
