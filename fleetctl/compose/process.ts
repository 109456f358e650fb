/**
 * Converts how a service's program runs: its image, command, restarts, health, limits and rights.
 *
 * @module
 */
import { posix } from "node:path";
import { ADDABLE_CAPABILITIES, STOP_SIGNALS } from "../../contracts/containers/container_settings.ts";
import {
  CONTAINER_STOP_MAX_S,
  CONTAINER_STOP_SHORT_S,
  HEALTH_INTERVAL_MAX_S,
  HEALTH_RETRIES_MAX,
  HEALTH_START_MAX_S,
  HEALTH_TIMEOUT_MAX_S,
} from "../../contracts/core/limits.ts";
import { isDefault } from "./defaults.ts";
import type { Field } from "./field.ts";
import { isWaived } from "./findings.ts";
import { parseBoolean, parseDecimal, parseMebibytes, parseSeconds, splitCommand } from "./units.ts";

/** Linux capabilities that Compose files add to control the host. A rootless container gets no such control. */
const HOST_CAPABILITIES = ["SYS_BOOT", "SYS_MODULE", "SYS_NICE", "SYS_RAWIO", "SYS_TIME"];
/** Linux capabilities that a rootless container has only over a network of its own. */
const NETWORK_CAPABILITIES = ["NET_ADMIN", "NET_RAW"];
/** The items of `security_opt` that only spell out Docker's default confinement. */
const DEFAULT_CONFINEMENT_REGEXP = /^(?:apparmor[:=]docker-default|seccomp[:=]builtin|writable-cgroups[:=]false)$/;

/** Expands a short image name as Docker does: `redis` becomes `docker.io/library/redis:latest`. */
function qualifyImage(name: string): string {
  const [, registry = "docker.io", path = ""] = /^(?:(localhost|[^/]*[.:][^/]*)\/)?(.*)$/s.exec(name) ?? [];
  const isOfficial = registry === "docker.io" && !path.includes("/");
  return `${registry}/${isOfficial ? "library/" : ""}${path}${/[:@]/.test(path) ? "" : ":latest"}`;
}

/**
 * Reads a service's image, and notes the variables that took their defaults. A pipeline that exports `TAG`, as it would
 * for Docker, would otherwise deploy `${TAG:-latest}` as `latest` without noticing.
 */
function readImage(field: Field): string | undefined {
  const defaulted = new Set<string>();
  const image = field.read((text) => text, (name) => defaulted.add(name));
  if (image && defaulted.size > 0) {
    const flags = Array.from(defaulted, (name) => `--env ${name}=VALUE`).join(" ");
    field.note("defaultImage", `${image}; for another image, pass ${flags}`);
  }
  return image;
}

export function programOf(service: Field) {
  const build = service.get("build").markHandled();
  const image = readImage(service.get("image"));
  if (image && build.isSet) build.note("build", qualifyImage(image));
  if (!image && !build.isSet) service.error("has no image");
  return {
    image: qualifyImage(image || "missing"),
    pullPolicy: service.get("pull_policy").read((policy) => {
      if (policy === "always" || policy === "never") return policy;
      if (["", "missing", "if_not_present"].includes(policy)) return undefined;
      return service.get("pull_policy").loss("devices pull only for a new container; roll out a new tag instead");
    }),
    ...commandOf(service),
    user: service.get("user").text() || undefined,
    workingDir: service.get("working_dir").read((path) => posix.resolve("/", path)),
  };
}

function commandOf(service: Field) {
  const [entrypoint, command] = ["entrypoint", "command"].map((key) => wordsOf(service.get(key), splitCommand));
  // A manifest cannot empty the image's entrypoint, but using the command as the entrypoint has the same effect.
  if (entrypoint?.length === 0 && command?.length) return { entrypoint: command };
  if (!entrypoint?.length && (entrypoint ?? command)?.length === 0) {
    service.get(entrypoint ? "entrypoint" : "command").loss("cannot be emptied; name the program under entrypoint");
  }
  return { entrypoint, command };
}

function wordsOf(field: Field, split: (line: string) => string[]): string[] | undefined {
  if (!Array.isArray(field.written)) return field.read(split);
  return field.items().map((word) => word.text() ?? "");
}

