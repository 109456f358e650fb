/**
 * Podman's secrets. Podman keeps them unencrypted, in a folder of its storage that only its user can read.
 *
 * @module
 */
import { list, object } from "../../contracts/codec.ts";
import { engineError, refusalOf } from "./engine_error.ts";
import { anyString, refusalText } from "./podman_answers.ts";
import type { PodmanHttp, PodmanRequest } from "./podman_http.ts";
import type { SecretStore } from "./port.ts";

const listedSecrets = list(object({ Spec: object({ Name: anyString }) }), Number.MAX_SAFE_INTEGER);

export class PodmanSecrets implements SecretStore {
  readonly #http: PodmanHttp;
  readonly #sync: () => Promise<void>;

  /** @param sync Writes Podman's storage to the disk. All secrets share one file, which a power failure could empty */
  constructor(http: PodmanHttp, sync: () => Promise<void>) {
    this.#http = http;
    this.#sync = sync;
  }

  async names(): Promise<string[]> {
    const body = await this.#ask({ what: "list secrets", method: "GET", path: "/libpod/secrets/json" }, [200]);
    try {
      return listedSecrets(JSON.parse(body) ?? [], "").map(({ Spec }) => Spec.Name);
    } catch (error) {
      throw engineError("E_ENGINE_ANSWER", "Cannot list secrets: unexpected response from Podman", error);
    }
  }

  async create(name: string, value: Uint8Array): Promise<void> {
    const what = `create the secret ${name}`;
    await this.#ask({ what, method: "POST", path: "/libpod/secrets/create", query: { name }, body: value }, [200, 201]);
    await this.#sync();
  }

  async remove(name: string): Promise<void> {
    const path = `/libpod/secrets/${encodeURIComponent(name)}`;
    await this.#ask({ what: `remove the secret ${name}`, method: "DELETE", path }, [204, 404]);
    await this.#sync();
  }

  async #ask(request: PodmanRequest, wanted: readonly number[]): Promise<string> {
    const { body, status } = await this.#http.ask(request);
    if (!wanted.includes(status)) throw refusalOf(request.what, status, refusalText(body));
    return body;
  }
}
