/**
 * A container's configuration with all defaults filled in. The agent and the preview both use it to decide whether a
 * change recreates a container.
 *
 * @module
 */
import { canonicalJson } from "../core/canonical_json.ts";
import type { Checkout } from "./checkout.ts";
import { type ContainerSettings, FILE_MODE_DEFAULT, SECRET_MODE_DEFAULT } from "./container_settings.ts";
import { defined } from "../core/defined.ts";
import {
  CONTAINER_STOP_DEFAULT_S,
  HEALTH_INTERVAL_DEFAULT_S,
  HEALTH_RETRIES_DEFAULT,
  HEALTH_TIMEOUT_DEFAULT_S,
} from "../core/limits.ts";
import type { PodmanV0, RestartPolicy, WorkloadContainer } from "./podman_workload.ts";

export interface ContentVolume {
  readonly type: "bind" | "named";
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
  readonly uid?: number;
  readonly gid?: number;
  readonly checkout?: Checkout;
  readonly file?: string;
}

interface ContentPort {
  readonly containerPort: number;
  readonly hostPort: number;
  readonly protocol: "tcp" | "udp" | "sctp";
  /** The host address on which the port is published. Empty for all addresses. */
  readonly hostIp: string;
}

export interface ContentHealthCheck {
  readonly command: readonly string[];
  readonly intervalS: number;
  readonly timeoutS: number;
  readonly retries: number;
  readonly startPeriodS: number;
}

interface ContentSecret {
  readonly name: string;
  /** The environment variable that receives the secret. Empty if the secret is mounted as a file. */
  readonly env: string;
  /** The file's path, if it is not `/run/secrets/NAME`. */
  readonly target?: string;
  /** `mode`, `uid` and `gid` are absent if they have their defaults. */
  readonly mode?: string;
  readonly uid?: number;
  readonly gid?: number;
}

/** The configuration with which a container is created. Absent members are left to the image or to Podman. */
export interface ContainerContent extends ContainerSettings {
  readonly image: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly entrypoint?: readonly string[];
  readonly command?: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly ports: readonly ContentPort[];
  readonly volumes: readonly ContentVolume[];
  readonly user?: string;
  readonly networkMode?: NonNullable<WorkloadContainer["networkMode"]>;
  readonly restartPolicy: RestartPolicy;
  readonly stopTimeoutS: number;
  readonly memoryMiB?: number;
  readonly cpuPercent?: number;
  /** The most processes and threads, or 0 for no limit. */
  readonly processes?: number;
  readonly healthCheck?: ContentHealthCheck;
  readonly secrets?: readonly ContentSecret[];
}

/**
 * Fills in a container's defaults. The result excludes the name, the pull policy and `healthCheck.restart`, which do
 * not affect what runs. Every container in the fleet is labelled with the digest of this result, so the result for a
 * given container must never change.
 */
export function containerContent(container: WorkloadContainer): ContainerContent {
  const { command, entrypoint, image, networkMode, user } = container;
  return {
    image,
    labels: container.labels ?? {},
    env: container.env ?? {},
    ports: (container.ports ?? []).map((port) => ({
      containerPort: port.containerPort,
      hostPort: port.hostPort,
      protocol: port.protocol ?? "tcp",
      hostIp: port.hostIp ?? "",
    })),
    volumes: (container.volumes ?? []).map((volume) => ({
      type: volume.type,
      source: volume.source,
      target: volume.target,
      readOnly: volume.readOnly ?? false,
      ...defined({ uid: volume.uid, gid: volume.gid, file: volume.file }),
      ...defined({ checkout: volume.checkout && checkoutContent(volume.checkout) }),
    })),
    restartPolicy: container.restartPolicy ?? "always",
    stopTimeoutS: container.stopTimeoutSeconds ?? CONTAINER_STOP_DEFAULT_S,
    ...defined({ entrypoint, command, user, networkMode }),
    ...limitsHealthAndSecrets(container),
    ...settingsContent(container),
  };
}

function checkoutContent({ files, packedFiles }: Checkout): Checkout {
  return defined({ files: unlessEmpty(files?.map((file) => ({ mode: FILE_MODE_DEFAULT, ...file }))), packedFiles });
}

