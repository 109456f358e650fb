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
import { IMAGE_CONFIG_MAX_BYTES, imageConfig, type ImageManifest } from "../../../lib/oci/image_manifest.ts";
import { splitReference } from "../../../lib/oci/image_name.ts";
import { type Carrier, carrierOf, CarrierRegistry, isCarrierName, type LayerFiles, NO_FILES } from "./carrier_image.ts";
import type { PullRecord } from "./download_folder.ts";
import { DiskFullError, UnmappedOwnerError } from "../engine_error.ts";
import { downloadBlob, type FoundImage, ImageSearch } from "./image_download.ts";
import { type PodmanPull, pullImage } from "./podman_pull.ts";
import { LayerSupply, LeftToPodman, type SupplyContext } from "./layer_supply.ts";
import type { LeftoverStorage, PullLeftovers } from "./pull_leftovers.ts";
import { isManifestStale } from "./pull_patience.ts";
import { namesOfImage } from "../disk/podman_storage.ts";

/** The access to Podman's image storage that a pull needs. */
export interface LayerStorage extends LeftoverStorage {
  /** A prefix for the host paths that Podman reports. It is empty except in tests. */
  readonly machineRoot: string;
  /** Whether Podman has an image, and no power failure has damaged it. */
  isIntact(id: string, signal: AbortSignal): Promise<boolean>;
  sync(image: string, signal: AbortSignal): Promise<void>;
}

