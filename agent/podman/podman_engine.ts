/**
 * The container engine, implemented on the libpod API of Podman 4 and 5.
 *
 * @module
 */
import { type Decoded, type Decoder, integer, list, map, nullable, object, optional } from "../../contracts/codec.ts";
import { isFleetError } from "../../contracts/errors.ts";
import {
  CONTAINER_LOG_MAX_BYTES,
  CONTAINER_STOP_MAX_S,
  PODMAN_PULL_LINE_MAX_BYTES,
  PODMAN_PULL_TIMEOUT_MS,
  PODMAN_REQUEST_TIMEOUT_MS,
  REGISTRY_AUTH_MAX_BYTES,
} from "../../contracts/limits.ts";
import { MODE_WORLD_ANY, readGuardedFile } from "../../lib/config/read_config.ts";
import { loginOf } from "../../lib/oci/registry_auth.ts";
import { engineError, refusalOf } from "./engine_error.ts";
import { type PodmanAnswer, PodmanHttp, type PodmanRequest } from "./podman_http.ts";
import type { ContainerEngine, ContainerHealth, ContainerPhase, ContainerSpec, EngineContainer } from "./port.ts";
import { engineReference, specGenerator } from "./spec_generator.ts";

/** Accepts any string; the size of the whole response is already limited. */
const anyString: Decoder<string> = (value, path) => {
  if (typeof value === "string") return value;
  throw engineError("E_ENGINE_ANSWER", `Cannot read Podman's response: ${path} is not a string`);
};
const seconds = integer(Number.MIN_SAFE_INTEGER);
const listed = object({
  Id: anyString,
  ImageID: optional(anyString),
  Names: list(anyString, 16, 1),
  Labels: optional(nullable(map(anyString, anyString, 4_096))),
  State: anyString,
  /** The health check's result; empty if there is no check. */
  Status: optional(anyString),
  StartedAt: seconds,
  ExitedAt: seconds,
  ExitCode: seconds,
});

const PHASES: Readonly<Record<string, ContainerPhase>> = {
  configured: "created",
  created: "created",
  initialized: "created",
  running: "running",
  exited: "exited",
  stopped: "exited",
};

const HEALTH: readonly ContainerHealth[] = ["starting", "healthy", "unhealthy"];