/**
 * Returns a container's `limits`, `healthCheck` and `secrets` with their defaults filled in. Unused fields are omitted,
 * so that containers created before these fields existed keep their digests.
 */
function limitsHealthAndSecrets(
  { healthCheck, limits = {}, secrets = [] }: WorkloadContainer,
): Partial<ContainerContent> {
  return {
    ...limits,
    ...(healthCheck === undefined ? {} : {
      healthCheck: {
        command: healthCheck.command,
        intervalS: healthCheck.intervalSeconds ?? HEALTH_INTERVAL_DEFAULT_S,
        timeoutS: healthCheck.timeoutSeconds ?? HEALTH_TIMEOUT_DEFAULT_S,
        retries: healthCheck.retries ?? HEALTH_RETRIES_DEFAULT,
        startPeriodS: healthCheck.startPeriodSeconds ?? 0,
      },
    }),
    ...(secrets.length === 0 ? {} : { secrets: secrets.map(secretContent) }),
  };
}

function secretContent(secret: NonNullable<WorkloadContainer["secrets"]>[number]): ContentSecret {
  const { env = "", gid, name, target, uid } = secret;
  const mode = secret.mode?.padStart(4, "0");
  return defined({
    name,
    env,
    target,
    mode: mode === SECRET_MODE_DEFAULT ? undefined : mode,
    uid: uid || undefined,
    gid: gid || undefined,
  });
}

/** The content of a container's settings. Settings that are absent, empty or false are omitted. */
function settingsContent(container: WorkloadContainer): ContainerSettings {
  const { aliases, capabilities, dependsOn, deviceEnv, devices, extraHosts, files, sysctls, tmpfs, ulimits } =
    container;
  const { hostname, noNewPrivileges, packedFiles, readOnlyRoot, shmSizeMiB, stopSignal, workingDir } = container;
  return defined({
    sharedNetwork: container.sharedNetwork || undefined,
    aliases: unlessEmpty(aliases),
    hostname,
    extraHosts: unlessEmpty(extraHosts),
    dependsOn: unlessEmpty(dependsOn?.map((dependency) => ({ condition: "started" as const, ...dependency }))),
    files: unlessEmpty(files?.map((file) => ({ mode: FILE_MODE_DEFAULT, uid: 0, gid: 0, ...file }))),
    packedFiles,
    devices: unlessEmpty(devices?.map(({ source, target = source }) => ({ source, target }))),
    deviceEnv: unlessEmpty(deviceEnv),
    capabilities: unlessEmpty(defined({ add: unlessEmpty(capabilities?.add), drop: unlessEmpty(capabilities?.drop) })),
    sysctls: unlessEmpty(sysctls),
    tmpfs: unlessEmpty(tmpfs),
    shmSizeMiB,
    readOnlyRoot: readOnlyRoot || undefined,
    noNewPrivileges: noNewPrivileges || undefined,
    ulimits: unlessEmpty(ulimits),
    workingDir,
    stopSignal,
    init: container.init || undefined,
  });
}

function unlessEmpty<T extends object>(value: T | undefined): T | undefined {
  return value !== undefined && Object.keys(value).length > 0 ? value : undefined;
}

/** Whether a device that runs one workload needs no change to run the other. */
export function sameContainers(a: PodmanV0, b: PodmanV0): boolean {
  return a === b || contentsText(a) === contentsText(b);
}

/** Caches the text of each list of containers, which an agent compares several times in each pass. */
const CONTENTS_TEXTS = new WeakMap<PodmanV0["containers"], string>();

function contentsText({ containers }: PodmanV0): string {
  const text = CONTENTS_TEXTS.get(containers) ??
    canonicalJson(Object.fromEntries(containers.map((container) => [container.name, containerContent(container)])));
  CONTENTS_TEXTS.set(containers, text);
  return text;
}

/**
 * Whether a device rolls back a workload that keeps crashing soon after a change. By default it does not if the workload
 * writes to a volume, because the previous program may not read data that the new one has migrated. A single file
 * does not count, because it rarely holds such data, and many Compose files leave their configuration writable.
 */
export function rollsBack(
  { containers }: { readonly containers: readonly WorkloadContainer[] },
  rollBack?: boolean,
): boolean {
  return rollBack ??
    containers.every(({ volumes = [] }) => volumes.every(({ file, readOnly }) => readOnly || file !== undefined));
}
