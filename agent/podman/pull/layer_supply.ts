/**
 * Obtains the layers that Podman lacks. It rebuilds a layer from a delta if it can, and downloads the layer otherwise.
 *
 * A delta reads the files that Podman has already unpacked, so a device keeps no archives. Podman knows layers by their
 * compressed digests, and its own pull would download a rebuilt layer after all. So the agent completes such an image
 * itself. Podman then checks no signature and learns no digest, so images that need either are pulled plainly.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import type { Logger, LogLevel } from "../../../lib/log.ts";
import { type Rebuild, verifyRebuild } from "../../../lib/oci/delta/apply.ts";
import { deltaError } from "../../../lib/oci/delta/format.ts";
import type { LayerDelta } from "../../../lib/oci/delta/manifest.ts";
import { uncompressedLayer } from "../../../lib/oci/image_manifest.ts";
import { layerFolder, type StorageLocation, type StoredLayer, storedLayers } from "../disk/podman_storage.ts";
import { DiskFullError, RegistryLimitError } from "../engine_error.ts";
import type { PullOptions } from "../port.ts";
import type { LayerSource } from "./carrier_image.ts";
import { uncompressedCopy, usableDeltas } from "./delta_choice.ts";
import type { PullRecord } from "./download_folder.ts";
import { downloadBlob, type DownloadContext, findDeltas, type FoundImage, isInterruption } from "./image_download.ts";
import { hasRoomForDownload, measureSpace, shortfallBytes } from "./pull_space.ts";

export interface SupplyContext extends DownloadContext, PullOptions {
  /** Where Podman stores images. */
  readonly storage: StorageLocation;
  /** Why the image must be pulled without deltas, if it must. */
  readonly whyNoDeltas: string | undefined;
  readonly log: Logger;
}

/** Thrown when the agent leaves the download of an image to Podman. The message gives the reason. */
export class LeftToPodman extends Error {}

/** A layer that Podman lacks, and the delta to rebuild it from, if any. */
interface Need {
  readonly layer: OciDescriptor;
  readonly delta: LayerDelta | undefined;
}

export class LayerSupply {
  readonly #pull: SupplyContext;
  readonly #found: FoundImage;
  /** The diff ID of each layer, keyed by the layer's digest in the registry. */
  readonly #diffIds: ReadonlyMap<string, string | undefined>;
  #record: PullRecord;
  #whyNoDeltas: string | undefined;
  #needs: readonly Need[] = [];

  constructor(pull: SupplyContext, found: FoundImage, record: PullRecord, diffIds: readonly string[]) {
    this.#pull = pull;
    this.#found = found;
    this.#record = record;
    this.#whyNoDeltas = pull.whyNoDeltas;
    this.#diffIds = new Map(found.manifest.layers.map(({ digest }, index) => [digest, diffIds[index]]));
  }

  /** The pull's record, with the deltas that are still in use. */
  get record(): PullRecord {
    return this.#record;
  }

  get usesDeltas(): boolean {
    return this.#needs.some(({ delta }) => delta !== undefined);
  }

  /** Downloads whole layers for the rest of this try. */
  forgoDeltas(why: string): void {
    this.#whyNoDeltas = why;
    this.#needs = [];
  }