/** Converts `init`. A waiver leaves it out, so that a running deployment need not change, nor its devices. */
export function initOf(service: Field, waivers: readonly string[]): true | undefined {
  const field = service.get("init");
  if (isDefault(field)) return undefined;
  if (isWaived(field, waivers)) return field.loss("no init process is added; remove the waiver to get one");
  if (!field.read(parseBoolean)) return undefined;
  field.note("init");
  return true;
}

export function lifecycleOf(service: Field, waivers: readonly string[]) {
  return {
    restartPolicy: restartPolicyOf(service),
    stopSignal: service.get("stop_signal").read((signal) =>
      Object.keys(STOP_SIGNALS).find((name) => String(STOP_SIGNALS[name]) === signal) ??
        signal.toUpperCase().replace(/^(?:SIG)?/, "SIG")
    ),
    stopTimeoutSeconds: stopTimeoutOf(service.get("stop_grace_period"), waivers),
    healthCheck: healthCheckOf(service.get("healthcheck")),
  };
}

/**
 * Converts `stop_grace_period`. If the period is within the limit, a waiver makes it a short stop, so that a running
 * deployment need not change, nor its agents.
 */
function stopTimeoutOf(field: Field, waivers: readonly string[]): number | undefined {
  const seconds = field.read(parseSeconds) ?? 0;
  if (isWaived(field, waivers) && seconds > CONTAINER_STOP_SHORT_S && seconds <= CONTAINER_STOP_MAX_S) {
    field.loss(`is cut to ${CONTAINER_STOP_SHORT_S} s; remove the waiver to get ${seconds} s`);
    return CONTAINER_STOP_SHORT_S;
  }
  return readCapped(field, parseSeconds, CONTAINER_STOP_MAX_S);
}

/**
 * Maps Compose's restart policies to the manifest's. Undefined selects the manifest's default, `always`.
 * `unless-stopped` becomes `always` too, because no person stops a container on a device.
 */
const RESTART_POLICIES = new Map([
  ...["always", "unless-stopped", "any"].map((name) => [name, undefined] as const),
  ...["no", "none", "false"].map((name) => [name, "no"] as const),
  ["on-failure", "on-failure"],
]);

function restartPolicyOf(service: Field): string | undefined {
  const field = [service.get("deploy").get("restart_policy").get("condition"), service.get("restart")]
    .find(({ isSet }) => isSet);
  if (field === undefined) {
    service.note("noRestart");
    // Use `on-failure` as a compromise. Compose's default, `no`, would leave a crashed server down on an unattended
    // device. `always` would repeat a one-off job forever.
    return "on-failure";
  }
  const [name = "", attempts = "0"] = field.text()?.split(":") ?? [];
  if (!RESTART_POLICIES.has(name)) field.error("must be always, unless-stopped, on-failure or no");
  // To Docker, 0 attempts mean no limit.
  if (attempts !== "0") field.loss("restarts cannot be limited to a number; write on-failure alone");
  return RESTART_POLICIES.get(name);
}

export function healthCheckOf(check: Field) {
  if (!check.isSet) return undefined;
  const [form, ...words] = wordsOf(check.get("test"), (line) => ["CMD-SHELL", line]) ?? [];
  if (check.get("disable").read(parseBoolean) || form === "NONE") return void check.markHandled();
  if (form === undefined) {
    if (isDefault(check)) return void check.markHandled();
    return check.markHandled().loss("the image's own check is not used; copy its command to test");
  }
  if (form !== "CMD" && form !== "CMD-SHELL") check.get("test").error("must begin with CMD, CMD-SHELL or NONE");
  // In Compose, 0 means "use the default", so a setting of 0 is left out of the manifest.
  return {
    command: form === "CMD" ? words : ["/bin/sh", "-c", ...words],
    intervalSeconds: readCapped(check.get("interval"), parseSeconds, HEALTH_INTERVAL_MAX_S) || undefined,
    timeoutSeconds: readCapped(check.get("timeout"), parseSeconds, HEALTH_TIMEOUT_MAX_S) || undefined,
    retries: readCapped(check.get("retries"), parseDecimal, HEALTH_RETRIES_MAX) || undefined,
    startPeriodSeconds: readCapped(check.get("start_period"), parseSeconds, HEALTH_START_MAX_S) || undefined,
  };
}

