/**
 * Delivers configuration files to a new container through temporary Podman secrets.
 *
 * Podman copies each secret into the container's own storage when it creates the container, so the secret can be
 * deleted straight afterwards. The files then last exactly as long as the container. This also works with a read-only
 * root file system, and for paths inside a volume.
 *
 * Copying the files in afterwards would be a second step, which a power cut can skip. Bind mounts from the agent's
 * folder would need cleaning up, and could not belong to the container's user.
 *
 * @module
 */
import { FILE_MODE_DEFAULT } from "../../../contracts/containers/container_settings.ts";
import { bytesOf, type ContainerFile } from "../../../lib/packed_files.ts";
import type { SecretStore } from "../port.ts";
import type { MountedSecret } from "./spec_generator.ts";

const PREFIX = "fleet-file-";
/**
 * Matches the names of this module's temporary secrets. The prefix alone is not enough, because a user's secret could
 * share it.
 */
const LENT_NAME = new RegExp(`^${PREFIX}[0-9a-f-]{36}$`);

export class ContainerFiles {
  readonly #store: SecretStore;
  /** The names of the secrets that belong to containers that are still being created. */
  readonly #inUse = new Set<string>();

  constructor(store: SecretStore) {
    this.#store = store;
  }

  /**
   * Stores a container's files as temporary Podman secrets, calls `create`, and removes the secrets again.
   *
   * @param create Creates the container, with these secrets mounted
   */
  async lend<T>(all: readonly ContainerFile[], create: (secrets: readonly MountedSecret[]) => Promise<T>): Promise<T> {
    if (all.length === 0) return await create([]);
    const secrets: MountedSecret[] = [];
    try {
      for (const file of all) {
        const { gid = 0, mode = FILE_MODE_DEFAULT, target, uid = 0 } = file;
        const name = PREFIX + crypto.randomUUID();
        this.#inUse.add(name);
        secrets.push({ Source: name, Target: target, UID: uid, GID: gid, Mode: parseInt(mode, 8) });
        const bytes = bytesOf(file);
        // Podman refuses an empty secret.
        await this.#store.create(name, bytes.length === 0 ? new TextEncoder().encode("\n") : bytes);
      }
      return await create(secrets);
    } finally {
      for (const { Source } of secrets) this.#inUse.delete(Source);
      // Ignore a failed removal. It is retried the next time that the agent creates a container with files.
      await this.#removeUnused().catch(() => {});
    }
  }

  async #removeUnused(): Promise<void> {
    for (const name of await this.#store.names()) {
      if (LENT_NAME.test(name) && !this.#inUse.has(name)) await this.#store.remove(name);
    }
  }
}
