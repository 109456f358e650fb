/**
 * Downloads images in advance for deployment changes that are scheduled for later. It changes no containers, and all
 * other image downloads take priority.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import type { DeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { type Clock, doubledMs } from "../../../lib/deadline.ts";
import type { ImageStore } from "../../podman/port.ts";
import type { DesiredState, DesiredStateEntry } from "../desired_state.ts";
import type { ImagePuller } from "./image_puller.ts";

/** The first pause after a failed download, in ms. It doubles each time. */
const RETRY_MIN_MS = 60_000;
/** The longest pause before a failed image download is retried, in ms. */
const RETRY_MAX_MS = 60 * 60_000;

interface Download {
  readonly image: string;
  readonly generation: number;
  /** Whether to pull even if the device has the image, because its tag may have moved. */
  readonly isAlwaysPulled: boolean;
  isDone: boolean;
  error: string | undefined;
  failures: number;
  notBeforeMs: number;
}

export class Prefetch {
  readonly #store: Pick<ImageStore, "imageId">;
  readonly #puller: ImagePuller;
  readonly #clock: Clock;
  /** The image downloads, under the same keys that are passed to `#puller`. */
  #downloads = new Map<string, Download>();

  constructor(store: Pick<ImageStore, "imageId">, puller: ImagePuller, clock: Clock) {
    this.#store = store;
    this.#puller = puller;
    this.#clock = clock;
  }

  get keys(): Iterable<string> {
    return this.#downloads.keys();
  }

  /** The images that must not be pruned, each with its deployment's generation. */
  get wanted(): [string, number][] {
    return Array.from(this.#downloads.values(), ({ generation, image }) => [image, generation]);
  }

  /** Updates the list of images to download, so that it has exactly those needed by upcoming deployment changes. */
  follow({ entries }: DesiredState): void {
    const before = this.#downloads;
    this.#downloads = new Map();
    for (const entry of entries.values()) {
      for (const { image, pullPolicy } of entry.next?.images ?? []) {
        const key = keyOf(entry, image);
        const wish = { image, generation: entry.generation, isAlwaysPulled: pullPolicy === "always" };
        const fresh = { ...wish, isDone: false, error: undefined, failures: 0, notBeforeMs: 0 };
        this.#downloads.set(key, before.get(key) ?? fresh);
      }
    }
  }

  /**
   * Records the results of finished image downloads, and requests the downloads that are due to start or be retried.
   */
  async advance(): Promise<void> {
    for (const [key, download] of this.#downloads) {
      if (download.isDone || this.#clock.monotonicMs() < download.notBeforeMs) continue;
      try {
        download.isDone = await this.#isThere(key, download);
      } catch (error) {
        if (!isFleetError(error)) throw error;
        this.#puller.forget(key);
        download.error = bounded(errorText(error));
        const pauseMs = doubledMs(download.failures++, { minMs: RETRY_MIN_MS, maxMs: RETRY_MAX_MS });
        download.notBeforeMs = this.#clock.monotonicMs() + pauseMs;
      }
    }
  }

  async #isThere(key: string, { image, isAlwaysPulled }: Download): Promise<boolean> {
    const state = this.#puller.state(key, image);
    if (state?.kind === "failed") throw state.error;
    if (state !== undefined) return state.kind === "done";
    if (!isAlwaysPulled && await this.#store.imageId(image) !== null) return true;
    this.#puller.want(key, image, { isBackground: true });
    return false;
  }

  /**
   * Returns the state of a deployment's advance image download. It keeps reporting a failure while the download is
   * retried, so that the agent does not publish a new status for every retry.
   */
  reportOn(entry: DesiredStateEntry | undefined): DeploymentStatus["download"] {
    if (entry?.next === undefined) return undefined;
    const { images, version } = entry.next;
    const open = images.map(({ image }) => this.#downloads.get(keyOf(entry, image))).filter((one) => !one?.isDone);
    const error = open.find((one) => one?.error !== undefined)?.error;
    if (error !== undefined) return { version, state: "failed", error };
    return { version, state: open.length === 0 ? "done" : "pulling" };
  }
}

function keyOf({ deploymentId, next }: DesiredStateEntry, image: string): string {
  return `${deploymentId} ${next?.version} ${image}`;
}