function readCapped(field: Field, parse: (text: string) => number, max: number): number | undefined {
  const value = field.read(parse);
  if (value === undefined || value <= max) return value;
  const unit = parse === parseSeconds ? " s" : "";
  field.loss(`is ${value}${unit}, and would be cut to the limit of ${max}${unit}`);
  return max;
}

/**
 * Converts a limit of processes. To Compose, -1 means no limit, and 0 that none is set. A waiver leaves the limit out, for
 * agents that are too old for it.
 */
function processLimitOf(field: Field, waivers: readonly string[]): number | undefined {
  const limit = field.read(parseDecimal);
  if (!limit) return undefined;
  if (isWaived(field, waivers)) {
    return field.loss("Podman's limit of 2,048 processes stays; remove the waiver to set yours");
  }
  return limit === -1 ? 0 : limit;
}

export function resourcesOf(service: Field, waivers: readonly string[]) {
  const deploy = service.get("deploy");
  for (const field of [deploy.get("replicas"), service.get("scale")]) {
    if ((field.read(parseDecimal) ?? 1) !== 1) {
      field.loss("a device runs one container per service; write one for each");
    }
  }
  // Mark `mode` as read, and ignore it. With one container per device, `global` and `replicated` are the same.
  deploy.get("mode");
  const reserved = deploy.get("resources").get("reservations");
  for (const field of reserved.members()) {
    if (isDefault(field.markHandled())) continue;
    if (field.key === "devices") field.loss("devices reserve no GPU; list its nodes under devices");
    else field.note("reservation");
  }
  const limits = deploy.get("resources").get("limits");
  const memoryMiB = [limits.get("memory"), service.get("mem_limit")].map((field) => field.read(parseMebibytes)).find(
    Boolean,
  );
  const cpus = [limits.get("cpus"), service.get("cpus")].map((field) => field.read(parseDecimal)).find(Boolean);
  const processes = [limits.get("pids"), service.get("pids_limit")].map((field) => processLimitOf(field, waivers))
    .find((limit) => limit !== undefined);
  return {
    limits: { memoryMiB, cpuPercent: cpus && Math.max(1, Math.round(cpus * 100)), processes },
    shmSizeMiB: service.get("shm_size").read(parseMebibytes) || undefined,
    ulimits: service.get("ulimits").members().flatMap((field) => {
      const [soft, hard] = ["soft", "hard"].map((key) => (field.isMapping ? field.get(key) : field).read(parseDecimal));
      if (soft !== -1 && hard !== -1) return { name: field.key, soft, hard };
      return field.loss("a rootless container cannot lift a limit; give a number") ?? [];
    }),
  };
}

export function rightsOf(service: Field) {
  const readCapability = (item: Field) => item.text()?.toUpperCase().replace(/^CAP_/, "") ?? [];
  const isOnHostNetwork = service.get("network_mode").text() === "host";
  const add = service.get("cap_add").items().flatMap((item) =>
    [readCapability(item)].flat().filter((name) => {
      if (HOST_CAPABILITIES.includes(name)) item.note("hostCapability", name);
      if (isOnHostNetwork && NETWORK_CAPABILITIES.includes(name)) item.note("hostNetworkCapability", name);
      return ADDABLE_CAPABILITIES.includes(name) || item.loss(`${name} is not a capability that a container may have`);
    })
  );
  const noNewPrivileges = service.get("security_opt").items().map((item) => {
    const [, name, value = "true"] = /^([^:=]*)(?:[:=](.*))?$/s.exec(item.text() ?? "") ?? [];
    if (name === "no-new-privileges") return item.attempt(() => parseBoolean(value));
    if (DEFAULT_CONFINEMENT_REGEXP.test(item.text() ?? "")) return undefined;
    return item.loss("containers keep Podman's default confinement; remove it");
  }).findLast((value) => value !== undefined);
  const sysctls = service.get("sysctls").pairs().filter((field) =>
    field.key.startsWith("net.") || field.loss("only the sysctls of the container's network, net.*, can be set")
  );
  return {
    capabilities: {
      add: [...new Set(add)],
      drop: [...new Set(service.get("cap_drop").items().flatMap(readCapability))],
    },
    sysctls: Object.fromEntries(sysctls.map((field) => [field.key, field.text() ?? ""])),
    readOnlyRoot: service.get("read_only").read(parseBoolean) || undefined,
    noNewPrivileges: noNewPrivileges || undefined,
  };
}
