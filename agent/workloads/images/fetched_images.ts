/**
 * Pulls images, and removes them again when they are no longer used or the disk is full.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { DEVICE_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { RegistryLogin } from "../../../lib/oci/registry_auth.ts";
import { FETCHED_IMAGES_MAX } from "../../config.ts";
import {
  DiskFullError,
  LostDownloadError,
  pullFailure,
  RegistryLimitError,
  UnmappedOwnerError,
} from "../../podman/engine_error.ts";
import type { EngineContainer, ImageStore, PullOptions } from "../../podman/port.ts";
import type { FetchedImage, KeptWorkloads, RefusedImage, UnfitImage } from "../kept_workloads.ts";
import type { KeptImages } from "../plan/deployment_record.ts";
import type { PullReports } from "./pull_reports.ts";

/** The first wait before an image that did not fit is tried again, in ms. It doubles each time. */
const FULL_RETRY_MIN_MS = 60 * 60_000;
/** The first wait after a download that broke and cannot be resumed, in ms. It grows by {@link LOST_RETRY_FACTOR}. */
const LOST_RETRY_MIN_MS = 60_000;
/**
 * The factor by which the retry delay grows after each download that broke and cannot be resumed. A download that
 * always breaks is thus tried seven times on the first day.
 */
const LOST_RETRY_FACTOR = 4;
/** The longest delay before retrying a pull that filled the disk or could not be resumed, in ms. */
const DOWNLOAD_RETRY_MAX_MS = 24 * 60 * 60_000;
/**
 * A pull that failed on a full disk is retried at once when this many bytes have been freed. The amount is large enough
 * that a mere log rotation does not trigger a retry.
 */
const FULL_RETRY_FREED_BYTES = 64 * 1_024 * 1_024;
/**
 * If the disk filled up while an image was being unpacked, at least this many bytes must be freed before the image is
 * downloaded again. Waiting alone is not enough.
 */
const FULL_RETRY_FREED_MIN_BYTES = 1_024 * 1_024;

type LoginFor = (image: string) => Promise<RegistryLogin | undefined>;

/** The images that the device still needs or wants to keep. */
interface Reserved {
  /** The image references of the desired containers, each with its deployment's generation. */
  readonly wanted: ReadonlyMap<string, number>;
  /** Whether `wanted` lists the images of all the device's deployments. */
  readonly isAllKnown: boolean;
  readonly kept: KeptImages;
}

/**
 * Delays the retry of a failed pull that is expensive to repeat. It applies after a broken download that cannot be
 * resumed, when the disk is full and no image is left to remove, and when Podman cannot unpack the image.
 */
interface PullBackoff {
  /**
   * The error of the failed pull. It is cleared once the wait is over, but the rest of the backoff stays, so that the
   * next wait is longer.
   */
  readonly error: unknown;
  readonly generation: number | undefined;
  /** The free space after the failure, in bytes. Null unless the disk was full. */
  readonly freeBytes: number | null;
  readonly waitMs: number;
  readonly untilMs: number;
}

/** A backoff that ends only when the deployment changes or is retried. */
function endlessBackoff(error: UnmappedOwnerError, generation: number | undefined): PullBackoff {
  return { error, generation, freeBytes: null, waitMs: 0, untilMs: Infinity };
}

/** Whether Podman ran out of space while unpacking the layers, so that another try must download them again. */
function wasUnfit({ error }: PullBackoff): boolean {
  return error instanceof DiskFullError && error.missingBytes === 0;
}

/**
 * Whether a backoff has ended, because enough time has passed or enough space was freed.
 *
 * @param freeBytes The current free space; null if unknown
 */
function isOver(backoff: PullBackoff, nowMs: number, freeBytes: number | null): boolean {
  const isDue = nowMs >= backoff.untilMs;
  if (backoff.freeBytes === null || freeBytes === null) return isDue;
  const freedBytes = freeBytes - backoff.freeBytes;
  if (freedBytes >= FULL_RETRY_FREED_BYTES) return true;
  return isDue && (!wasUnfit(backoff) || freedBytes >= FULL_RETRY_FREED_MIN_BYTES);
}