function containerOf(value: Decoded<typeof listed>): EngineContainer {
  const state = value.State.toLowerCase();
  return {
    id: value.Id,
    imageId: value.ImageID ?? "",
    name: (value.Names[0] ?? "").replace(/^\//, ""),
    labels: value.Labels ?? {},
    phase: PHASES[state] ?? "other",
    state,
    startedAtS: Math.max(0, value.StartedAt),
    exitedAtS: Math.max(0, value.ExitedAt),
    exitCode: value.ExitCode,
    health: HEALTH.find((health) => health === value.Status) ?? null,
  };
}

interface PodmanEngineOptions {
  /** Size limit of a new container's log, if Podman logs to a file. */
  readonly logMaxBytes?: number;
  /** Registry logins, as written by `podman login --authfile`. */
  readonly registryAuthFile?: string | undefined;
  /** Shorter timeouts, for tests. */
  readonly requestTimeoutMs?: number;
  readonly pullTimeoutMs?: number;
}

export class PodmanEngine implements ContainerEngine {
  readonly #http: PodmanHttp;
  readonly #pullTimeoutMs: number;
  readonly #logMaxBytes: number;
  readonly #registryAuthFile: string | undefined;

  constructor(socketPath: string, options: PodmanEngineOptions = {}) {
    this.#http = new PodmanHttp(socketPath, options.requestTimeoutMs);
    this.#pullTimeoutMs = options.pullTimeoutMs ?? PODMAN_PULL_TIMEOUT_MS;
    this.#logMaxBytes = options.logMaxBytes ?? CONTAINER_LOG_MAX_BYTES;
    this.#registryAuthFile = options.registryAuthFile;
  }

  async version(signal?: AbortSignal): Promise<string> {
    const answer = await this.#ask({ what: "reach Podman", method: "GET", path: "/libpod/version" }, [200], signal);
    const { Version } = this.#decoded("reach Podman", object({ Version: anyString }), answer);
    return Version;
  }

  async list(labels: Readonly<Record<string, string | null>>, signal?: AbortSignal): Promise<EngineContainer[]> {
    const what = "list containers";
    const label = Object.entries(labels).map(([key, value]) => value === null ? key : `${key}=${value}`);
    const query = { all: "true", filters: JSON.stringify({ label }) };
    const answer = await this.#ask({ what, method: "GET", path: "/libpod/containers/json", query }, [200], signal);
    return this.#decoded(what, list(listed, Number.MAX_SAFE_INTEGER), answer).map(containerOf);
  }

  async imageId(image: string, signal?: AbortSignal): Promise<string | null> {
    const what = `look for ${image}`;
    const path = `/libpod/images/${encodeURIComponent(engineReference(image))}/json`;
    const answer = await this.#ask({ what, method: "GET", path }, [200, 404], signal);
    return answer.status === 404 ? null : this.#decoded(what, object({ Id: anyString }), answer).Id;
  }

  async pull(image: string, signal: AbortSignal): Promise<string> {
    const what = `pull ${image}`;
    // Podman returns 200 right away and reports the result at the end of the stream.
    const noResult: PullEnd = { error: "Podman's response ended without a result" };
    const ends: PullEnd[] = [];
    const query = { reference: engineReference(image), policy: "always" };
    const request = {
      what,
      method: "POST",
      path: "/libpod/images/pull",
      query,
      headers: await this.#login(image, what),
      timeoutMs: this.#pullTimeoutMs,
      signal,
    } as const;
    const onLine = (line: string) => void ends.push(...pullEnds(line));
    const status = await this.#http.lines(request, onLine, PODMAN_PULL_LINE_MAX_BYTES);
    const end = ends.at(-1) ?? noResult;
    if ("id" in end && status === 200) return end.id;
    throw engineError("E_ENGINE_PULL", `Cannot ${what}: ${"error" in end ? end.error : `Podman returned ${status}`}`);
  }

  /** Read for each pull, so that credentials can be rotated without a restart. */
  async #login(image: string, what: string): Promise<Record<string, string>> {
    if (this.#registryAuthFile === undefined) return {};
    try {
      return await registryLogin(this.#registryAuthFile, image);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      throw engineError("E_ENGINE_PULL", `Cannot ${what}: ${error.message}`, error);
    }
  }

  async removeImage(id: string): Promise<boolean> {
    const what = `remove the image ${id.slice(0, 12)}`;
    // Without noprune Podman also removes dangling parent images, which may be someone else's.
    const query = { images: id, force: "false", noprune: "true" };
    const answer = await this.#ask({ what, method: "DELETE", path: "/libpod/images/remove", query }, [200]);
    // Exit codes of podman rmi: 1 if there is no such image, 2 if it is in use.
    return this.#decoded(what, object({ ExitCode: integer(0) }), answer).ExitCode <= 1;
  }

  async create(spec: ContainerSpec): Promise<string> {
    const what = `create ${spec.name}`;
    const request = {
      what,
      method: "POST",
      path: "/libpod/containers/create",
      body: specGenerator(spec, this.#logMaxBytes),
    } as const;
    return this.#decoded(what, object({ Id: anyString }), await this.#ask(request, [201])).Id;
  }

  async start(id: string): Promise<void> {
    await this.#ask({ what: `start ${id.slice(0, 12)}`, method: "POST", path: `${container(id)}/start` }, [204, 304]);
  }

  async rename(id: string, name: string): Promise<void> {
    const path = `${container(id)}/rename`;
    await this.#ask({ what: `rename ${id.slice(0, 12)} to ${name}`, method: "POST", path, query: { name } }, [204]);
  }

  async stop(id: string): Promise<void> {
    // Without a timeout parameter Podman uses the container's own.
    const timeoutMs = CONTAINER_STOP_MAX_S * 1_000 + PODMAN_REQUEST_TIMEOUT_MS;
    const path = `${container(id)}/stop`;
    await this.#ask({ what: `stop ${id.slice(0, 12)}`, method: "POST", path, timeoutMs }, [204, 304, 404]);
  }

  async remove(id: string): Promise<void> {
    const query = { force: "false", volumes: "true", ignore: "true" };
    const what = `remove ${id.slice(0, 12)}`;
    await this.#ask({ what, method: "DELETE", path: container(id), query }, [200, 204, 404]);
  }

  async #ask(request: PodmanRequest, wanted: readonly number[], signal?: AbortSignal): Promise<PodmanAnswer> {
    const answer = await this.#http.ask({ ...request, signal });
    if (wanted.includes(answer.status)) return answer;
    throw refusalOf(request.what, answer.status, refusalText(answer.body));
  }

  #decoded<T>(what: string, decoder: Decoder<T>, { body }: PodmanAnswer): T {
    try {
      return decoder(JSON.parse(body), "");
    } catch (error) {
      if (isFleetError(error, "E_ENGINE_ANSWER")) throw error;
      throw engineError("E_ENGINE_ANSWER", `Cannot ${what}: unexpected response from Podman`, error);
    }
  }
}

function container(id: string): string {
  return `/libpod/containers/${encodeURIComponent(id)}`;
}

/** Extracts the message from an error body: `{"cause", "message", "response"}`. */
function refusalText(body: string): string {
  try {
    const { cause, message } = JSON.parse(body) as { cause?: unknown; message?: unknown };
    return typeof message === "string" && message !== "" ? message : typeof cause === "string" ? cause : "";
  } catch {
    return body.slice(0, 256);
  }
}

type PullEnd = { readonly id: string } | { readonly error: string };

/** The result of a pull, if this line of the stream contains it. */
function pullEnds(line: string): PullEnd[] {
  try {
    const parsed = JSON.parse(line) as { error?: unknown; id?: unknown; message?: unknown; cause?: unknown };
    if (typeof parsed.error === "string" && parsed.error !== "") return [{ error: parsed.error }];
    if (typeof parsed.id === "string" && parsed.id !== "") return [{ id: parsed.id }];
    // An error response instead of a stream.
    return typeof parsed.message === "string" ? [{ error: parsed.message }] : [];
  } catch {
    return [];
  }
}

/**
 * The authentication header for pulling an image; empty if the file has no login for its registry.
 *
 * @throws {FleetError} if the file or the login is unusable; messages never contain a secret
 */
async function registryLogin(path: string, image: string): Promise<Record<string, string>> {
  const guard = { what: "the registry auth file", maxBytes: REGISTRY_AUTH_MAX_BYTES, forbiddenMode: MODE_WORLD_ANY };
  const text = new TextDecoder().decode(await readGuardedFile(path, guard));
  const login = loginOf(text, image.split("/")[0] ?? "", path);
  if (login === undefined) return {};
  const bytes = new TextEncoder().encode(JSON.stringify({ username: login.user, password: login.password }));
  const base64 = btoa(String.fromCharCode(...bytes));
  return { "x-registry-auth": base64.replaceAll("+", "-").replaceAll("/", "_") };
}