  /** Describes the image's layers for Podman. A layer that was or will be rebuilt is listed as uncompressed. */
  async descriptors(): Promise<readonly OciDescriptor[]> {
    const { manifest } = this.#found;
    if (this.#pull.whyNoDeltas !== undefined) return manifest.layers;
    const stored = await storedLayers(this.#pull.storage);
    return manifest.layers.map((layer) => {
      const diffId = this.#diffIds.get(layer.digest);
      if (diffId === undefined) return layer;
      const { delta } = this.#needs.find((need) => need.layer.digest === layer.digest) ?? {};
      const sizeBytes = delta?.archiveBytes ?? uncompressedCopy(layer, diffId, stored)?.sizeBytes;
      return sizeBytes === undefined ? layer : uncompressedLayer(manifest, diffId, sizeBytes);
    });
  }

  /**
   * Downloads these layers or their deltas, after checking that the disk has room for them.
   *
   * @returns the source of each layer, keyed by its digest in {@link descriptors}
   */
  async obtain(layers: readonly OciDescriptor[]): Promise<Map<string, LayerSource>> {
    const stored = await storedLayers(this.#pull.storage);
    if (this.#whyNoDeltas !== undefined) this.#logNoDelta(this.#whyNoDeltas);
    else if (this.#record.deltas === undefined) await this.#saveDeltas(await this.#lookUpDeltas(stored));
    const sources = new Map<string, LayerSource>();
    while (true) {
      this.#needs = await Promise.all(layers.map((layer) => this.#needFor(layer)));
      if (await this.#download(stored, sources)) return sources;
    }
  }

  /** Logs how many bytes the deltas have saved, if there were any. */
  logSavings(): void {
    if (!this.usesDeltas) return;
    const downloadedBytes = sum(this.#needs.map((need) => blobOf(need).size));
    const savedBytes = sum(this.#needs.map(({ layer }) => layer.size)) - downloadedBytes;
    this.#pull.log.info("pulled an image with deltas", { image: this.#pull.image, downloadedBytes, savedBytes });
  }

  #logNoDelta(why: string, level: LogLevel = "info"): void {
    this.#pull.log.state("deltas", "pulling without a delta", { image: this.#pull.image, why }, level);
  }

  async #lookUpDeltas(stored: readonly StoredLayer[]): Promise<LayerDelta[]> {
    if (stored.length === 0) {
      this.#logNoDelta("the device has no older image");
      return [];
    }
    try {
      const published = await findDeltas(this.#pull, this.#found);
      const usable = usableDeltas(published, [...this.#diffIds.values()].flatMap((diffId) => diffId ?? []), stored);
      if (published.length === 0) this.#logNoDelta("none is published");
      else if (usable.length === 0) this.#logNoDelta("none starts from a layer that the device has");
      return usable;
    } catch (error) {
      this.#pull.signal.throwIfAborted();
      if (!isFaultOfDelta(error)) throw error;
      this.#logNoDelta(errorText(error));
      return [];
    }
  }

  async #saveDeltas(deltas: LayerDelta[]): Promise<void> {
    this.#record = { ...this.#record, deltas };
    await this.#pull.folder.save(this.#record);
  }

  /** Chooses between a layer and its delta, by what is left to download of each. */
  async #needFor(layer: OciDescriptor): Promise<Need> {
    const leftOf = async (blob: OciDescriptor) => blob.size - await this.#pull.folder.downloadedBytes(blob);
    const delta = this.#record.deltas?.find(({ to }) => to === this.#diffIds.get(layer.digest));
    const isUsable = delta !== undefined && this.#whyNoDeltas === undefined;
    return { layer, delta: isUsable && await leftOf(delta.blob) < await leftOf(layer) ? delta : undefined };
  }

  /**
   * Adds the needed layers to `sources`.
   *
   * @returns false if a delta has proved useless, so that its layer must be downloaded after all
   */
  async #download(stored: readonly StoredLayer[], sources: Map<string, LayerSource>): Promise<boolean> {
    const pull = this.#pull;
    const blobs = this.#needs.map(blobOf);
    const totalBytes = sum(blobs.map(({ size }) => size));
    let receivedBytes = sum(await Promise.all(blobs.map((blob) => pull.folder.downloadedBytes(blob))));
    await this.#requireSpace(totalBytes, receivedBytes);
    const download = (blob: OciDescriptor) =>
      downloadBlob(pull, this.#found, blob, (sizeBytes) => {
        receivedBytes += sizeBytes;
        pull.onProgress?.({ receivedBytes, totalBytes });
      });
    for (const { delta, layer } of this.#needs) {
      const digest = delta?.to ?? layer.digest;
      if (sources.has(digest)) continue;
      const source = delta === undefined ? await download(layer) : await this.#tryDelta(delta, stored, download);
      if (source === undefined) return false;
      sources.set(digest, source);
    }
    return true;
  }

  /**
   * Downloads a delta and rebuilds its layer once as a test, so that Podman never receives a wrong layer. A delta that
   * fails is dropped from the record, so that a later try does not download it again.
   */
  async #tryDelta(
    delta: LayerDelta,
    stored: readonly StoredLayer[],
    download: (blob: OciDescriptor) => Promise<string>,
  ): Promise<Rebuild | undefined> {
    const { folder, signal, storage } = this.#pull;
    try {
      const old = stored.find(({ diffId }) => diffId === delta.from);
      if (old === undefined) throw deltaError("its old layer has been removed");
      const rebuild = { ...delta, oldFolder: layerFolder(storage, old.id), deltaPath: await download(delta.blob) };
      await verifyRebuild(rebuild, signal);
      return rebuild;
    } catch (error) {
      signal.throwIfAborted();
      if (!isFaultOfDelta(error)) throw error;
      this.#logNoDelta(errorText(error), "warn");
      await folder.discard(delta.blob);
      await this.#saveDeltas((this.#record.deltas ?? []).filter((other) => other !== delta));
      return undefined;
    }
  }

  async #requireSpace(totalBytes: number, downloadedBytes: number): Promise<void> {
    const { folder, image, storage } = this.#pull;
    const space = await measureSpace(storage.root, folder.path);
    const offeredBytes = sum(this.#needs.map(({ delta, layer }) => delta?.archiveBytes ?? layer.size));
    const missingBytes = shortfallBytes(space, offeredBytes, downloadedBytes);
    if (missingBytes > 0) {
      const problem = `no space left on device: it needs at least ${Math.ceil(missingBytes / 2 ** 20)} MiB more`;
      throw new DiskFullError(`Cannot pull ${image}: ${problem}`, missingBytes);
    }
    if (!hasRoomForDownload(space, totalBytes - downloadedBytes)) {
      throw new LeftToPodman(`${folder.path} has too little space`);
    }
  }
}

/** Whether an error calls for the plain pull. A broken link or a rate limit would stop that pull too. */
function isFaultOfDelta(error: unknown): boolean {
  return !(error instanceof RegistryLimitError) && isFleetError(error) && !isInterruption(error);
}

function blobOf({ delta, layer }: Need): OciDescriptor {
  return delta?.blob ?? layer;
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