/** Tracks the images that the agent pulled. Other images are removed only if they hold a damaged layer. */
export class FetchedImages {
  readonly #store: ImageStore;
  readonly #keep: number;
  readonly #clock: Clock;
  readonly #loginFor: LoginFor;
  readonly #reports: PullReports;
  readonly #save: () => Promise<unknown>;
  /** The last backoff of each image, keyed by image reference. */
  readonly #backoffs = new Map<string, PullBackoff>();
  /** The images whose pull has begun and has not succeeded. */
  readonly #unfinished = new Set<string>();
  /** The registry whose rate limit stopped an image's last pull, keyed by image reference. */
  readonly #limitedBy = new Map<string, string>();
  #reserved: Reserved = { wanted: new Map(), isAllKnown: false, kept: { needed: new Set(), spare: new Set() } };
  /** The images that the agent has pulled, most recently used last. */
  #images: readonly FetchedImage[] = [];

  /**
   * Creates a tracker with no images.
   *
   * @param keep How many unused images to keep
   * @param save Writes {@link images} to the disk
   */
  constructor(
    store: ImageStore,
    keep: number,
    clock: Clock,
    loginFor: LoginFor,
    reports: PullReports,
    save: () => Promise<unknown>,
  ) {
    this.#store = store;
    this.#keep = keep;
    this.#clock = clock;
    this.#loginFor = loginFor;
    this.#reports = reports;
    this.#save = save;
  }

  /** Restores what the previous agent process saved: the images it pulled, and those that it must not pull yet. */
  restore({ images, refusedImages = [], unfitImages = [] }: KeptWorkloads): void {
    this.#images = images;
    const wait = { waitMs: 0, untilMs: this.#clock.monotonicMs() };
    for (const { freeBytes, generation, image } of unfitImages) {
      const error = pullFailure(image, "no space left on device");
      this.#backoffs.set(image, { ...wait, error, generation, freeBytes });
    }
    for (const { error, generation, image } of refusedImages) {
      this.#backoffs.set(image, endlessBackoff(new UnmappedOwnerError(error), generation));
    }
  }

  get refusedImages(): RefusedImage[] {
    return [...this.#backoffs].flatMap(([image, { error, generation }]) =>
      error instanceof UnmappedOwnerError && generation ? [{ image, generation, error: error.message }] : []
    ).slice(0, DEVICE_CONTAINERS_MAX);
  }

  get unfitImages(): UnfitImage[] {
    return [...this.#backoffs].flatMap(([image, backoff]) => {
      const { freeBytes, generation } = backoff;
      return wasUnfit(backoff) && freeBytes !== null && generation ? [{ image, generation, freeBytes }] : [];
    }).slice(0, DEVICE_CONTAINERS_MAX);
  }

