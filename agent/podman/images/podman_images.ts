/**
 * Podman's images: looks them up, pulls them, checks them for damage and removes them. `../pull/` does the downloads.
 *
 * @module
 */
import { type Decoded, integer, object } from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { inspectedImage } from "../api/podman_answers.ts";
import { decodeAnswer, type PodmanApi } from "../api/podman_api.ts";
import { engineReference } from "../containers/spec_generator.ts";
import { hasStrayDamagedLayer, hasTruncatedFile, imagesSharingDamage } from "../disk/podman_storage.ts";
import type { ReserveLoans } from "../disk/reserve_loans.ts";
import type { StorageFolder } from "../disk/storage_folder.ts";
import { engineError, isOtherRefusal } from "../engine_error.ts";
import type { ImageStore, OnPulled, PullOptions } from "../port.ts";
import { isCarrierName } from "../pull/carrier_image.ts";
import { IncompleteImages } from "../pull/incomplete_images.ts";
import { pullImage } from "../pull/podman_pull.ts";
import { freeBytesAt } from "../pull/pull_space.ts";
import { type DownloadSettings, ResumingPull } from "../pull/resuming_pull.ts";
import { storedLogin } from "../registry/registry_login.ts";

/**
 * Timeout for unpacking an image or syncing it to disk, in ms. Both can be very slow on an SD card. Without resumable
 * downloads, it also limits Podman's whole pull.
 */
const PODMAN_PULL_TIMEOUT_MS = 120 * 60_000;

/** Timeout for checking one image's files for damage, in ms. It is short because the check delays other workloads. */
const IMAGE_CHECK_MS = 20_000;

interface PodmanImagesOptions {
  readonly api: PodmanApi;
  readonly storage: StorageFolder;
  /** Frees reserved space, so that an image can be inspected and removed on a full disk. */
  readonly loans: ReserveLoans | undefined;
  /** The settings for resumable downloads. Without them, Podman downloads every image itself, within a fixed time. */
  readonly downloads: DownloadSettings | undefined;
  /** Registry logins, as written by `podman login --authfile`. */
  readonly registryAuthFile: string | undefined;
  /** Replaces {@link PODMAN_PULL_TIMEOUT_MS}, for tests. */
  readonly pullTimeoutMs: number | undefined;
  /** A prefix for the host paths that Podman reports. */
  readonly machineRoot: string;
}

export class PodmanImages implements ImageStore {
  readonly #api: PodmanApi;
  readonly #storage: StorageFolder;
  readonly #loans: ReserveLoans | undefined;
  readonly #registryAuthFile: string | undefined;
  readonly #pullTimeoutMs: number;
  readonly #resuming: ResumingPull | undefined;
  readonly #incomplete: IncompleteImages | undefined;

