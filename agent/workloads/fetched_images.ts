/**
 * Images that the agent has fetched, and those of them that nothing uses any more. Others are never touched.
 *
 * @module
 */
import { FETCHED_IMAGES_MAX } from "../../contracts/limits.ts";
import type { FetchedImage } from "./kept_workloads.ts";
import type { ContainerEngine, EngineContainer } from "../podman/port.ts";

/** Images that the agent has fetched. */
export class FetchedImages {
  readonly #engine: Pick<ContainerEngine, "imageId" | "pull" | "removeImage">;
  /** Unused images that stay. */
  readonly #keep: number;
  /** Those that were used last come last. */
  #images: readonly FetchedImage[] = [];

  /**
   * @param engine The engine
   * @param keep How many that nothing uses stay on the disk
   */
  constructor(engine: Pick<ContainerEngine, "imageId" | "pull" | "removeImage">, keep: number) {
    this.#engine = engine;
    this.#keep = keep;
  }

  /** Takes what the agent before this one has fetched. */
  restore(images: readonly FetchedImage[]): void {
    this.#images = images;
  }

  /** What to remember. */
  get images(): FetchedImage[] {
    return [...this.#images];
  }

  /** Fetches an image; one that was on the device before stays somebody else's. @throws `E_ENGINE_*` */
  async pull(image: string, signal: AbortSignal): Promise<void> {
    const before = await this.#engine.imageId(image, signal);
    const id = await this.#engine.pull(image, signal);
    if (id === before) return;
    const others = this.#images.filter((one) => one.id !== id)
      .map((one) => one.image === image ? { ...one, image: "" } : one);
    this.#images = [...others, { id, image }].slice(-FETCHED_IMAGES_MAX);
  }

  /**
   * Removes what nothing uses and is not among the last that were used.
   *
   * @param containers The containers that are there
   * @param wanted References of images that containers shall be made from
   * @throws `E_ENGINE_*`
   */
  async tidy(containers: readonly EngineContainer[], wanted: ReadonlySet<string>): Promise<void> {
    const present = new Set(containers.map(({ imageId }) => imageId));
    const isUsed = ({ id, image }: FetchedImage) => present.has(id) || wanted.has(image);
    const unused = this.#images.filter((image) => !isUsed(image));
    this.#images = [...unused, ...this.#images.filter(isUsed)];
    for (const { id } of unused.slice(0, Math.max(0, unused.length - this.#keep))) {
      // Somebody else's container may use it, or it has got another name.
      if (await this.#engine.removeImage(id)) this.#images = this.#images.filter((one) => one.id !== id);
    }
  }
}