  /** The registry whose rate limit blocks the pull of one of these images, if any. */
  limitOn(images: readonly string[]): string | undefined {
    return images.map((image) => this.#limitedBy.get(image)).find((registry) => registry !== undefined);
  }

  get images(): FetchedImage[] {
    return [...this.#images];
  }

  /**
   * Records which images must not be removed. Also clears an image's pull backoff if its deployment has changed. For
   * example, `fleetctl deployment retry` lets the pull start again at once.
   */
  reserve(reserved: Reserved): void {
    this.#reserved = reserved;
    for (const [image, { generation }] of this.#backoffs) {
      const isUnknown = !reserved.isAllKnown && !reserved.wanted.has(image);
      if (!isUnknown && reserved.wanted.get(image) !== generation) this.#backoffs.delete(image);
    }
    for (const image of this.#limitedBy.keys()) if (!reserved.wanted.has(image)) this.#limitedBy.delete(image);
    for (const image of this.#unfinished) if (!reserved.wanted.has(image)) this.#unfinished.delete(image);
    this.#reports.keepOnly((image) => this.#unfinished.has(image));
  }

  /** Lets an image be pulled again at once, because space has been freed for it. */
  endWait(image: string): void {
    this.#backoffs.delete(image);
  }

  #isWanted(image: string): boolean {
    return !this.#reserved.isAllKnown || this.#reserved.wanted.has(image);
  }

  /**
   * Removes the leftover downloads of images that are no longer wanted. Keeps all downloads while a wanted image is
   * only partly pulled, because that image might share their layers. Must not be called while a pull is running.
   *
   * @throws `E_ENGINE_*`, `E_FS_*`
   */
  async discardDownloads(): Promise<void> {
    const isKept = (image: string) => this.#unfinished.size > 0 || this.#isWanted(image);
    await this.#store.discardDownloads(isKept, (id, image) => this.#adopt(id, image));
  }

  /** Starts tracking an image, and saves the list at once, because an image that the agent forgets is never removed. */
  async #adopt(id: string, image: string): Promise<void> {
    if (this.#images.some((one) => one.id === id)) return;
    this.#track(id, image);
    await this.#save();
  }

  /**
   * Pulls an image, and records it so that it can be removed once it is unused. An image that the device already had
   * intact is not recorded.
   *
   * A damaged image is removed and pulled again. That repairs it, unless a container still uses the damaged layer.
   *
   * @throws `E_ENGINE_*`
   */
  async pull(image: string, signal: AbortSignal): Promise<void> {
    this.#unfinished.add(image);
    try {
      await this.#pullIntact(image, signal);
      this.#unfinished.delete(image);
      this.#limitedBy.delete(image);
    } catch (error) {
      if (error instanceof RegistryLimitError && error.registry) this.#limitedBy.set(image, error.registry);
      else if (!signal.aborted) this.#limitedBy.delete(image);
      this.#reports.recordFailure(image);
      throw error;
    }
  }

  async #pullIntact(image: string, signal: AbortSignal): Promise<void> {
    const before = await this.#store.imageId(image, signal);
    const id = await this.#download(image, signal);
    if (id === before) return;
    this.#track(id, image);
    if (await this.#store.imageId(id, signal) !== null) return;
    // The pulled image is damaged. Remove the other damaged images along with it before pulling again. Images share
    // layers, and Podman keeps a damaged layer until the last image that uses it is gone.
    for (const other of new Set([...await this.#store.imagesSharingDamage(id), ...this.#images.map(({ id }) => id)])) {
      if (await this.#store.imageId(other, signal) === null) await this.#remove(other);
    }
    if (this.#images.every((one) => one.id !== id)) this.#track(await this.#download(image, signal), image);
  }

  async #download(image: string, signal: AbortSignal): Promise<string> {
    await this.#throwIfWaiting(image);
    const options: PullOptions = {
      login: await this.#loginFor(image),
      generation: this.#reserved.wanted.get(image),
      onProgress: (progress) => this.#reports.recordProgress(image, progress),
      isWanted: (other) => this.#isWanted(other),
      makeRoom: () => this.#removeUnneeded(false),
      onPulled: (id, pulled) => this.#adopt(id, pulled),
    };
    while (true) {
      try {
        const id = await this.#store.pull(image, signal, options);
        this.#backoffs.delete(image);
        return id;
      } catch (error) {
        const isFull = isFleetError(error, "E_ENGINE_DISK_FULL");
        if (isFull && await this.#makeRoom()) continue;
        if (isFull || error instanceof LostDownloadError) await this.#backOff(image, error, isFull);
        if (error instanceof UnmappedOwnerError) this.#backoffs.set(image, endlessBackoff(error, options.generation));
        throw error;
      }
    }
  }

  async #backOff(image: string, error: unknown, isFull: boolean): Promise<void> {
    const [minMs, factor] = isFull ? [FULL_RETRY_MIN_MS, 2] : [LOST_RETRY_MIN_MS, LOST_RETRY_FACTOR];
    const lastMs = this.#backoffs.get(image)?.waitMs ?? 0;
    const waitMs = Math.min(DOWNLOAD_RETRY_MAX_MS, Math.max(minMs, factor * lastMs));
    const untilMs = this.#clock.monotonicMs() + waitMs;
    const freeBytes = isFull ? await this.#giveSpaceBack(image) : null;
    this.#backoffs.set(image, { error, generation: this.#reserved.wanted.get(image), freeBytes, waitMs, untilMs });
  }

  /**
   * Removes the unpacked layers of a pull that filled the disk. The next try can be hours away, and the running
   * containers need the space in the meantime.
   *
   * @returns the free bytes
   */
  async #giveSpaceBack(image: string): Promise<number | null> {
    await this.#store.discardLayers(image).catch((error) => {
      if (!isFleetError(error)) throw error;
    });
    return await this.#store.freeBytes();
  }

  /**
   * Rethrows the error of an image's last pull if it is too early to retry. Otherwise ends the wait for good. For
   * example, freed disk space can end a wait early, and the old wait must not resume when the new download fills that
   * space.
   */
  async #throwIfWaiting(image: string): Promise<void> {
    const last = this.#backoffs.get(image);
    if (last === undefined) return;
    if (await this.#mustWait(last)) throw last.error;
    this.#backoffs.set(image, { ...last, error: undefined, freeBytes: null, untilMs: -Infinity });
    if (wasUnfit(last)) await this.#save();
  }

  async #mustWait(backoff: PullBackoff): Promise<boolean> {
    const isFull = isFleetError(backoff.error, "E_ENGINE_DISK_FULL");
    if (isFull && await this.#makeRoom()) return false;
    return !isOver(backoff, this.#clock.monotonicMs(), isFull ? await this.#store.freeBytes() : null);
  }

  /**
   * Frees disk space by removing unused images. The images of earlier workloads, which would speed up an undo, are
   * removed only if no other image could be.
   *
   * @returns whether any image was removed
   */
  async #makeRoom(): Promise<boolean> {
    return await this.#removeUnneeded(false) || await this.#removeUnneeded(true);
  }

  /**
   * Removes unused images.
   *
   * @param isSpare If true, removes only the images that were kept to speed up an undo. If false, leaves those alone
   * @returns whether any image was removed
   */
  async #removeUnneeded(isSpare: boolean): Promise<boolean> {
    const before = this.#images.length;
    for (const { id, image } of this.#images) {
      // Read `#reserved` again for each image, because the set of needed images can change while a removal is awaited.
      const { kept, wanted } = this.#reserved;
      if (wanted.has(image) || kept.needed.has(id) || kept.spare.has(id) !== isSpare) continue;
      await this.#remove(id).catch((error) => {
        if (!isFleetError(error)) throw error;
      });
    }
    return this.#images.length < before;
  }