  constructor(options: PodmanImagesOptions) {
    this.#api = options.api;
    this.#storage = options.storage;
    this.#loans = options.loans;
    this.#registryAuthFile = options.registryAuthFile;
    this.#pullTimeoutMs = options.pullTimeoutMs ?? PODMAN_PULL_TIMEOUT_MS;
    this.#resuming = options.downloads && new ResumingPull(options.downloads, {
      api: this.#api,
      unpackTimeoutMs: this.#pullTimeoutMs,
      machineRoot: options.machineRoot,
      isIntact: async (id, signal) => await this.imageId(id, signal) !== null,
      sync: (image, signal) => this.#syncImage(image, signal),
      locate: () => this.#storage.locate(),
      lookUp: (image) => this.#lookUp(image),
      removeImage: (id) => this.#removeImage(id),
    });
    this.#incomplete = options.downloads && new IncompleteImages({
      locate: (signal) => this.#storage.locate(signal),
      removeImage: (id) => this.#removeWithRoom(id, async () => await this.#requestRemoval(id) <= 1),
      clock: options.downloads.clock,
      log: options.downloads.log,
    });
  }

  async imageId(image: string, signal?: AbortSignal): Promise<string | null> {
    try {
      const found = await this.#inspectImage(image, signal);
      return found === null || await this.#isTruncated(found.Id, signal) ? null : found.Id;
    } catch (error) {
      if (!isOtherRefusal(error)) throw error;
      // This error might mean that the image is damaged: Podman's errors for that vary, and even include panics. If
      // `image` is a name, report it as missing, which at worst causes another pull. If it is an ID, confirm the damage
      // first, because reporting an ID as missing can get containers removed.
      if (image.includes("/") || await this.#isTruncated(image, signal)) return null;
      throw error;
    }
  }

  async imageDigest(id: string, signal?: AbortSignal): Promise<string | null> {
    const { Digest = "", NamesHistory } = await this.#inspectImage(id, signal) ?? {};
    // An image with layers from deltas has the digest of a manifest that the agent wrote, which no registry knows.
    if (NamesHistory?.some(isCarrierName)) return null;
    return /^sha256:[0-9a-f]{64}$/.test(Digest) ? Digest : null;
  }

  async imagesSharingDamage(id: string): Promise<string[]> {
    const storage = await this.#storage.locate();
    const found = storage && await imagesSharingDamage(storage, id, AbortSignal.timeout(IMAGE_CHECK_MS));
    return found?.length ? found : [id];
  }

  /** The paths of an image's `VOLUME`s. Empty if the image is missing. */
  async declaredVolumes(image: string): Promise<string[]> {
    const found = await this.#inspectImage(image);
    return Object.keys(found?.Config?.Volumes ?? {});
  }

  async #isTruncated(id: string, signal?: AbortSignal): Promise<boolean> {
    const storage = await this.#storage.locate(signal);
    const limit = AbortSignal.any([AbortSignal.timeout(IMAGE_CHECK_MS), ...signal === undefined ? [] : [signal]]);
    return storage !== undefined && await hasTruncatedFile(storage, id, limit);
  }

  /** Inspects an image. Returns null if Podman does not have the image or cannot read it. */
  async #inspectImage(image: string, signal?: AbortSignal): Promise<Decoded<typeof inspectedImage> | null> {
    try {
      return await this.#requestInspection(image, signal);
    } catch (error) {
      // Podman also refuses to inspect an intact image if an image that shares its layers is incomplete.
      const mayBeRepaired = isOtherRefusal(error) && await this.#incomplete?.remove(signal);
      if (!mayBeRepaired) throw error;
      return await this.#requestInspection(image, signal);
    }
  }

  async #requestInspection(image: string, signal?: AbortSignal): Promise<Decoded<typeof inspectedImage> | null> {
    const what = `look for ${image}`;
    const path = `/libpod/images/${encodeURIComponent(engineReference(image))}/json`;
    try {
      const inspect = () => this.#api.expect({ what, method: "GET", path }, [200, 404], signal);
      // Even an inspection can fail on a full disk, because Podman 4 writes a temporary file for it.
      const answer = await (this.#loans?.retryWithRoom(inspect) ?? inspect());
      return answer.status === 404 ? null : decodeAnswer(what, inspectedImage, answer);
    } catch (error) {
      if (isFleetError(error, "E_ENGINE_DAMAGED")) return null;
      throw error;
    }
  }

  async pull(image: string, signal: AbortSignal, options: PullOptions = {}): Promise<string> {
    await this.#removeStrayLayers(signal);
    const login = options.login ?? await storedLogin(this.#registryAuthFile, image);
    const id = this.#resuming === undefined
      ? await pullImage(this.#api, { image, login, signal }, { timeoutMs: this.#pullTimeoutMs })
      : await this.#resuming.pull(image, signal, { ...options, login });
    await this.#syncImage(image, signal);
    // The pull has succeeded even if this cleanup fails. Leftover downloads are removed once the image is no longer
    // wanted.
    await this.#resuming?.discard((record) => record.image === image, options.onPulled).catch(() => {});
    return id;
  }

  async discardDownloads(isWanted: (image: string) => boolean, onPulled?: OnPulled): Promise<void> {
    await this.#incomplete?.remove();
    await this.#resuming?.discard(({ image }) => !isWanted(image), onPulled);
  }

  async discardLayers(image: string): Promise<void> {
    await this.#resuming?.leftovers.discardLayers(image);
  }

  /** Returns the ID of an image. Null if the image is missing, or too damaged for Podman to describe. */
  async #lookUp(image: string): Promise<string | null> {
    try {
      return (await this.#inspectImage(image))?.Id ?? null;
    } catch (error) {
      if (!isOtherRefusal(error)) throw error;
      return null;
    }
  }

  async #syncImage(image: string, signal: AbortSignal): Promise<void> {
    try {
      await this.#storage.sync(this.#pullTimeoutMs, signal);
    } catch (error) {
      signal.throwIfAborted();
      throw engineError("E_ENGINE_PULL", `Cannot write ${image} to the disk: ${errorText(error)}`, error);
    }
  }

  /**
   * Removes the damaged layers that a power failure during a pull has left without an image. Only Podman's
   * `system check` can do that. The check also removes unused damaged images, but no container or volume. Podman 4
   * lacks the check and does not need it: its pull succeeds, and the layers are removed with the image.
   */
  async #removeStrayLayers(signal: AbortSignal): Promise<void> {
    const storage = await this.#storage.locate(signal);
    if (storage === undefined || !await hasStrayDamagedLayer(storage)) return;
    const query = { quick: "true", repair: "true", unreferenced_layer_max_age: "0s" };
    const request = { what: "remove damaged layers", method: "POST", path: "/libpod/system/check", query } as const;
    // Ignore Podman's answer. Even if the damaged layers remain, the image being pulled might not need them.
    await this.#api.ask({ ...request, timeoutMs: this.#pullTimeoutMs, signal });
  }

  async freeBytes(): Promise<number | null> {
    const storage = await this.#storage.locate();
    return storage === undefined ? null : await freeBytesAt(storage.root);
  }

  removeImage(id: string): Promise<boolean> {
    return this.#removeWithRoom(id, () => this.#removeImage(id));
  }

  /** Runs the removal of an image so that it works on a full disk, and so that a power cut leaks none of its layers. */
  #removeWithRoom(id: string, removal: () => Promise<boolean>): Promise<boolean> {
    const remove = () => this.#loans?.withRoom(removal) ?? removal();
    return this.#resuming?.leftovers.whileRemoving(id, remove) ?? remove();
  }

  async #removeImage(id: string): Promise<boolean> {
    const code = await this.#requestRemoval(id);
    if (code <= 2 || await this.imageId(id) !== null) return code <= 1;
    // The image is damaged and has several names, so remove the names and try again. A forced removal would also delete
    // every container that uses the image, even someone else's.
    const what = `remove the image ${id.slice(0, 12)}`;
    await this.#api.expect({ what, method: "POST", path: `/libpod/images/${encodeURIComponent(id)}/untag` }, [201]);
    return await this.#requestRemoval(id) <= 1;
  }

  /**
   * Asks Podman once to remove an image.
   *
   * @returns the exit code of `podman rmi`: 1 if there is no such image, 2 if it is in use, 125 if it has several names
   */
  async #requestRemoval(id: string): Promise<number> {
    const what = `remove the image ${id.slice(0, 12)}`;
    // Without noprune Podman also removes dangling parent images, which may be someone else's.
    const query = { images: id, force: "false", noprune: "true" };
    const answer = await this.#api.expect({ what, method: "DELETE", path: "/libpod/images/remove", query }, [200]);
    return decodeAnswer(what, object({ ExitCode: integer(0) }), answer).ExitCode;
  }
}
