/**
 * Makes one try to get an image's layers into Podman's storage. The agent finds the manifest, downloads the layers that
 * Podman lacks, and hands them over in a temporary image, called a carrier. It saves its progress (a `PullRecord`) and
 * the downloaded files, so that the next try can continue from there.
 *
 * @module
 */
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { OciDescriptor } from "../../../contracts/releases/oci_artifact.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { isRetryable } from "../../../lib/http/fetch_error.ts";
import { imageConfig, type ImageManifest } from "../../../lib/oci/image_manifest.ts";
import { type Carrier, carrierOf, CarrierRegistry, type LayerFiles, NO_FILES } from "./carrier_image.ts";
import type { PullRecord } from "./download_folder.ts";
import { DiskFullError } from "../engine_error.ts";
import { downloadBlob, type DownloadContext, type FoundImage, ImageSearch } from "./image_download.ts";
import { type PodmanPull, pullImage } from "./podman_pull.ts";
import type { PullOptions } from "../port.ts";
import type { LeftoverStorage, PullLeftovers } from "./pull_leftovers.ts";
import { isManifestStale } from "./pull_patience.ts";
import { hasRoomForDownload, measureSpace, shortfallBytes } from "./pull_space.ts";

/** Maximum size of an image's configuration, in bytes. Podman has the same limit. */
const IMAGE_CONFIG_MAX_BYTES = 4 * 1_024 * 1_024;

/** The access to Podman's image storage that a pull needs. */
export interface LayerStorage extends LeftoverStorage {
  /** A prefix for the host paths that Podman reports. It is empty except in tests. */
  readonly machineRoot: string;
  /** Whether Podman has an image, and no power failure has damaged it. */
  isIntact(id: string, signal: AbortSignal): Promise<boolean>;
  sync(image: string, signal: AbortSignal): Promise<void>;
}

export interface Pull extends DownloadContext, PullOptions {
  /** The folder in which Podman stores images. */
  readonly graphRoot: string;
  /** The time since the pull last made progress, in ms: it received layer data, or looked up the image's tag. */
  idleMs(): number;
  onTagRead(): void;
}

/** Thrown when the agent leaves the download of an image to Podman. The message gives the reason. */
export class LeftToPodman extends Error {}

export class CarrierPull {
  /** Whether a registry or mirror has confirmed that it has the image. */
  isAnswered = false;
  readonly #pull: Pull;
  readonly #storage: LayerStorage;
  readonly #leftovers: PullLeftovers;

  constructor(pull: Pull, storage: LayerStorage, leftovers: PullLeftovers) {
    this.#pull = pull;
    this.#storage = storage;
    this.#leftovers = leftovers;
  }

