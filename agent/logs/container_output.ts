/**
 * Reads what the agent's containers have printed, through Podman's API, and hides the values of secrets in it.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { decodeBytes, type Decoded, integer, map, nullable, object, optional } from "../../contracts/codec.ts";
import type { LogLine } from "../../contracts/logs.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { REDACTED } from "../../lib/printable.ts";
import { engineError, refusalOf } from "../podman/engine_error.ts";
import { anyString, refusalText } from "../podman/podman_answers.ts";
import { PODMAN_ANSWER_MAX_BYTES, PodmanHttp } from "../podman/podman_http.ts";
import { type Ownership, ownershipOf } from "../workloads/container_labels.ts";
import { LogFrames } from "./log_frames.ts";

/** Shorter lines of a secret are not hidden, in characters: a `}` would turn up everywhere. */
const SECRET_LINE_MIN_CHARS = 4;

const inspected = object({
  Id: anyString,
  Name: anyString,
  /** `STORAGE/DRIVER-containers/ID/userdata` */
  StaticDir: anyString,
  State: object({ StartedAt: anyString, ExitCode: integer(Number.MIN_SAFE_INTEGER) }),
  Config: object({ Labels: optional(nullable(map(anyString, anyString, 4_096))) }),
  HostConfig: object({ LogConfig: object({ Type: anyString }) }),
});

export interface OwnContainer {
  readonly id: string;
  readonly owner: Ownership;
  readonly hasRun: boolean;
  readonly exitCode: number;
  /** Whether Podman writes its output to the journal, which a system user may not read unless root allows it. */
  readonly usesJournal: boolean;
  /** Passes on its last `tail` lines, oldest first. It may leave out those up to `afterUs`. */
  read(tail: number, afterUs: number, onLine: (line: LogLine) => void): Promise<void>;
}

export interface ContainerOutput {
  /**
   * Null if there is no such container, or it is not this agent's.
   *
   * @param signal Also ends its reads
   * @throws {FleetError} `E_ENGINE_*`
   */
  open(nameOrId: string, signal: AbortSignal): Promise<OwnContainer | null>;
}

interface PodmanOutputOptions {
  readonly socket: string;
  readonly deviceId: string;
  readonly fileSystem: Pick<FileSystem, "readFile">;
}

export class PodmanOutput implements ContainerOutput {
  readonly #options: PodmanOutputOptions;
  readonly #http: PodmanHttp;

  constructor(options: PodmanOutputOptions) {
    this.#options = options;
    this.#http = new PodmanHttp(options.socket);
  }

  async open(nameOrId: string, signal: AbortSignal): Promise<OwnContainer | null> {
    const what = `inspect ${nameOrId}`;
    const path = `/libpod/containers/${encodeURIComponent(nameOrId)}/json`;
    const { body, status } = await this.#http.ask({ what, method: "GET", path, signal });
    if (status === 404) return null;
    if (status !== 200) throw refusalOf(what, status, refusalText(body));
    const found = decodeBytes(inspected, Buffer.from(body), PODMAN_ANSWER_MAX_BYTES);
    const owner = ownershipOf(this.#options.deviceId, { name: found.Name, labels: found.Config.Labels ?? {} });
    return owner && {
      id: found.Id,
      owner,
      hasRun: Date.parse(found.State.StartedAt) > 0,
      exitCode: found.State.ExitCode,
      usesJournal: found.HostConfig.LogConfig.Type === "journald",
      read: (tail, afterUs, onLine) => this.#read(found, { tail, afterUs, onLine, signal }),
    };
  }

  async #read(
    { Id, Name, StaticDir }: Decoded<typeof inspected>,
    wanted: { tail: number; afterUs: number; onLine: (line: LogLine) => void; signal: AbortSignal },
  ): Promise<void> {
    const { afterUs, onLine, signal, tail } = wanted;
    const what = `read the log of ${Name}`;
    const secrets = await this.#secretLines(join(StaticDir, "../../.."));
    const frames = new LogFrames(({ atUs, text }) =>
      onLine({ atUs, text: secrets.reduce((shown, secret) => shown.replaceAll(secret, REDACTED), text) })
    );
    // With a tail, Podman reads the file from its end.
    const since = new Date(Math.max(0, afterUs) / 1_000).toISOString();
    const query = { stdout: "true", stderr: "true", timestamps: "true", tail: String(tail), since };
    const request = { what, method: "GET", path: `/libpod/containers/${Id}/logs`, query, signal } as const;
    const status = await this.#http.chunks(request, (chunk) => frames.add(chunk));
    if (status !== 200) throw engineError("E_ENGINE_REFUSED", `Cannot ${what}: Podman returned ${status}`);
    frames.end();
  }

  /** The lines of all of Podman's secrets, longest first. They come from its file: the API of 4.3 reveals no value. */
  async #secretLines(storage: string): Promise<string[]> {
    const path = `${storage}/secrets/filedriver/secretsdata.json`;
    const bytes = await this.#options.fileSystem.readFile(path, PODMAN_ANSWER_MAX_BYTES);
    if (bytes === null) return [];
    let values: Record<string, string>;
    try {
      values = decodeBytes(map(anyString, anyString, Number.MAX_SAFE_INTEGER), bytes, PODMAN_ANSWER_MAX_BYTES);
    } catch {
      // The parser's message could quote a value.
      throw engineError("E_ENGINE_ANSWER", `Cannot hide the values of secrets: ${path} is damaged`);
    }
    return Object.values(values)
      .flatMap((value) => Buffer.from(value, "base64").toString().split("\n"))
      .map((line) => line.trim())
      .filter((line) => line.length >= SECRET_LINE_MIN_CHARS)
      .sort((one, other) => other.length - one.length);
  }
}
