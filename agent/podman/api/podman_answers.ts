/**
 * The parts of Podman's responses that the agent reads.
 *
 * @module
 */
import {
  type Decoded,
  type Decoder,
  flag,
  integer,
  list,
  map,
  nullable,
  object,
  optional,
} from "../../../contracts/core/codec.ts";
import { engineError } from "../engine_error.ts";
import { type ContainerHealth, type ContainerPhase, type EngineContainer, KILLED_EXIT_CODE } from "../port.ts";

/** Accepts any string; the size of the whole response is already limited. */
export const anyString: Decoder<string> = (value, path) => {
  if (typeof value === "string") return value;
  throw engineError("E_ENGINE_ANSWER", `Cannot read Podman's response: ${path} is not a string`);
};
const seconds = integer(Number.MIN_SAFE_INTEGER);
export const listed = object({
  Id: anyString,
  ImageID: optional(anyString),
  Names: list(anyString, 16, 1),
  Labels: optional(nullable(map(anyString, anyString, 4_096))),
  State: anyString,
  /** The ID of the container's main process, as far as Podman knows; 0 if there is none. */
  Pid: optional(integer(0)),
  /** The health check's result; empty if there is no check. */
  Status: optional(anyString),
  StartedAt: seconds,
  ExitedAt: seconds,
  /** Whether Podman has seen the container's last run end. */
  Exited: optional(flag),
  ExitCode: seconds,
  /** The number of restarts. Podman 4.3 does not list it. */
  Restarts: optional(integer(0)),
  /** The paths in the container that have a volume. */
  Mounts: optional(nullable(list(anyString, 4_096))),
});
export const inspectedContainer = object({
  Mounts: optional(nullable(list(object({ Name: optional(anyString), Destination: anyString }), 4_096))),
});
export const inspectedRuns = object({
  RestartCount: integer(0),
  State: object({ Status: anyString, ExitCode: seconds, OOMKilled: optional(flag) }),
  HostConfig: object({ RestartPolicy: object({ Name: anyString }), Memory: optional(integer(-1)) }),
});
export const inspectedSize = object({ SizeRw: optional(nullable(integer(0))) });
export const inspectedImage = object({
  Id: anyString,
  Digest: optional(anyString),
  NamesHistory: optional(nullable(list(anyString, Number.MAX_SAFE_INTEGER))),
  Config: optional(nullable(object({ Volumes: optional(nullable(map(anyString, nullable(object({})), 4_096))) }))),
});
export const listedVolumes = list(object({ Name: anyString, Anonymous: optional(flag) }), Number.MAX_SAFE_INTEGER);
export const versions = object({ Version: anyString, KernelVersion: optional(anyString) });
export type PodmanVersions = Decoded<typeof versions>;
export const info = object({ store: object({ graphRoot: anyString, graphDriverName: anyString }) });
export const cgroupInfo = object({
  host: object({
    cgroupManager: optional(anyString),
    cgroupVersion: optional(anyString),
    /** The cgroup controllers that Podman's user may use. Podman 3.0 lists none. */
    cgroupControllers: optional(nullable(list(anyString, 64))),
  }),
});

/**
 * Whether a container with a memory limit would fail to start for lack of the memory controller. False with cgroups v1
 * or without systemd, because a rootless container might start there anyway, with its limit ignored.
 */
export function lacksMemoryController({ host }: Decoded<typeof cgroupInfo>): boolean {
  if (host.cgroupVersion === "v1" || host.cgroupManager !== "systemd") return false;
  return host.cgroupControllers?.includes("memory") === false;
}

