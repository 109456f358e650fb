/**
 * Reads what the agent's containers have printed, and hides the values of secrets in it.
 *
 * @module
 */
import { join } from "node:path";
import { type Decoded, integer, map, nullable, object, optional } from "../../contracts/core/codec.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { anyString } from "../podman/api/podman_answers.ts";
import { containerPath, decodeAnswer, PodmanApi } from "../podman/api/podman_api.ts";
import { type Ownership, ownershipOf, podmanName, successorName } from "../workloads/container_labels.ts";
import type { FormerIds } from "../workloads/former_ids.ts";
import { type LogBounds, type LogEnd, readLogFile } from "./log_file.ts";
import { withoutSecrets } from "./without_secrets.ts";

/** Podman's log drivers that write a file. Both use the same format. */
const FILE_DRIVERS = ["k8s-file", "json-file"];

const inspected = object({
  Id: anyString,
  Name: anyString,
  /** The container's folder in Podman's storage: `STORAGE/DRIVER-containers/ID/userdata`. */
  StaticDir: anyString,
  State: object({ Status: optional(anyString), StartedAt: anyString, ExitCode: integer(Number.MIN_SAFE_INTEGER) }),
  Config: object({ Labels: optional(nullable(map(anyString, anyString, 4_096))) }),
  HostConfig: object({ LogConfig: object({ Type: anyString, Path: optional(anyString) }) }),
});

export interface OwnContainer {
  readonly id: string;
  readonly owner: Ownership;
  readonly hasRun: boolean;
  /** When the container last started, as Podman writes that time. */
  readonly startedAt?: string;
  /** Podman's word for the container's state, such as `running` or `paused`. */
  readonly state?: string | undefined;
  readonly exitCode: number;
  /**
   * Reads the container's last `tail` log lines within `bounds`. Returns null if the container does not log to a file.
   * The usual alternative is systemd's journal, which the agent has no permission to read.
   */
  read(tail: number, bounds?: LogBounds): Promise<LogEnd | null>;
}

export interface ContainerOutput {
  /**
   * Looks up a container. Returns null if there is no such container, or it is not this agent's.
   *
   * @throws {FleetError} `E_ENGINE_*`
   */
  open(nameOrId: string, signal: AbortSignal): Promise<OwnContainer | null>;
}

/** Looks up one of a deployment's containers. During a change, that is the new container once it has run. */
export async function currentContainer(
  containers: ContainerOutput,
  slot: Pick<Ownership, "container" | "deployment">,
  signal: AbortSignal,
): Promise<OwnContainer | null> {
  const successor = await containers.open(successorName(slot), signal);
  return successor?.hasRun ? successor : await containers.open(podmanName(slot), signal);
}

interface PodmanOutputOptions {
  readonly socket: string;
  readonly deviceId: string;
  readonly formerIds?: FormerIds | undefined;
  readonly fileSystem: Pick<FileSystem, "readFile">;
}

export class PodmanOutput implements ContainerOutput {
  readonly #options: PodmanOutputOptions;
  readonly #api: PodmanApi;

  constructor(options: PodmanOutputOptions) {
    this.#options = options;
    this.#api = new PodmanApi(options.socket);
  }

  async open(nameOrId: string, signal: AbortSignal): Promise<OwnContainer | null> {
    const what = `inspect ${nameOrId}`;
    const path = `${containerPath(nameOrId)}/json`;
    const answer = await this.#api.expect({ what, method: "GET", path }, [200, 404], signal);
    if (answer.status === 404) return null;
    const found = decodeAnswer(what, inspected, answer);
    const { deviceId, formerIds } = this.#options;
    const labelled = { name: found.Name, labels: found.Config.Labels ?? {} };
    const owner = ownershipOf(deviceId, formerIds?.relabel(labelled) ?? labelled);
    return owner && {
      id: found.Id,
      owner,
      hasRun: Date.parse(found.State.StartedAt) > 0,
      startedAt: found.State.StartedAt,
      state: found.State.Status,
      exitCode: found.State.ExitCode,
      read: (tail, bounds) => this.#read(found, tail, bounds),
    };
  }

  async #read(found: Decoded<typeof inspected>, tail: number, bounds?: LogBounds): Promise<LogEnd | null> {
    const { Path, Type } = found.HostConfig.LogConfig;
    if (!Path || !FILE_DRIVERS.includes(Type)) return null;
    const { lines, ...end } = await readLogFile(Path, tail, bounds);
    const storage = join(found.StaticDir, "../../..");
    return { ...end, lines: await withoutSecrets(lines, storage, this.#options.fileSystem) };
  }
}
