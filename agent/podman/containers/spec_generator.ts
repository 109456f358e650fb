/**
 * Translates a container spec into Podman's create request (`SpecGenerator`, Podman 4 and 5).
 *
 * @module
 */
import { join } from "node:path";
import { savedEditsFolder, savedEditsVolume } from "../../../contracts/containers/checkout.ts";
import type { ContentVolume } from "../../../contracts/containers/container_content.ts";
import { SECRET_MODE_DEFAULT, STOP_SIGNALS } from "../../../contracts/containers/container_settings.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { mountRecordText, MOUNTS_ANNOTATION } from "../volumes/mount_points.ts";
import type { AnonymousVolume, ContainerNetwork, ContainerSpec } from "../port.ts";
import { hostsAnnotations, type SpecWithHosts } from "./base_hosts.ts";

function mountOptions({ checkout, readOnly }: ContentVolume): string[] {
  const access = readOnly ? "ro" : "rw";
  // Without `nocopy`, Podman fills an empty volume with the image's files.
  return checkout === undefined ? [access] : [access, "nocopy"];
}

/** The mounts through which a container reads the edits that releases have displaced from its checkouts. */
function savedEditsMounts({ volumes }: ContainerSpec) {
  const sources = new Set(volumes.filter(({ checkout }) => checkout !== undefined).map(({ source }) => source));
  return [...sources].map((one) => ({ Name: savedEditsVolume(one), Dest: savedEditsFolder(one), Options: ["ro"] }));
}

/** The mount options that Podman gives an image's volume. */
const IMAGE_VOLUME_OPTIONS = ["rprivate", "rw", "nodev", "exec"];

/**
 * Selects the anonymous volumes that a new container takes over from the container it replaces. The image must declare
 * the volume's path as a `VOLUME`, or the volume would hide files of the image. The path must also be free of other
 * mounts.
 */
export function mountedVolumes(spec: ContainerSpec, declared: readonly string[]): AnonymousVolume[] {
  const clean = (path: string) => join("/", path, ".");
  const taken = [...spec.volumes, ...spec.tmpfs ?? []].map(({ target }) => clean(target));
  const free = new Set(declared.map(clean)).difference(new Set(taken));
  return (spec.inheritedVolumes ?? []).filter(({ target }) => free.has(clean(target)));
}

export interface LogSettings {
  /** Limit of the log file, in bytes; journald has its own limits. */
  readonly size: number;
  /** The log driver. The default is Podman's own, which is journald under systemd. */
  readonly driver?: "k8s-file";
}

/** A secret that is mounted as a file, in the format of Podman's API. */
export interface MountedSecret {
  readonly Source: string;
  readonly Target: string;
  readonly UID: number;
  readonly GID: number;
  readonly Mode: number;
}

/**
 * Builds the body of Podman's request to create a container.
 *
 * @param declared The paths of the image's `VOLUME`s
 * @param files The secrets that hold the container's files
 */
export function specGenerator(
  spec: SpecWithHosts,
  log: LogSettings,
  declared: readonly string[] = [],
  files: readonly MountedSecret[] = [],
): Record<string, unknown> {
  const volumes = [
    ...spec.volumes.filter(({ type }) => type === "named")
      .map((volume) => ({ Name: volume.source, Dest: volume.target, Options: mountOptions(volume) })),
    ...savedEditsMounts(spec),
    // The anonymous volumes inherited from the previous container normally exist. If someone has removed one,
    // `IsAnonymous` makes Podman recreate it as anonymous.
    ...mountedVolumes(spec, declared)
      .map(({ name, target }) => ({ Name: name, Dest: target, Options: IMAGE_VOLUME_OPTIONS, IsAnonymous: true })),
  ];
  return {
    name: spec.name,
    image: engineReference(spec.image),
    labels: spec.labels,
    env: spec.env,
    // Keep Podman from passing its own proxy settings, including the password, on to the container.
    httpproxy: false,
    restart_policy: spec.restartPolicy,
    stop_timeout: spec.stopTimeoutS,
    log_configuration: log,
    ...defined({ entrypoint: spec.entrypoint, command: spec.command, user: spec.user }),
    ...networkOf(spec),
    ...mountsOf(withSecretsFolder(spec, files)),
    annotations: annotationsOf(spec, files),
    ...processOf(spec),
    ...limitsOf(spec),
    ...healthOf(spec),
    ...secretsOf(spec, files),
    ...(spec.ports.length === 0 ? {} : {
      portmappings: spec.ports.map(({ containerPort, hostIp, hostPort, protocol }) => ({
        container_port: containerPort,
        host_port: hostPort,
        protocol,
        ...(hostIp === "" ? {} : { host_ip: hostIp }),
      })),
    }),
    ...(volumes.length === 0 ? {} : { volumes }),
  };
}

