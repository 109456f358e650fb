/**
 * Pulls images in the background and prunes those that fall out of use, or are in the way on a full disk.
 *
 * @module
 */
import { isFleetError } from "../../contracts/errors.ts";
import { onAbort } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { RegistryLogin } from "../../lib/oci/registry_auth.ts";
import { FETCHED_IMAGES_MAX } from "../config.ts";
import type { ContainerEngine, EngineContainer } from "../podman/port.ts";
import type { KeptImages } from "./deployment_record.ts";
import type { FetchedImage } from "./kept_workloads.ts";

/** The first wait before an image that did not fit is downloaded again, in ms. It doubles each time. */
const FULL_RETRY_MIN_MS = 60 * 60_000;
/** The longest such wait, in ms. */
const FULL_RETRY_MAX_MS = 24 * 60 * 60_000;
/** Freed space that ends the wait, in bytes: more than a rotated log gives back. */
const FULL_RETRY_FREED_BYTES = 64 * 1_024 * 1_024;

type ImageEngine = Pick<ContainerEngine, "freeBytes" | "imageId" | "imagesSharingDamage" | "pull" | "removeImage">;

type LoginFor = (image: string) => Promise<RegistryLogin | undefined>;

/** The images that the device has a use for. */
interface Reserved {
  /** The references of the desired containers, each with its deployment's generation. */
  readonly wanted: ReadonlyMap<string, number>;
  readonly kept: KeptImages;
}

/** A pull that ran out of space with nothing left to remove. */
interface FullDisk {
  readonly error: unknown;
  readonly generation: number | undefined;
  readonly freeBytes: number | null;
  readonly waitMs: number;
  readonly untilMs: number;
}

/** Tracks the images that the agent pulled. Any other is only removed if it holds a damaged layer. */
export class FetchedImages {
  readonly #engine: ImageEngine;
  readonly #keep: number;
  readonly #clock: Clock;
  readonly #loginFor: LoginFor;
  /** By image reference. */
  readonly #fullDisks = new Map<string, FullDisk>();
  #reserved: Reserved = { wanted: new Map(), kept: { needed: new Set(), spare: new Set() } };
  /** Most recently used last. */
  #images: readonly FetchedImage[] = [];

  /** @param keep How many unused images to keep */
  constructor(engine: ImageEngine, keep: number, clock: Clock, loginFor: LoginFor) {
    this.#engine = engine;
    this.#keep = keep;
    this.#clock = clock;
    this.#loginFor = loginFor;
  }

  /** Restores the list that the previous agent process saved. */
  restore(images: readonly FetchedImage[]): void {
    this.#images = images;
  }

