/**
 * Sends requests to Podman's API, and turns error responses and malformed responses into `E_ENGINE_*` errors.
 *
 * @module
 */
import type { Decoder } from "../../../contracts/core/codec.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { engineError, refusalOf } from "../engine_error.ts";
import { type PodmanVersions, refusalText, versions } from "./podman_answers.ts";
import { type PodmanAnswer, PodmanHttp, type PodmanRequest } from "./podman_http.ts";

export class PodmanApi extends PodmanHttp {
  /**
   * Sends a request to Podman, and returns the response if its HTTP status is one of `wanted`.
   *
   * @throws {FleetError} with Podman's message, for any other status
   */
  async expect(request: PodmanRequest, wanted: readonly number[], signal?: AbortSignal): Promise<PodmanAnswer> {
    const answer = await this.ask({ ...request, signal });
    if (wanted.includes(answer.status)) return answer;
    throw refusalOf(request.what, answer.status, refusalText(answer.body));
  }

  async get<T>(request: Omit<PodmanRequest, "method">, decoder: Decoder<T>, signal?: AbortSignal): Promise<T> {
    return decodeAnswer(request.what, decoder, await this.expect({ ...request, method: "GET" }, [200], signal));
  }
}

export function decodeAnswer<T>(what: string, decoder: Decoder<T>, { body }: PodmanAnswer): T {
  try {
    return decoder(JSON.parse(body), "");
  } catch (error) {
    if (isFleetError(error, "E_ENGINE_ANSWER")) throw error;
    throw engineError("E_ENGINE_ANSWER", `Cannot ${what}: unexpected response from Podman`, error);
  }
}

/** The versions of Podman and of the kernel. They are not cached, because Podman can be upgraded at any time. */
export function readVersions(api: Pick<PodmanApi, "get">, signal?: AbortSignal): Promise<PodmanVersions> {
  return api.get({ what: "reach Podman", path: "/libpod/version" }, versions, signal);
}

/** The request for everything that Podman knows about a container. */
export function inspectRequest(id: string): Omit<PodmanRequest, "method"> {
  return { what: `inspect ${id.slice(0, 12)}`, path: `${containerPath(id)}/json` };
}

/** Inspects a container and decodes the result. Returns null if the container is gone or damaged. */
export async function inspectContainer<T>(
  api: Pick<PodmanApi, "ask">,
  id: string,
  decoder: Decoder<T>,
  signal?: AbortSignal,
): Promise<T | null> {
  const request = inspectRequest(id);
  const answer = await api.ask({ ...request, method: "GET", signal });
  return answer.status === 200 ? decodeAnswer(request.what, decoder, answer) : null;
}

export function containerPath(id: string): string {
  return `/libpod/containers/${encodeURIComponent(id)}`;
}