/** A container's settings on one network, in the format of Podman's API. */
export function networkOptions({ address, names }: ContainerNetwork): Record<string, unknown> {
  if (address === undefined) return { aliases: names };
  return { aliases: names, static_ips: [address], static_mac: macAddressOf(address) };
}

/**
 * The locally administered MAC address that goes with a static IPv4 address. Podman would draw a new one at each start,
 * and the other containers would send to the old one until their ARP caches expire.
 */
function macAddressOf(address: string): string {
  return `02:00${Uint8Array.from(address.split("."), Number).toHex().replace(/../g, ":$&")}`;
}

function networkOf(spec: SpecWithHosts): Record<string, unknown> {
  const { baseHostsFile, extraHosts, hostname, network, networkMode, searchDomains, sysctls } = spec;
  const nsmode = network === undefined ? networkMode : "bridge";
  return defined({
    netns: nsmode && { nsmode },
    Networks: network && { [network.name]: networkOptions(network) },
    hostname,
    base_hosts_file: baseHostsFile,
    dns_search: searchDomains,
    hostadd: extraHosts?.map(({ address, name }) => `${name}:${address}`),
    sysctl: sysctls,
  });
}

const MIB = 1_048_576;

function hasMountAt({ devices = [], tmpfs = [], volumes }: ContainerSpec, path: string): boolean {
  const hardware = devices.map(({ source, target = source }) => ({ target }));
  return [...volumes, ...tmpfs, ...hardware].some(({ target }) => join(target, ".") === path);
}

const SECRETS_FOLDER = { target: "/run/secrets", sizeMiB: 1, mode: "0755" };

/**
 * Adds a tmpfs at `/run/secrets` if a container with a read-only root needs one. Podman's own folder for secrets is
 * read-only if the root is, and runc then cannot mount a file in it.
 */
function withSecretsFolder(spec: ContainerSpec, files: readonly MountedSecret[]): ContainerSpec {
  const { readOnlyRoot, secrets = [], tmpfs = [] } = spec;
  if (!readOnlyRoot || secrets.length + files.length === 0 || hasMountAt(spec, SECRETS_FOLDER.target)) return spec;
  return { ...spec, tmpfs: [...tmpfs, SECRETS_FOLDER] };
}

const SHM_FOLDER = "/dev/shm";
const SHM_DEFAULT_MIB = 64;

/**
 * A writable `/dev/shm` for a container with a read-only root, as Docker and Podman 4 give it. Without
 * `read_write_tmpfs`, Podman 5 mounts its own read-only, so programs cannot create shared memory.
 */
function sharedMemoryMounts(spec: ContainerSpec) {
  if (!spec.readOnlyRoot || hasMountAt(spec, SHM_FOLDER)) return [];
  const options = [`size=${spec.shmSizeMiB ?? SHM_DEFAULT_MIB}m`, "mode=1777", "noexec"];
  return [{ type: "tmpfs", source: "tmpfs", destination: SHM_FOLDER, options }];
}

