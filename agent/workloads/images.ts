/**
 * Pulls images in the background and prunes those that fall out of use.
 *
 * @module
 */
import { onAbort } from "../../lib/async.ts";
import { FETCHED_IMAGES_MAX } from "../config.ts";
import type { ContainerEngine, EngineContainer } from "../podman/port.ts";
import type { KeptImages } from "./deployment_record.ts";
import type { FetchedImage } from "./kept_workloads.ts";

/** Tracks the images that the agent pulled. Any other is only removed if it holds a damaged layer. */
export class FetchedImages {
  readonly #engine: Pick<ContainerEngine, "imageId" | "imagesSharingDamage" | "pull" | "removeImage">;
  readonly #keep: number;
  /** Most recently used last. */
  #images: readonly FetchedImage[] = [];

  /** @param keep How many unused images to keep */
  constructor(engine: Pick<ContainerEngine, "imageId" | "imagesSharingDamage" | "pull" | "removeImage">, keep: number) {
    this.#engine = engine;
    this.#keep = keep;
  }

  /** Restores the list that the previous agent process saved. */
  restore(images: readonly FetchedImage[]): void {
    this.#images = images;
  }

  get images(): FetchedImage[] {
    return [...this.#images];
  }

  /**
   * Pulls an image, and if it turns out to be damaged, removes it and pulls it again. It stays damaged while a container
   * still uses the damaged layer. An intact image that was already on the device is not tracked.
   *
   * @throws `E_ENGINE_*`
   */
  async pull(image: string, signal: AbortSignal): Promise<void> {
    const before = await this.#engine.imageId(image, signal);
    const id = await this.#engine.pull(image, signal);
    if (id === before) return;
    this.#track(id, image);
    if (await this.#engine.imageId(id, signal) !== null) return;
    // Images share layers, and a damaged one only goes with the last image that has it.
    for (const other of new Set([...await this.#engine.imagesSharingDamage(id), ...this.#images.map(({ id }) => id)])) {
      if (await this.#engine.imageId(other, signal) === null) await this.#remove(other);
    }
    if (this.#images.every((one) => one.id !== id)) this.#track(await this.#engine.pull(image, signal), image);
  }

  #track(id: string, image: string): void {
    const others = this.#images.filter((one) => one.id !== id)
      .map((one) => one.image === image ? { ...one, image: "" } : one);
    this.#images = [...others, { id, image }].slice(-FETCHED_IMAGES_MAX);
  }

  /**
   * Removes unused images, except the most recently used ones.
   *
   * @param wanted Image references of the desired containers
   * @param kept The spare ones all stay, however many they are, unless no unused image is to be kept
   * @throws `E_ENGINE_*`
   */
  async prune(containers: readonly EngineContainer[], wanted: ReadonlySet<string>, kept: KeptImages): Promise<void> {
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
 * other workloads. It changes no container, so a drain simply aborts it.
 */
export class ImagePuller {
  readonly #images: Pick<FetchedImages, "pull">;
  readonly #onEnd: () => void;
  readonly #requests = new Map<string, PullRequest>();
  #requested = Promise.withResolvers<void>();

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
  }

  forget(key: string): void {
    this.#requests.delete(key);
  }

  /** Forgets all other slots. */
  keep(keys: ReadonlySet<string>): void {
    for (const key of this.#requests.keys()) if (!keys.has(key)) this.#requests.delete(key);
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
    try {
      await this.#images.pull(image, signal);
      state = { kind: "done" };
    } catch (error) {
      if (signal.aborted) return;
      state = { kind: "failed", error };
    }
    // The result applies to every slot that is waiting for this image.
    for (const request of this.#requests.values()) {
      if (request.image === image && request.state.kind === "pulling") request.state = state;
    }
    this.#onEnd();
  }
}
