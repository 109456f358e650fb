/**
 * The folder in which Podman keeps its images and containers: where it is, and how to sync it to disk.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { withDeadline } from "../../../lib/deadline.ts";
import { info } from "../api/podman_answers.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import { type StorageLocation, syncStorage } from "./podman_storage.ts";

/**
 * Timeout for syncing a new container's files to disk, in ms. It is short enough that replacing a container, which
 * syncs twice, can finish while the agent shuts down.
 */
const CONTAINER_SYNC_MS = 5_000;

export class StorageFolder {
  readonly #api: PodmanApi;
  readonly #machineRoot: string;
  #location: StorageLocation | undefined;

  /** @param machineRoot A prefix for the path that Podman reports */
  constructor(api: PodmanApi, machineRoot: string) {
    this.#api = api;
    this.#machineRoot = machineRoot;
  }

  /** The folder's path. Undefined until {@link locate} has succeeded. */
  get knownRoot(): string | undefined {
    return this.#location?.root;
  }

  /**
   * Finds Podman's storage folder and driver. Undefined if Podman does not say: the request also probes the host, and
   * can fail for unrelated reasons.
   */
  async locate(signal?: AbortSignal): Promise<StorageLocation | undefined> {
    if (this.#location !== undefined) return this.#location;
    try {
      const { store } = await this.#api.get({ what: "locate Podman's storage", path: "/libpod/info" }, info, signal);
      this.#location = { root: this.#machineRoot + store.graphRoot, driver: store.graphDriverName };
      return this.#location;
    } catch (error) {
      if (signal?.aborted || !isFleetError(error)) throw error;
      return undefined;
    }
  }

  /** Syncs Podman's storage to disk, and fails if that takes longer than `timeoutMs`. */
  async sync(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const root = (await this.locate(signal))?.root;
    await withDeadline(timeoutMs, "sync", (limit) => syncStorage(root, limit), defined({ signal }));
  }

  /**
   * Syncs Podman's storage to disk and ignores a failure. A container works without the sync, and is recreated if a
   * power failure damages it.
   */
  async trySync(): Promise<void> {
    await this.sync(CONTAINER_SYNC_MS).catch(() => {});
  }
}
