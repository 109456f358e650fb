/**
 * Pulls images one at a time, outside the workload loop: a pull can take hours over a bad link, and must not delay
 * other workloads. A pull changes no container, so it is simply aborted when the agent stops or the image is no longer
 * needed.
 *
 * @module
 */
import { onAbort } from "../../../lib/async.ts";
import type { FetchedImages } from "./fetched_images.ts";

type PullState =
  | { readonly kind: "pulling" }
  | { readonly kind: "done" }
  | { readonly kind: "failed"; readonly error: unknown };

interface PullRequest {
  readonly image: string;
  /** Whether this is a prefetch, which no container is waiting for yet. */
  readonly isBackground: boolean;
  state: PullState;
}

export class ImagePuller {
  readonly #images: Pick<FetchedImages, "pull">;
  readonly #onEnd: () => void;
  readonly #requests = new Map<string, PullRequest>();
  #requested = Promise.withResolvers<void>();
  #running: { readonly image: string; readonly stop: AbortController } | null = null;

  /**
   * Creates a puller with no requests.
   *
   * @param onEnd Called when a pull succeeds or fails
   */
  constructor(images: Pick<FetchedImages, "pull">, onEnd: () => void) {
    this.#images = images;
    this.#onEnd = onEnd;
  }

  /** The state of the pull of `image`. Undefined unless that image was requested under this `key`. */
  state(key: string, image: string): PullState | undefined {
    const request = this.#requests.get(key);
    return request?.image === image ? request.state : undefined;
  }

  want(key: string, image: string, { isBackground = false } = {}): void {
    if (this.state(key, image)?.kind === "pulling") return;
    this.#requests.set(key, { image, isBackground, state: { kind: "pulling" } });
    this.#requested.resolve();
    this.#abortUnwanted();
  }

  forget(key: string): void {
    this.#requests.delete(key);
    this.#abortUnwanted();
  }

  /** Whether no pull is running or waiting for its turn. */
  get isIdle(): boolean {
    return this.#running === null && [...this.#requests.values()].every(({ state }) => state.kind !== "pulling");
  }

  /** Cancels and forgets every requested pull whose key is not in `keys`. */
  keepOnly(keys: ReadonlySet<string>): void {
    for (const key of this.#requests.keys()) if (!keys.has(key)) this.#requests.delete(key);
    this.#abortUnwanted();
  }

  #abortUnwanted(): void {
    if (!this.#dueRequests().some(({ image }) => image === this.#running?.image)) this.#running?.stop.abort();
  }

  /**
   * The requests that are allowed to run now. A background pull gives way to any other pull, and continues afterwards.
   */
  #dueRequests(): PullRequest[] {
    const open = [...this.#requests.values()].filter(({ state }) => state.kind === "pulling");
    const urgent = open.filter(({ isBackground }) => !isBackground);
    return urgent.length > 0 ? urgent : open;
  }

  #waitingFor(image: string): PullRequest[] {
    return [...this.#requests.values()].filter((one) => one.image === image && one.state.kind === "pulling");
  }

  async run(signal: AbortSignal): Promise<void> {
    using _ = onAbort(signal, () => this.#requested.resolve());
    while (!signal.aborted) {
      this.#requested = Promise.withResolvers();
      const [next] = this.#dueRequests();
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
