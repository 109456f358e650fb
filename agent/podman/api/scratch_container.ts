/**
 * A short-lived container that the agent needs for a task of its own, such as a probe or an edit of Podman's files.
 *
 * The container always has the same name, so the agent can find and remove one that a killed agent left behind. Callers
 * must therefore take turns. Otherwise a rollback and the workload loop could use the name at the same time.
 *
 * @module
 */
import { Mutex } from "../../../lib/mutex.ts";
import { containerPath, type PodmanApi } from "./podman_api.ts";

export class ScratchContainer {
  readonly #api: Pick<PodmanApi, "ask">;
  readonly #name: string;
  readonly #hasVolume: boolean;
  readonly #uses = new Mutex();

  /**
   * Creates a handle for the temporary container called `name`. The container itself is not created yet.
   *
   * @param options Set `hasVolume` to also remove the volume of the same name whenever the container is removed
   */
  constructor(api: Pick<PodmanApi, "ask">, name: string, { hasVolume = false } = {}) {
    this.#api = api;
    this.#name = name;
    this.#hasVolume = hasVolume;
  }

  /**
   * Runs `work`, which must create the temporary container, and removes that container afterwards. A leftover container
   * of the same name is removed first.
   *
   * @param work Gets the container's path in Podman's API
   */
  use<T>(what: string, work: (path: string) => Promise<T>): Promise<T> {
    return this.#uses.runExclusive(async () => {
      await this.#remove(what);
      try {
        return await work(containerPath(this.#name));
      } finally {
        await this.#remove(what);
      }
    });
  }

  async #remove(what: string): Promise<void> {
    const query = { force: "true", timeout: "0" };
    await this.#api.ask({ what, method: "DELETE", path: containerPath(this.#name), query });
    if (this.#hasVolume) await this.#api.ask({ what, method: "DELETE", path: `/libpod/volumes/${this.#name}` });
  }
}