  async run(): Promise<void> {
    const { architecture, folder, image, isWanted = () => true, onPulled, signal } = this.#pull;
    const discard = (matches: (record: PullRecord) => boolean) => this.#leftovers.discard(matches, onPulled);
    const { found, stored } = await this.#find();
    this.isAnswered = true;
    // Stop if an earlier try already gave Podman all layers. Offering the temporary image (the carrier) again would
    // only lengthen the history that Podman keeps for it.
    //
    // This happens when Podman's own pull of the real image failed afterwards, for example on a rate limit or a
    // signature check.
    if (stored.isUnpacked && await this.#storage.isIntact(stored.id, signal)) return;
    const diffIds = await this.#diffIdsOf(found);
    const carrier = carrierOf(image, found.manifest, diffIds, architecture);
    const earlier = (await folder.records()).find(({ id }) => id === carrier.id);
    const { discardedAtMs, isUnpacked: wasUnpacked = false, openRequests = 0 } = earlier ?? {};
    const isUnpacked = wasUnpacked && discardedAtMs === undefined && await this.#storage.isIntact(carrier.id, signal);
    const record = { ...stored, id: carrier.id, isUnpacked, layers: diffIds, openRequests };
    // Save this pull's record before discarding obsolete pulls. Two pulls can share a downloaded file, and the file is
    // kept if a saved record still lists it.
    await folder.save(record);
    if (stored.id !== record.id) await folder.remove(stored.id);
    if (isUnpacked) return;
    const isSuperseded = (other: PullRecord) =>
      other.id !== record.id && (other.image === image || !isWanted(other.image));
    // Discard obsolete pulls, but for now keep those whose layers Podman has unpacked: this pull may reuse the layers.
    await discard((other) => isSuperseded(other) && !other.isUnpacked);
    try {
      await this.#fill(found, carrier, record, false);
    } catch (error) {
      // Retry if the disk filled up while Podman unpacked the layers. They might still fit without the agent's copy, so
      // the retry frees some space and deletes each downloaded file as Podman reads it.
      //
      // Do not retry if `missingBytes` is above 0. The check before the download has then already found too little
      // space.
      if (!(error instanceof DiskFullError) || error.missingBytes > 0) throw error;
      await discard((other) => other.image !== image && isSuperseded(other));
      await this.#pull.makeRoom?.();
      await this.#fill(found, carrier, record, true);
    }
    await this.#storage.sync(image, signal);
    await folder.save({ ...record, isUnpacked: true });
    await discard(isSuperseded);
  }

  /**
   * Finds a registry or mirror that has the image. Reuses the manifest of an earlier try, unless it is stale.
   *
   * @returns the registry or mirror, and the pull's record, which holds the image's manifest
   */
  async #find(): Promise<{ found: FoundImage; stored: PullRecord }> {
    const pull = this.#pull;
    const stored = (await pull.folder.recordsOf(pull.image)).find(({ manifest }) => manifest !== undefined);
    if (stored !== undefined && !isManifestStale(stored, pull.generation, pull.idleMs())) {
      try {
        return { found: await new ImageSearch(pull, stored.manifest).find(), stored };
      } catch (error) {
        // If the search with the stored manifest failed permanently, go on to fetch a new manifest. The tag may now
        // point to another image, and the registry may have deleted the old one.
        if (!isFleetError(error) || isRetryable(error)) throw error;
      }
    }
    const found = await new ImageSearch(pull).find();
    pull.onTagRead();
    return { found, stored: await this.#store(found.manifest) };
  }

  /**
   * Saves the image's manifest in a record of this pull. The record gets a temporary ID, because the final ID is
   * computed from the image's configuration, which has not been downloaded yet.
   */
  async #store(manifest: ImageManifest): Promise<PullRecord> {
    const { folder, generation, image } = this.#pull;
    const digests = [manifest.config, ...manifest.layers].map(({ digest }) => digest);
    const id = sha256Hex(`manifest ${image}`);
    const record = defined({ id, image, digests, isUnpacked: false, manifest, generation });
    await folder.create();
    await folder.forgetManifest(image);
    await folder.save(record);
    return record;
  }

  async #diffIdsOf(found: FoundImage): Promise<string[]> {
    const { config } = found.manifest;
    if (config.size > IMAGE_CONFIG_MAX_BYTES) throw new LeftToPodman("its configuration is too large");
    const path = await downloadBlob(this.#pull, found, config);
    const bytes = await osFileSystem.readFile(path, IMAGE_CONFIG_MAX_BYTES);
    const { rootfs } = decodeBytes(imageConfig, bytes ?? new Uint8Array(), IMAGE_CONFIG_MAX_BYTES);
    return rootfs.diff_ids;
  }

