/**
 * Records the layers that each image pull could leave in Podman's storage, and removes them once they are not needed.
 *
 * Podman keeps each layer as soon as it is unpacked. If the pull then fails, those layers belong to no image, so no
 * listing shows them and no prune removes them. Podman 4.3 cannot remove a layer by itself, and the `system check` of
 * later versions would also remove the layers of other people's pulls.
 *
 * So the agent records the digests of the layers before Podman gets a request. To remove unused layers, it has Podman
 * pull a temporary image made of them (a carrier), and removes that image. Podman decides which layers are deleted with
 * the carrier, so a mistake cannot damage an image.
 *
 * A signature policy that rejects images by default rejects the carrier too, so the agent then cannot remove the layers
 * of a failed pull.
 *
 * @module
 */
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { OCI_LAYERS_MAX } from "../../../contracts/core/limits.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { carrierOfStored, CarrierRegistry, NO_FILES } from "./carrier_image.ts";
import type { DownloadFolder, PullRecord } from "./download_folder.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import { PODMAN_REQUEST_TIMEOUT_MS } from "../api/podman_http.ts";
import { pullImage, type PullWatcher } from "./podman_pull.ts";
import {
  layersOfImage,
  type StorageLocation,
  type StoredLayer,
  strayStacks,
  unnamedImages,
} from "../disk/podman_storage.ts";
import type { OnPulled } from "../port.ts";

/** The Podman operations that the cleanup uses. */
export interface LeftoverStorage {
  readonly api: PodmanApi;
  /** How long Podman may take to unpack an image, in ms. */
  readonly unpackTimeoutMs: number;
  locate(): Promise<StorageLocation | undefined>;
  /** Resolves a reference such as `app:1.4` to the ID of a local image, even if that image is damaged. */
  lookUp(image: string): Promise<string | null>;
  removeImage(id: string): Promise<boolean>;
}

/**
 * Matches a digest, or a prefix of at least 12 digits. Podman's progress gives the first 12 digits of a digest.
 * Anything shorter could match someone else's layer.
 */
const DIGEST_PREFIX = /^sha256:[0-9a-f]{12,64}$/;

function hasAskedFor({ digests, layers = [] }: PullRecord, digest: string): boolean {
  return [...digests, ...layers].some((asked) => digest.startsWith(asked) && DIGEST_PREFIX.test(asked));
}

/**
 * Whether every layer was requested by one of the recorded pulls. One matching layer would prove nothing, because
 * unrelated images can share layers.
 */
function areLayersOf(records: readonly PullRecord[], layers: readonly StoredLayer[]): boolean {
  return layers.every(({ blobDigest, diffId }) =>
    records.some((record) => hasAskedFor(record, diffId) || hasAskedFor(record, blobDigest))
  );
}

function blankRecord(id: string, image: string): PullRecord {
  return { id, image, digests: [], isUnpacked: false };
}

export class PullLeftovers {
  readonly #folder: DownloadFolder;
  readonly #storage: LeftoverStorage;
  readonly #clock: Clock;
  readonly #log: Logger;

  constructor(folder: DownloadFolder, storage: LeftoverStorage, { clock, log }: { clock: Clock; log: Logger }) {
    this.#folder = folder;
    this.#storage = storage;
    this.#clock = clock;
    this.#log = log;
  }

