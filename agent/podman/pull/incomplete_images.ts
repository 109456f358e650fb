/**
 * Removes the images that a power cut has left without a manifest. Nobody can use such an image. While it exists,
 * Podman cannot measure its storage, and fails to inspect intact images that have the same top layer or one more layer.
 *
 * @module
 */
import { errorText } from "../../../contracts/core/errors.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { imagesWithoutManifest, type StorageLocation } from "../disk/podman_storage.ts";
import { ignoreRefusal } from "../engine_error.ts";

/** How long Podman may take to store the manifest of an image that it has just created, in ms. */
export const IMAGE_WRITE_MS = 5_000;
/** The pause after a failed removal, in ms. Each try delays the workloads and writes to the disk. */
export const REMOVAL_RETRY_MS = 10 * 60_000;

interface IncompleteImagesOptions {
  readonly locate: (signal?: AbortSignal) => Promise<StorageLocation | undefined>;
  /** Removes an image without inspecting it, and returns whether the image is gone. */
  readonly removeImage: (id: string) => Promise<boolean>;
  readonly clock: Clock;
  readonly log: Logger;
}

export class IncompleteImages {
  readonly #options: IncompleteImagesOptions;
  #retryAtMs = -Infinity;

  constructor(options: IncompleteImagesOptions) {
    this.#options = options;
  }

  /**
   * Removes each image that has no manifest, and still has none after {@link IMAGE_WRITE_MS}.
   *
   * @returns whether any image had no manifest at first. False during the pause after a failed removal
   */
  async remove(signal?: AbortSignal): Promise<boolean> {
    const { clock, locate } = this.#options;
    if (clock.monotonicMs() < this.#retryAtMs) return false;
    const storage = await locate(signal);
    if (storage === undefined) return false;
    const suspects = await imagesWithoutManifest(storage);
    if (suspects.length === 0) return false;
    // A running pull, which may be someone else's, could be writing one of these images.
    await clock.sleep(IMAGE_WRITE_MS, signal);
    const incomplete = (await imagesWithoutManifest(storage)).filter((id) => suspects.includes(id));
    for (const id of incomplete) await this.#removeOne(id);
    return true;
  }

  async #removeOne(imageId: string): Promise<void> {
    const { clock, log, removeImage } = this.#options;
    let error = "Podman keeps the image";
    try {
      if (await removeImage(imageId)) return log.info("incomplete image removed", { imageId });
    } catch (refusal) {
      ignoreRefusal(refusal);
      error = errorText(refusal);
    }
    this.#retryAtMs = clock.monotonicMs() + REMOVAL_RETRY_MS;
    log.warn("cannot remove an incomplete image", { imageId, error });
  }
}