export interface Pull extends SupplyContext {
  /** The time since the pull last made progress, in ms: it received layer data, or looked up the image's tag. */
  idleMs(): number;
  onTagRead(): void;
}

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

  /**
   * Gets the image's layers into Podman's storage.
   *
   * @returns the image's ID if the image is complete, or undefined if Podman's own pull has to follow
   */
  async run(): Promise<string | undefined> {
    const { architecture, folder, image, isWanted = () => true, onPulled, signal } = this.#pull;
    const discard = (matches: (record: PullRecord) => boolean) => this.#leftovers.discard(matches, onPulled);
    const { found, stored } = await this.#find();
    this.isAnswered = true;
    // Stop if an earlier try already gave Podman all layers. Offering the temporary image (the carrier) again would
    // only lengthen the history that Podman keeps for it.
    //
    // This happens when Podman's own pull of the real image failed afterwards, for example on a rate limit or a
    // signature check.
    if (stored.isUnpacked && await this.#storage.isIntact(stored.id, signal)) return undefined;
    const config = await this.#configOf(found);
    const diffIds = decodeBytes(imageConfig, config, IMAGE_CONFIG_MAX_BYTES).rootfs.diff_ids;
    const carrier = carrierOf(image, found.manifest, diffIds, architecture);
    const earlier = (await folder.records()).find(({ id }) => id === carrier.id);
    const { discardedAtMs, isUnpacked: wasUnpacked = false, openRequests = 0 } = earlier ?? {};
    const isUnpacked = wasUnpacked && discardedAtMs === undefined && await this.#storage.isIntact(carrier.id, signal);
    // Whenever the agent reads the tag again, it also asks for deltas again, unless it has some to continue with.
    const deltas = earlier?.deltas?.length ? earlier.deltas : stored.deltas;
    const record = { ...stored, id: carrier.id, isUnpacked, layers: diffIds, openRequests, ...defined({ deltas }) };
    // Save this pull's record before discarding obsolete pulls. Two pulls can share a downloaded file, and the file is
    // kept if a saved record still lists it.
    await folder.save(record);
    if (stored.id !== record.id) await folder.remove(stored.id);
    if (isUnpacked) return undefined;
    const isSuperseded = (other: PullRecord) =>
      other.id !== record.id && (other.image === image || !isWanted(other.image));
    // Discard obsolete pulls, but for now keep those whose layers Podman has unpacked: this pull may reuse the layers.
    await discard((other) => isSuperseded(other) && !other.isUnpacked);
    const supply = new LayerSupply(this.#pull, found, record, diffIds);
    const layers = await this.#fillWithRoom(carrier, supply, async () => {
      await discard((other) => other.image !== image && isSuperseded(other));
      await this.#pull.makeRoom?.();
    });
    await this.#storage.sync(image, signal);
    const isAsPublished = layers.every(({ digest }, index) => digest === found.manifest.layers[index]?.digest);
    if (isAsPublished) await folder.save({ ...supply.record, isUnpacked: true });
    await discard(isSuperseded);
    const id = isAsPublished ? undefined : await this.#assemble({ ...found.manifest, layers }, config);
    supply.logSavings();
    return id;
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

  async #configOf(found: FoundImage): Promise<Uint8Array<ArrayBuffer>> {
    const { config } = found.manifest;
    if (config.size > IMAGE_CONFIG_MAX_BYTES) throw new LeftToPodman("its configuration is too large");
    const path = await downloadBlob(this.#pull, found, config);
    return new Uint8Array(await osFileSystem.readFile(path, IMAGE_CONFIG_MAX_BYTES) ?? []);
  }

  /** Loads the layers into Podman. If the disk is full, tries again in ways that need less space. */
  async #fillWithRoom(
    carrier: Carrier,
    supply: LayerSupply,
    makeRoom: () => Promise<void>,
  ): Promise<readonly OciDescriptor[]> {
    for (let hasMadeRoom = false;; hasMadeRoom = true) {
      try {
        // The layers might fit without the agent's copy, so a retry deletes each downloaded file as Podman reads it.
        return await this.#fill(carrier, supply, hasMadeRoom);
      } catch (error) {
        if (!(error instanceof DiskFullError)) throw error;
        // If `missingBytes` is above 0, the check before the download has found too little space even for that retry.
        if (!supply.usesDeltas && (hasMadeRoom || error.missingBytes > 0)) throw error;
        // Podman's temporary copy of a rebuilt layer is uncompressed, so the published layer needs less space.
        if (hasMadeRoom) supply.forgoDeltas("the disk has too little space to rebuild the layers");
        else await makeRoom();
      }
    }
  }

  /**
   * Loads the layers into Podman, which pulls them from the agent as a temporary image (`carrier`):
   *
   * 1. The agent serves the image without layers, and notes which layers Podman asks for.
   * 2. The agent downloads those layers, or their deltas.
   * 3. Podman pulls again, and gets them.
   *
   * @returns the layers, as Podman knows them now
   */
  async #fill(carrier: Carrier, supply: LayerSupply, areGivenAway: boolean): Promise<readonly OciDescriptor[]> {
    const { image, signal } = this.#pull;
    let files = NO_FILES;
    const needed = new Map<string, OciDescriptor>();
    for (let mayRepair = true;;) {
      const layers = await supply.descriptors();
      const offered = { ...carrier, manifest: { ...carrier.manifest, layers } };
      const positions = await this.#leftovers.whileOffering(
        supply.record,
        (watcher) => this.#offer({ ...watcher, image, signal }, offered, files),
      );
      const lacking = carrier.manifest.layers.filter((_, index) => positions.includes(index));
      if (lacking.length === 0) {
        // Each pull adds a random name to the carrier, and Podman refuses to remove an image that has several names.
        await this.#changeName(carrier.id, "untag");
        // Podman has all layers, but a power cut during an earlier try may have truncated their files. If so, remove
        // the temporary carrier image, which removes its layers too, and start over once.
        if (!mayRepair || await this.#storage.isIntact(carrier.id, signal)) return layers;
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
      files = { sources: await supply.obtain([...needed.values()]), areGivenAway };
    }
  }

  /**
   * Has Podman pull the temporary carrier image from a registry that the agent runs on the loopback interface.
   *
   * @returns the positions of the layers that Podman asked for and `files` lacks. Empty if the pull succeeded
   */
  async #offer(pull: PodmanPull, carrier: Carrier, files: LayerFiles): Promise<number[]> {
    const { api, unpackTimeoutMs } = this.#storage;
    await using registry = new CarrierRegistry(carrier, files);
    try {
      await pullImage(api, pull, { timeoutMs: unpackTimeoutMs, from: registry.reference });
    } catch (error) {
      if (!isFleetError(error, "E_ENGINE_PULL") || error instanceof UnmappedOwnerError) throw error;
      if (registry.lacking.length > 0) return registry.lacking;
      throw new LeftToPodman(`Podman takes no layers from the agent: ${error.message}`);
    }
    return [];
  }

  /**
   * Creates the real image from its configuration and the layers in Podman's storage. This replaces Podman's own pull,
   * which would download the rebuilt layers after all.
   *
   * @returns the image's ID
   */
  async #assemble(manifest: ImageManifest, config: Uint8Array<ArrayBuffer>): Promise<string> {
    const { image, onPulled, signal, storage } = this.#pull;
    const id = manifest.config.digest.slice("sha256:".length);
    if (!await this.#storage.isIntact(id, signal)) {
      // Report the image before it exists, so that it is pruned even if the pull ends before the image has its name.
      await onPulled?.(id, image);
      const lacking = await this.#offer({ image, signal }, { id, manifest, config }, NO_FILES);
      if (lacking.length > 0) throw new LeftToPodman("a rebuilt layer has gone");
    }
    for (const name of (await namesOfImage(storage, id)).filter(isCarrierName)) {
      await this.#changeName(id, "untag", name);
    }
    await this.#changeName(id, "tag", image);
    return id;
  }

  /** Adds or removes a name of an image. Without a name, `untag` removes all names. */
  async #changeName(id: string, change: "tag" | "untag", name?: string): Promise<void> {
    const { image, signal } = this.#pull;
    const { registry, repository, target } = splitReference(name ?? "");
    const query = name === undefined ? {} : { repo: `${registry}/${repository}`, tag: target };
    const request = { what: `pull ${image}`, method: "POST", path: `/libpod/images/${id}/${change}`, query } as const;
    await this.#storage.api.expect(request, [201], signal);
  }
}