function mountsOf(spec: ContainerSpec): Record<string, unknown> {
  const { devices = [], readOnlyRoot, shmSizeMiB, tmpfs = [], volumes } = spec;
  const mounts = [
    ...volumes.filter(({ type }) => type === "bind").map((volume) => ({
      type: "bind",
      source: volume.source,
      destination: volume.target,
      options: ["rbind", ...mountOptions(volume)],
    })),
    // Hardware such as `/dev/ttyUSB0` is bind-mounted, so that its path is looked up at every start. Podman's `devices`
    // field resolves links and folders only when the container is created, but a reboot can renumber the hardware.
    ...devices.map(({ source, target = source }) => ({
      type: "bind",
      source,
      destination: target,
      options: ["rbind", "rw", "nosuid", "noexec"],
    })),
    ...tmpfs.map(({ mode, sizeMiB, target }) => ({
      type: "tmpfs",
      source: "tmpfs",
      destination: target,
      options: [...sizeMiB === undefined ? [] : [`size=${sizeMiB}m`], ...mode === undefined ? [] : [`mode=${mode}`]],
    })),
    ...sharedMemoryMounts(spec),
  ];
  return defined({
    mounts: mounts.length === 0 ? undefined : mounts,
    shm_size: shmSizeMiB && shmSizeMiB * MIB,
    read_only_filesystem: readOnlyRoot,
    // With a read-only root, Podman 5 adds a writable /tmp and /run by default. Turn that off to match Podman 4.
    read_write_tmpfs: readOnlyRoot && false,
  });
}

function annotationsOf(spec: SpecWithHosts, files: readonly MountedSecret[]): Record<string, string> {
  const mounted = [...mountedSecrets(spec), ...files].map(({ Target }) => Target);
  return {
    [MOUNTS_ANNOTATION]: mountRecordText(spec, mounted),
    ...hostsAnnotations(spec),
    // Podman's user has access to hardware through a supplementary group, so the container must keep that user's
    // groups.
    ...spec.devices?.length ? { "run.oci.keep_original_groups": "1" } : {},
  };
}

function processOf(spec: ContainerSpec): Record<string, unknown> {
  const { capabilities, init, noNewPrivileges, stopSignal, ulimits, workingDir } = spec;
  return defined({
    cap_add: capabilities?.add,
    cap_drop: capabilities?.drop,
    no_new_privileges: noNewPrivileges,
    r_limits: ulimits?.map(({ hard, name, soft }) => ({ type: name, soft, hard })),
    work_dir: workingDir,
    create_working_dir: workingDir === undefined ? undefined : true,
    stop_signal: stopSignal && STOP_SIGNALS[stopSignal],
    init,
  });
}

function limitsOf({ cpuPercent, memoryMiB, processes }: ContainerSpec): Record<string, unknown> {
  if (cpuPercent === undefined && memoryMiB === undefined && processes === undefined) return {};
  const limit = (memoryMiB ?? 0) * MIB;
  const period = 100_000;
  return {
    resource_limits: {
      // Podman's `swap` limits memory plus swap. Set it to twice the memory limit, as `podman run --memory` does.
      ...(memoryMiB === undefined ? {} : { memory: { limit, swap: 2 * limit } }),
      ...(cpuPercent === undefined ? {} : { cpu: { quota: cpuPercent * period / 100, period } }),
      // Runtimes agree that -1 lifts the limit, but not on what 0 means.
      ...(processes === undefined ? {} : { pids: { limit: processes || -1 } }),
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
      // Podman runs the first check at once, whereas Docker waits for one interval. A start period of at least one
      // interval keeps that early check from counting as a failure.
      StartPeriod: Math.max(startPeriodS, intervalS) * SECOND_NS,
      Retries: retries,
    },
  };
}

function mountedSecrets({ secrets = [] }: ContainerSpec): MountedSecret[] {
  return secrets.filter(({ env }) => env === "")
    .map(({ gid = 0, mode = SECRET_MODE_DEFAULT, name, target = name, uid = 0 }) => ({
      Source: name,
      Target: target,
      UID: uid,
      GID: gid,
      Mode: parseInt(mode, 8),
    }));
}

function secretsOf(spec: ContainerSpec, files: readonly MountedSecret[]): Record<string, unknown> {
  const mounted = mountedSecrets(spec);
  const variables = (spec.secrets ?? []).filter(({ env }) => env !== "");
  return {
    ...(mounted.length + files.length === 0 ? {} : { secrets: [...mounted, ...files] }),
    ...(variables.length === 0
      ? {}
      : { secret_env: Object.fromEntries(variables.map(({ env, name }) => [env, name])) }),
  };
}

/** Drops the tag from a reference that also has a digest: the digest wins, and not every Podman accepts both. */
export function engineReference(image: string): string {
  return image.replace(/:[^:/@]+(@sha256:[0-9a-f]{64})$/, "$1");
}