  #track(id: string, image: string): void {
    const others = this.#images.filter((one) => one.id !== id)
      .map((one) => one.image === image ? { ...one, image: "" } : one);
    this.#images = [...others, { id, image }].slice(-FETCHED_IMAGES_MAX);
  }

  /** Removes unused images, except the most recently used ones and those kept for an undo. @throws `E_ENGINE_*` */
  async prune(containers: readonly EngineContainer[]): Promise<void> {
    const { kept, wanted } = this.#reserved;
    const present = new Set(containers.map(({ imageId }) => imageId));
    const isUsed = ({ id, image }: FetchedImage) => present.has(id) || wanted.has(image);
    const unused = this.#images.filter((image) => !isUsed(image));
    this.#images = [...unused, ...this.#images.filter(isUsed)];
    const others = unused.filter(({ id }) => !kept.needed.has(id) && (this.#keep === 0 || !kept.spare.has(id)));
    for (const { id } of others.slice(0, Math.max(0, unused.length - this.#keep))) await this.#remove(id);
  }

  /**
   * Removes an image and stops tracking it. The engine refuses if a container uses the image, or the image has another
   * tag.
   */
  async #remove(id: string): Promise<void> {
    if (await this.#store.removeImage(id)) this.#images = this.#images.filter((one) => one.id !== id);
  }
}