  /**
   * Saves a pull's record. A failure is ignored, because an image must be pulled or removed even if the record's disk
   * is full or read-only.
   */
  async #trySave(record: PullRecord): Promise<void> {
    try {
      await this.#folder.create();
      await this.#folder.save(record);
    } catch (error) {
      if (!isFleetError(error)) throw error;
    }
  }

  /**
   * Runs `request`, in which Podman fetches downloaded layers from the agent. Until Podman finishes, the pull's record
   * on disk counts the request as open. This tells a later cleanup that Podman could still be writing layers.
   */
  async whileOffering<T>(record: PullRecord, request: (watcher: PullWatcher) => Promise<T>): Promise<T> {
    const { openRequests = 0 } = record;
    await this.#trySave({ ...record, openRequests: openRequests + 1 });
    let hasEnded = false;
    try {
      return await request({ onEnd: () => hasEnded = true });
    } finally {
      if (hasEnded) await this.#trySave(record);
    }
  }

  /**
   * Runs `request`, in which Podman pulls an image from its registry. Records each layer that Podman reports, so that a
   * cleanup also finds layers that the agent did not download.
   */
  async whilePulling<T>(
    image: string,
    onPulled: OnPulled | undefined,
    request: (watcher: PullWatcher) => Promise<T>,
  ): Promise<T> {
    let record = await this.#openOwnPull(image);
    let saved = Promise.resolve();
    let hasEnded = false;
    const onLayer = (digest: string) => {
      const { layers = [] } = record;
      if (layers.includes(digest)) return;
      const extended = record = { ...record, layers: [...layers, digest].slice(-OCI_LAYERS_MAX) };
      // Podman reports many layers in quick succession, so skip a queued save if a newer record has replaced this one.
      saved = saved.then(() => extended === record ? this.#trySave(extended) : undefined);
    };
    try {
      return await request({ onLayer, onEnd: () => hasEnded = true });
    } finally {
      await saved;
      if (hasEnded) {
        await this.#reportImage(record, onPulled);
        await this.#trySave({ ...record, openRequests: (record.openRequests ?? 1) - 1 });
      }
    }
  }

  async #openOwnPull(image: string): Promise<PullRecord> {
    const id = sha256Hex(`pull ${image}`);
    const earlier = (await this.#folder.records().catch(() => [])).filter((record) => record.image === image);
    const { formerId = null, openRequests = 0 } = earlier.find((record) => record.id === id) ?? {};
    const known = new Set(earlier.flatMap(({ digests, layers = [] }) => [...digests, ...layers]));
    const record = {
      ...blankRecord(id, image),
      layers: [...known].slice(-OCI_LAYERS_MAX),
      openRequests: openRequests + 1,
      // Record the ID that the image's name has before the pull. A different ID later shows that the agent added the
      // image. If an earlier pull could still be running, reuse the ID that it recorded, because a new lookup could
      // find the image that this earlier pull has added.
      formerId: openRequests > 0 ? formerId : await this.#storage.lookUp(image),
    };
    await this.#trySave(record);
    return record;
  }

  async #reportImage(record: PullRecord, onPulled?: OnPulled): Promise<void> {
    const { formerId, image, openRequests } = record;
    if (formerId === undefined || !openRequests) return;
    const storage = await this.#storage.locate();
    const unnamed = storage === undefined ? [] : await unnamedImages(storage);
    // Look for an untagged image that this pull created, and otherwise look up the image by name. An image's ID is the
    // digest of its configuration, so the ID can be matched against the digests that the pull requested.
    const id = unnamed.find((id) => hasAskedFor(record, `sha256:${id}`)) ?? await this.#storage.lookUp(image);
    if (id !== null && id !== formerId) await onPulled?.(id, image);
  }

  /**
   * Records an image's layers on disk, and then calls `remove`. Podman removes the image first and its layers second,
   * so a power cut in between leaves unused layers behind. The record lets a later cleanup find them.
   */
  async whileRemoving(imageId: string, remove: () => Promise<boolean>): Promise<boolean> {
    const storage = await this.#storage.locate();
    const layers = storage === undefined ? [] : await layersOfImage(storage, imageId);
    if (layers.length === 0) return await remove();
    const id = sha256Hex(`remove ${imageId}`);
    const diffIds = layers.map(({ diffId }) => diffId);
    await this.#trySave({ ...blankRecord(id, ""), layers: diffIds, discardedAtMs: this.#clock.nowMs() });
    const isGone = await remove();
    await this.#folder.remove(id).catch(() => {});
    return isGone;
  }

  /**
   * Removes the downloaded files, temporary images and layers of the matching pulls. Also cleans up again after pulls
   * that were discarded earlier, because Podman may have continued them.
   *
   * @returns the pulls that match
   */
  async discard(matches: (record: PullRecord) => boolean, onPulled?: OnPulled): Promise<PullRecord[]> {
    const records = await this.#folder.records();
    const kept = records.filter((record) => record.discardedAtMs === undefined && !matches(record));
    const ended = records.filter((record) => !kept.includes(record));
    const matching = ended.filter(({ discardedAtMs }) => discardedAtMs === undefined);
    // Delete the downloaded files first, because Podman needs a little free space even to remove something.
    await this.#folder.keepOnly(records, kept);
    if (ended.length === 0) return [];
    // Remove the temporary images before searching for unused layers. Podman finishes the layer that it is unpacking
    // before it answers the removal, so the search finds that layer too.
    for (const { id } of matching) await this.#removeCarrier(id);
    let isClean = await this.#removeStrayLayers(ended, kept);
    for (const record of ended) {
      await this.#reportImage(record, onPulled);
      if (await this.#mayHaveImage(record.id) && !await this.#removeCarrier(record.id)) isClean = false;
    }
    for (const record of ended) await this.#retire(record, isClean);
    return matching;
  }

  /** Removes the layers that a failed pull has unpacked, and keeps its downloads. */
  async discardLayers(image: string): Promise<void> {
    const records = await this.#folder.records();
    const others = records.filter((record) => record.image !== image && record.discardedAtMs === undefined);
    await this.#removeStrayLayers(records.filter((record) => record.image === image), others);
  }

  /**
   * Deletes the record of a discarded pull. If more cleanup could be needed, marks the record as discarded instead.
   * Podman can go on unpacking layers after the agent abandons a request. So a marked record is kept until the cleanup
   * is complete, or the timeout for unpacking has passed.
   */
  async #retire(record: PullRecord, isClean: boolean): Promise<void> {
    const nowMs = this.#clock.nowMs();
    const { discardedAtMs = nowMs, id, openRequests } = record;
    const isOver = Math.abs(nowMs - discardedAtMs) >= this.#storage.unpackTimeoutMs;
    if (isOver || (isClean && !openRequests)) await this.#folder.remove(id);
    else if (record.discardedAtMs === undefined) await this.#folder.save({ ...record, discardedAtMs });
  }

  async #mayHaveImage(id: string): Promise<boolean> {
    const storage = await this.#storage.locate();
    return storage === undefined || (await layersOfImage(storage, id)).length > 0;
  }

  /**
   * Removes a carrier (the temporary image that delivers a pull's layers), untagging it if necessary. Each abandoned
   * pull gives the carrier another name, and Podman does not remove an image with several names.
   */
  async #removeCarrier(id: string): Promise<boolean> {
    if (await this.#storage.removeImage(id)) return true;
    await this.#storage.api.ask({ what: "remove a carrier", method: "POST", path: `/libpod/images/${id}/untag` });
    return await this.#storage.removeImage(id);
  }

  /**
   * Removes the unused layers of the `ended` pulls, except those that the `kept` pulls can use.
   *
   * @returns whether all those layers are gone
   */
  async #removeStrayLayers(ended: readonly PullRecord[], kept: readonly PullRecord[]): Promise<boolean> {
    const storage = await this.#storage.locate();
    if (storage === undefined) return false;
    let isClean = true;
    for (const { layers, unshared } of await strayStacks(storage)) {
      if (!areLayersOf(ended, unshared) || areLayersOf(kept, unshared)) continue;
      if (!await this.#removeStack(layers)) isClean = false;
    }
    return isClean;
  }

  /**
   * Removes a stack of layers by creating a temporary image from them and removing that image. Podman removes layers
   * only together with an image, and spares those that something else uses.
   */
  async #removeStack(layers: readonly StoredLayer[]): Promise<boolean> {
    const carrier = carrierOfStored(layers);
    await this.#trySave({ ...blankRecord(carrier.id, ""), openRequests: 1, discardedAtMs: this.#clock.nowMs() });
    await using registry = new CarrierRegistry(carrier, NO_FILES);
    const pull = { image: "the layers of an unfinished pull", signal: new AbortController().signal };
    try {
      await pullImage(this.#storage.api, pull, { timeoutMs: PODMAN_REQUEST_TIMEOUT_MS, from: registry.reference });
    } catch (error) {
      if (!isFleetError(error, "E_ENGINE_PULL")) throw error;
      this.#log.state("layers", "cannot remove unused layers", { error: errorText(error) }, "warn");
      return false;
    }
    if (!await this.#removeCarrier(carrier.id)) return false;
    await this.#folder.remove(carrier.id);
    return true;
  }
}
