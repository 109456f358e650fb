/**
 * Translates a container spec into Podman's create request (`SpecGenerator`, Podman 4 and 5).
 *
 * @module
 */
import { join } from "node:path";
import type { ContentVolume } from "../../contracts/container_content.ts";
import { defined } from "../../contracts/defined.ts";
import type { AnonymousVolume, ContainerSpec } from "./port.ts";

function mountOptions({ readOnly }: ContentVolume): string[] {
  return [readOnly ? "ro" : "rw"];
}

/** What Podman gives the volume of an image. */
const IMAGE_VOLUME_OPTIONS = ["rprivate", "rw", "nodev", "exec"];

/** The inherited volumes that a container mounts. Any other would hide files of its image, or collide with a mount. */
export function mountedVolumes(spec: ContainerSpec, declared: readonly string[]): AnonymousVolume[] {
  const clean = (path: string) => join("/", path, ".");
  const free = new Set(declared.map(clean)).difference(new Set(spec.volumes.map(({ target }) => clean(target))));
  return (spec.inheritedVolumes ?? []).filter(({ target }) => free.has(clean(target)));
}

export interface LogSettings {
  /** Limit of the log file, in bytes; journald has its own limits. */
  readonly size: number;
  /** Default: Podman's, which is journald under systemd. */
  readonly driver?: "k8s-file";
}

/** @param declared The paths of the image's `VOLUME`s */
export function specGenerator(
  spec: ContainerSpec,
  log: LogSettings,
  declared: readonly string[] = [],
): Record<string, unknown> {
  const binds = spec.volumes.filter(({ type }) => type === "bind");
  const volumes = [
    ...spec.volumes.filter(({ type }) => type === "named")
      .map((volume) => ({ Name: volume.source, Dest: volume.target, Options: mountOptions(volume) })),
    // IsAnonymous applies if someone has removed the volume, and Podman creates it again.
    ...mountedVolumes(spec, declared)
      .map(({ name, target }) => ({ Name: name, Dest: target, Options: IMAGE_VOLUME_OPTIONS, IsAnonymous: true })),
  ];
  return {
    name: spec.name,
    image: engineReference(spec.image),
    labels: spec.labels,
    env: spec.env,
    restart_policy: spec.restartPolicy,
    stop_timeout: spec.stopTimeoutS,
    log_configuration: log,
    ...defined({ entrypoint: spec.entrypoint, command: spec.command, user: spec.user }),
    ...(spec.networkMode === undefined ? {} : { netns: { nsmode: spec.networkMode } }),
    ...limitsOf(spec),
    ...healthOf(spec),
    ...secretsOf(spec),
    ...(spec.ports.length === 0 ? {} : {
      portmappings: spec.ports.map(({ containerPort, hostIp, hostPort, protocol }) => ({
        container_port: containerPort,
        host_port: hostPort,
        protocol,
        ...(hostIp === "" ? {} : { host_ip: hostIp }),
      })),
    }),
    ...(binds.length === 0 ? {} : {
      mounts: binds.map((volume) => ({
        type: "bind",
        source: volume.source,
        destination: volume.target,
        options: ["rbind", ...mountOptions(volume)],
      })),
    }),
    ...(volumes.length === 0 ? {} : { volumes }),
  };
}

function limitsOf({ cpuPercent, memoryMiB }: ContainerSpec): Record<string, unknown> {
  if (cpuPercent === undefined && memoryMiB === undefined) return {};
  const limit = (memoryMiB ?? 0) * 1_048_576;
  const period = 100_000;
  return {
    resource_limits: {
      // Memory plus swap is twice the limit, as with podman run --memory.
      ...(memoryMiB === undefined ? {} : { memory: { limit, swap: 2 * limit } }),
      ...(cpuPercent === undefined ? {} : { cpu: { quota: cpuPercent * period / 100, period } }),
    },
  };
}

const SECOND_NS = 1_000_000_000;

function healthOf({ healthCheck }: ContainerSpec): Record<string, unknown> {
  if (healthCheck === undefined) return {};
  const { command, intervalS, retries, startPeriodS, timeoutS } = healthCheck;
  return {
    healthconfig: {
      Test: ["CMD", ...command],
      Interval: intervalS * SECOND_NS,
      Timeout: timeoutS * SECOND_NS,
      StartPeriod: startPeriodS * SECOND_NS,
      Retries: retries,
    },
  };
}

/** Podman's default: readable by any user in the container. */
const SECRET_MODE = 0o444;

function secretsOf({ secrets = [] }: ContainerSpec): Record<string, unknown> {
  const files = secrets.filter(({ env }) => env === "");
  const variables = secrets.filter(({ env }) => env !== "");
  return {
    ...(files.length === 0
      ? {}
      : { secrets: files.map(({ name }) => ({ Source: name, Target: name, UID: 0, GID: 0, Mode: SECRET_MODE })) }),
    ...(variables.length === 0
      ? {}
      : { secret_env: Object.fromEntries(variables.map(({ env, name }) => [env, name])) }),
  };
}

/** Drops the tag from a reference that also has a digest: the digest wins, and not every Podman accepts both. */
export function engineReference(image: string): string {
  return image.replace(/:[^:/@]+(@sha256:[0-9a-f]{64})$/, "$1");
}
