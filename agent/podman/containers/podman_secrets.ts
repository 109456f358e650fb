/**
 * Lists, creates and removes Podman secrets. Podman stores them unencrypted, in a folder that only the user who runs
 * Podman can read.
 *
 * @module
 */
import { list, nullable, object } from "../../../contracts/core/codec.ts";
import { anyString } from "../api/podman_answers.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import type { SecretStore } from "../port.ts";
import type { WithRoom } from "../disk/reserve_loans.ts";

const listedSecrets = nullable(list(object({ Spec: object({ Name: anyString }) }), Number.MAX_SAFE_INTEGER));

export class PodmanSecrets implements SecretStore {
  readonly #api: PodmanApi;
  readonly #sync: () => Promise<void>;
  readonly #withRoom: WithRoom;

  /**
   * Creates a store for Podman's secrets.
   *
   * @param sync Flushes Podman's storage to disk after each change. All secrets share one file, and a power failure
   * could leave that file empty if it is not flushed
   */
  constructor(api: PodmanApi, sync: () => Promise<void>, withRoom: WithRoom = (step) => step()) {
    this.#api = api;
    this.#sync = sync;
    this.#withRoom = withRoom;
  }

  async names(): Promise<string[]> {
    const secrets = await this.#api.get({ what: "list secrets", path: "/libpod/secrets/json" }, listedSecrets);
    return (secrets ?? []).map(({ Spec }) => Spec.Name);
  }

  async create(name: string, value: Uint8Array): Promise<void> {
    const what = `create the secret ${name}`;
    const request = { what, method: "POST", path: "/libpod/secrets/create", query: { name }, body: value } as const;
    await this.#withRoom(() => this.#api.expect(request, [200, 201]));
    await this.#sync();
  }

  async remove(name: string): Promise<void> {
    const path = `/libpod/secrets/${encodeURIComponent(name)}`;
    await this.#api.expect({ what: `remove the secret ${name}`, method: "DELETE", path }, [204, 404]);
    await this.#sync();
  }
}