  get images(): FetchedImage[] {
    return [...this.#images];
  }

  /** Notes what must not be removed. A deployment that has changed, as by `retry`, may pull again at once. */
  reserve(reserved: Reserved): void {
    this.#reserved = reserved;
    for (const [image, { generation }] of this.#fullDisks) {
      if (reserved.wanted.get(image) !== generation) this.#fullDisks.delete(image);
    }
  }

  /**
   * Pulls an image, and if it turns out to be damaged, removes it and pulls it again. It stays damaged while a container
   * still uses the damaged layer. An intact image that was already on the device is not tracked.
   *
   * @throws `E_ENGINE_*`
   */
  async pull(image: string, signal: AbortSignal): Promise<void> {
    const before = await this.#engine.imageId(image, signal);
    const id = await this.#download(image, signal);
    if (id === before) return;
    this.#track(id, image);
    if (await this.#engine.imageId(id, signal) !== null) return;
    // Images share layers, and a damaged one only goes with the last image that has it.
    for (const other of new Set([...await this.#engine.imagesSharingDamage(id), ...this.#images.map(({ id }) => id)])) {
      if (await this.#engine.imageId(other, signal) === null) await this.#remove(other);
    }
    if (this.#images.every((one) => one.id !== id)) this.#track(await this.#download(image, signal), image);
  }

  /** Podman throws away what it has of a layer that does not fit, so every try costs the download. */
  async #download(image: string, signal: AbortSignal): Promise<string> {
    const last = this.#fullDisks.get(image);
    if (last !== undefined && !await this.#makeRoom() && await this.#isStillFull(last)) throw last.error;
    while (true) {
      try {
        const id = await this.#engine.pull(image, signal, await this.#loginFor(image));
        this.#fullDisks.delete(image);
        return id;
      } catch (error) {
        if (!isFleetError(error, "E_ENGINE_DISK_FULL")) throw error;
        if (await this.#makeRoom()) continue;
        const waitMs = last === undefined ? FULL_RETRY_MIN_MS : Math.min(FULL_RETRY_MAX_MS, 2 * last.waitMs);
        const untilMs = this.#clock.monotonicMs() + waitMs;
        const freeBytes = await this.#engine.freeBytes();
        this.#fullDisks.set(image, { error, generation: this.#reserved.wanted.get(image), freeBytes, waitMs, untilMs });
        throw error;
      }
    }
  }

  async #isStillFull({ freeBytes, untilMs }: FullDisk): Promise<boolean> {
    if (this.#clock.monotonicMs() >= untilMs) return false;
    return freeBytes === null || (await this.#engine.freeBytes() ?? 0) < freeBytes + FULL_RETRY_FREED_BYTES;
  }

  /** Removes every unused image, or if there is none, the spare ones. @returns whether any has gone */
  async #makeRoom(): Promise<boolean> {
    for (const isSpare of [false, true]) {
      const before = this.#images.length;
      for (const { id, image } of this.#images) {
        // Read for each image, since the workload loop goes on meanwhile.
        const { kept, wanted } = this.#reserved;
        if (wanted.has(image) || kept.needed.has(id) || kept.spare.has(id) !== isSpare) continue;
        await this.#remove(id).catch((error) => {
          if (!isFleetError(error)) throw error;
        });
      }
      if (this.#images.length < before) return true;
    }
    return false;
  }

  #track(id: string, image: string): void {
    const others = this.#images.filter((one) => one.id !== id)
      .map((one) => one.image === image ? { ...one, image: "" } : one);
    this.#images = [...others, { id, image }].slice(-FETCHED_IMAGES_MAX);
  }

  /** Removes unused images, except the most recently used ones and the spare ones. @throws `E_ENGINE_*` */
  async prune(containers: readonly EngineContainer[]): Promise<void> {
    const { kept, wanted } = this.#reserved;
    const present = new Set(containers.map(({ imageId }) => imageId));
    const isUsed = ({ id, image }: FetchedImage) => present.has(id) || wanted.has(image);
    const unused = this.#images.filter((image) => !isUsed(image));
    this.#images = [...unused, ...this.#images.filter(isUsed)];
    const others = unused.filter(({ id }) => !kept.needed.has(id) && (this.#keep === 0 || !kept.spare.has(id)));
    for (const { id } of others.slice(0, Math.max(0, unused.length - this.#keep))) await this.#remove(id);
  }

  /** Removal is refused if a container uses the image or it has another tag. */
  async #remove(id: string): Promise<void> {
    if (await this.#engine.removeImage(id)) this.#images = this.#images.filter((one) => one.id !== id);
  }
}

type PullState =
  | { readonly kind: "pulling" }
  | { readonly kind: "done" }
  | { readonly kind: "failed"; readonly error: unknown };

interface PullRequest {
  readonly image: string;
  state: PullState;
}

/**
 * Pulls images one at a time, outside the workload loop: a pull can take an hour over a bad link, and must not delay
 * other workloads. It changes no container, so it is simply aborted by a drain, or once no slot waits for it.
 */
export class ImagePuller {
  readonly #images: Pick<FetchedImages, "pull">;
  readonly #onEnd: () => void;
  readonly #requests = new Map<string, PullRequest>();
  #requested = Promise.withResolvers<void>();
  #running: { readonly image: string; readonly stop: AbortController } | null = null;

  /** @param onEnd Called when a pull succeeds or fails */
  constructor(images: Pick<FetchedImages, "pull">, onEnd: () => void) {
    this.#images = images;
    this.#onEnd = onEnd;
  }

  /** Undefined unless this image was requested for this slot. */
  state(key: string, image: string): PullState | undefined {
    const request = this.#requests.get(key);
    return request?.image === image ? request.state : undefined;
  }

  want(key: string, image: string): void {
    if (this.state(key, image)?.kind === "pulling") return;
    this.#requests.set(key, { image, state: { kind: "pulling" } });
    this.#requested.resolve();
    this.#abortUnwanted();
  }

  forget(key: string): void {
    this.#requests.delete(key);
    this.#abortUnwanted();
  }

  /** Forgets all other slots. */
  keep(keys: ReadonlySet<string>): void {
    for (const key of this.#requests.keys()) if (!keys.has(key)) this.#requests.delete(key);
    this.#abortUnwanted();
  }

  #abortUnwanted(): void {
    if (this.#running !== null && this.#waitingFor(this.#running.image).length === 0) this.#running.stop.abort();
  }

  #waitingFor(image: string): PullRequest[] {
    return [...this.#requests.values()].filter((one) => one.image === image && one.state.kind === "pulling");
  }

  async run(signal: AbortSignal): Promise<void> {
    using _ = onAbort(signal, () => this.#requested.resolve());
    while (!signal.aborted) {
      this.#requested = Promise.withResolvers();
      const next = [...this.#requests.values()].find(({ state }) => state.kind === "pulling");
      if (next === undefined) await this.#requested.promise;
      else await this.#pull(next.image, signal);
    }
  }

  async #pull(image: string, signal: AbortSignal): Promise<void> {
    let state: PullState;
    const stop = new AbortController();
    using _ = onAbort(signal, () => stop.abort(signal.reason));
    this.#running = { image, stop };
    try {
      await this.#images.pull(image, stop.signal);
      state = { kind: "done" };
    } catch (error) {
      if (stop.signal.aborted) return;
      state = { kind: "failed", error };
    } finally {
      this.#running = null;
    }
    for (const request of this.#waitingFor(image)) request.state = state;
    this.#onEnd();
  }
}