export const pullSettings = object({
  host: object({ arch: anyString }),
  store: object({ graphRoot: anyString, graphDriverName: anyString }),
  /**
   * The settings from `registries.conf`. Each key is a registry prefix, except `search`, which holds the search list.
   */
  registries: optional(nullable(map(anyString, (value) => value, 4_096))),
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

export function containerOf(value: Decoded<typeof listed>): EngineContainer {
  const given = value.State.toLowerCase();
  // If a container is stopped between two runs, Podman 4.3 sometimes reports it as `created`, with exit code 0. Its
  // timestamps show that it has run, so treat it as killed.
  const wasCutShort = given === "created" && value.StartedAt > 0 && value.ExitedAt >= value.StartedAt;
  const state = wasCutShort ? "exited" : given;
  return {
    id: value.Id,
    imageId: value.ImageID ?? "",
    name: (value.Names[0] ?? "").replace(/^\//, ""),
    labels: value.Labels ?? {},
    phase: PHASES[state] ?? "other",
    state,
    startedAtS: Math.max(0, value.StartedAt),
    exitedAtS: Math.max(0, PHASES[given] === "exited" ? endOfRun(value) : value.ExitedAt),
    exitCode: wasCutShort ? KILLED_EXIT_CODE : value.ExitCode,
    health: HEALTH.find((health) => health === value.Status) ?? null,
  };
}

/**
 * Returns when the container's last run ended, or 0 if a power failure cut the run off.
 *
 * An exit time before the start time has two possible causes, which the `Exited` flag tells apart. Either the run was
 * cut off, and the exit time belongs to the previous run. Or a quick job ended before Podman recorded its start.
 */
function endOfRun({ Exited, ExitedAt, StartedAt }: Decoded<typeof listed>): number {
  if (Exited === undefined) return ExitedAt;
  return Exited ? Math.max(ExitedAt, StartedAt) : 0;
}

/**
 * Whether a container is running, or Podman is about to restart it. After an exit, the state is `stopped` until Podman
 * has decided whether to restart the container, and `exited` if there is no restart.
 */
export function keepsRunning({ HostConfig, State: { ExitCode, Status } }: Decoded<typeof inspectedRuns>): boolean {
  if (Status !== "stopped") return Status === "running";
  const policy = HostConfig.RestartPolicy.Name;
  return policy === "always" || policy === "unless-stopped" || policy === "on-failure" && ExitCode !== 0;
}

/** Extracts the message from an error body: `{"cause", "message", "response"}`. */
export function refusalText(body: string): string {
  try {
    const { cause, message } = JSON.parse(body) as { cause?: unknown; message?: unknown };
    return typeof message === "string" && message !== "" ? message : typeof cause === "string" ? cause : "";
  } catch {
    return body.slice(0, 256);
  }
}

/** One parsed line of the progress that Podman streams during an image pull. */
export interface PullLine {
  readonly error?: string | undefined;
  /** The ID of the pulled image or, in Docker's format, of a layer. */
  readonly id?: string | undefined;
  /** Podman's own output. */
  readonly stream?: string | undefined;
  /** What is happening to a layer. Only the Docker-compatible API reports this and `receivedBytes`. */
  readonly status?: string | undefined;
  readonly receivedBytes?: number | undefined;
}

export function pullLine(line: string): PullLine {
  const nonEmptyText = (value: unknown) => typeof value === "string" && value !== "" ? value : undefined;
  try {
    const { error, id, message, progressDetail, status, stream } = JSON.parse(line);
    return {
      // If Podman rejects the pull before streaming anything, its response has `message` instead of `error`.
      error: nonEmptyText(error) ?? nonEmptyText(message),
      id: nonEmptyText(id),
      stream: nonEmptyText(stream),
      status: nonEmptyText(status),
      receivedBytes: Number.isSafeInteger(progressDetail?.current) ? progressDetail.current : undefined,
    };
  } catch {
    return {};
  }
}

/** Whether a version is older than `major.minor`. An unknown version counts as an old one. */
export function isBefore(version: string, major: number, minor: number): boolean {
  const [first, second] = version.split(".").map((part) => Number.parseInt(part));
  return ((first || 0) - major || (second || 0) - minor) < 0;
}

/** The process IDs of a container and of its monitor, conmon. */
export const inspectedProcesses = object({
  State: object({ Status: anyString, Pid: optional(integer(0)), ConmonPid: optional(integer(0)) }),
});