  /**
   * Loads the layers into Podman, which pulls them from the agent as a temporary image (`carrier`):
   *
   * 1. The agent serves the image without layers, and notes which layers Podman asks for.
   * 2. The agent downloads those layers.
   * 3. Podman pulls again, and gets them.
   */
  async #fill(found: FoundImage, carrier: Carrier, record: PullRecord, areGivenAway: boolean): Promise<void> {
    const { image, signal } = this.#pull;
    let files = NO_FILES;
    const needed = new Map<string, OciDescriptor>();
    for (let mayRepair = true;;) {
      const lacking = await this.#leftovers.whileOffering(
        record,
        (watcher) => this.#offer({ ...watcher, image, signal }, carrier, files),
      );
      if (lacking.length === 0) {
        // Podman has all layers, but a power cut during an earlier try may have truncated their files. If so, remove
        // the temporary carrier image, which removes its layers too, and start over once.
        if (!mayRepair || await this.#storage.isIntact(carrier.id, signal)) return;
        mayRepair = false;
        await this.#storage.removeImage(carrier.id);
        continue;
      }
      // Give up if Podman asks only for layers that were already downloaded, because another round would not help.
      //
      // Rarely, Podman asks for additional layers in a later round. It had those layers at first, but lost them when an
      // image was removed, such as a damaged temporary image (a carrier).
      if (lacking.every(({ digest }) => needed.has(digest))) throw new LeftToPodman("a downloaded layer has gone");
      for (const layer of lacking) needed.set(layer.digest, layer);
      files = { paths: await this.#download(found, [...needed.values()]), areGivenAway };
    }
  }

  /**
   * Has Podman pull the temporary carrier image from a registry that the agent runs on the loopback interface.
   *
   * @returns the layers that Podman asked for but that are not in `files`. Empty if the pull succeeded
   */
  async #offer(pull: PodmanPull, carrier: Carrier, files: LayerFiles): Promise<OciDescriptor[]> {
    const { image, signal } = pull;
    const { api, unpackTimeoutMs } = this.#storage;
    await using registry = new CarrierRegistry(carrier, files);
    try {
      await pullImage(api, pull, { timeoutMs: unpackTimeoutMs, from: registry.reference });
    } catch (error) {
      if (!isFleetError(error, "E_ENGINE_PULL")) throw error;
      if (registry.lacking.length > 0) return registry.lacking;
      throw new LeftToPodman(`Podman takes no layers from the agent: ${error.message}`);
    }
    // Untag the temporary image: each pull adds a random name to it, and Podman refuses to remove an image that has
    // several names.
    const what = `pull ${image}`;
    await api.expect({ what, method: "POST", path: `/libpod/images/${carrier.id}/untag` }, [201], signal);
    return [];
  }

  /**
   * Downloads the layers, after checking that the disk has room for them.
   *
   * @returns the layers' files, by digest
   */
  async #download(found: FoundImage, layers: readonly OciDescriptor[]): Promise<Map<string, string>> {
    const pull = this.#pull;
    const totalBytes = sum(layers.map(({ size }) => size));
    let receivedBytes = sum(await Promise.all(layers.map((layer) => pull.folder.downloadedBytes(layer))));
    await this.#requireSpace(totalBytes, receivedBytes);
    const onKept = (sizeBytes: number) => {
      receivedBytes += sizeBytes;
      pull.onProgress?.({ receivedBytes, totalBytes });
    };
    const paths = new Map<string, string>();
    for (const layer of layers) paths.set(layer.digest, await downloadBlob(pull, found, layer, onKept));
    return paths;
  }

  async #requireSpace(totalBytes: number, downloadedBytes: number): Promise<void> {
    const { folder, graphRoot, image } = this.#pull;
    const space = await measureSpace(this.#storage.machineRoot + graphRoot, folder.path);
    const missingBytes = shortfallBytes(space, totalBytes, downloadedBytes);
    if (missingBytes > 0) {
      const problem = `no space left on device: it needs at least ${Math.ceil(missingBytes / 2 ** 20)} MiB more`;
      throw new DiskFullError(`Cannot pull ${image}: ${problem}`, missingBytes);
    }
    if (!hasRoomForDownload(space, totalBytes - downloadedBytes)) {
      throw new LeftToPodman(`${folder.path} has too little space`);
    }
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
