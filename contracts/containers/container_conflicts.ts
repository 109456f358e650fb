/**
 * Checks that a container's fields do not conflict, and that its dependencies on other containers can be met.
 *
 * The checks are part of the decoder. Each comes with CEL rules, which repeat as much of it for Kubernetes as the API
 * server's cost limit allows.
 *
 * @module
 */
import { decodeError } from "../core/codec.ts";
import { firstRepeated } from "./container_formats.ts";
import type { UsedSecret } from "./container_secret.ts";
import { type ContainerSettings, SECRET_MODE_DEFAULT } from "./container_settings.ts";
import { CONTAINER_STOP_MAX_S, CONTAINER_STOP_SHORT_S, ENVIRONMENT_MAX } from "../core/limits.ts";
import type { Rule } from "../core/schema.ts";

/** The fields of a container that the checks read. */
interface Container extends ContainerSettings {
  readonly name: string;
  readonly env?: Record<string, string>;
  readonly ports?: unknown[];
  readonly volumes?: { readonly target: string }[];
  readonly networkMode?: string;
  readonly restartPolicy?: string;
  readonly stopTimeoutSeconds?: number;
  readonly healthCheck?: unknown;
  readonly secrets?: UsedSecret[];
}

export const CONTAINER_RULES: readonly Rule[] = [{
  rule:
    "!has(self.ports) || size(self.ports) == 0 || !has(self.networkMode) || !(self.networkMode in ['host', 'none'])",
  message: "ports cannot be published with networkMode host or none",
}, {
  rule: "!has(self.secrets) || !has(self.env) || self.secrets.all(s, !has(s.env) || !(s.env in self.env))",
  message: "secrets must not set a variable that env sets",
}, {
  rule: "!has(self.deviceEnv) || !has(self.env) || self.deviceEnv.all(name, !(name in self.env))",
  message: "deviceEnv must not set a variable that env sets",
}, {
  rule: "!has(self.aliases) || size(self.aliases) == 0 || has(self.sharedNetwork) && self.sharedNetwork",
  message: "aliases need sharedNetwork",
}, {
  rule: "!has(self.sharedNetwork) || !self.sharedNetwork || !has(self.networkMode)",
  message: "sharedNetwork cannot be set with networkMode",
}, {
  rule: "!has(self.sysctls) || size(self.sysctls) == 0 || !has(self.networkMode) || self.networkMode != 'host'",
  message: "sysctls cannot be set with networkMode host",
}];

/**
 * Checks that no fields of a container conflict with one another.
 *
 * @throws {FleetError} `E_DECODE`
 */
export function checkContainer(container: Container, path: string): void {
  const refuse = (member: string, problem: string) => decodeError(path === "" ? member : `${path}.${member}`, problem);
  const { aliases = [], networkMode, ports = [], sharedNetwork, sysctls = {} } = container;
  if (ports.length > 0 && (networkMode === "host" || networkMode === "none")) {
    throw refuse("ports", `cannot be published with networkMode ${networkMode}`);
  }
  if (aliases.length > 0 && !sharedNetwork) throw refuse("aliases", "need sharedNetwork");
  if (sharedNetwork && networkMode !== undefined) throw refuse("sharedNetwork", "cannot be set with networkMode");
  if (Object.keys(sysctls).length > 0 && networkMode === "host") {
    throw refuse("sysctls", "cannot be set with networkMode host");
  }
  const claims = claimsOf(container);
  const repeated = claims[firstRepeated(claims.map(({ place }) => place)) ?? -1];
  if (repeated !== undefined) throw refuse(repeated.member, repeated.problem);
  // A device merges `deviceEnv` into `env` and saves the result. To be readable again, the result must fit the limit of
  // `env`.
  const variables = Object.keys({ ...container.env, ...container.deviceEnv }).length;
  if (variables > ENVIRONMENT_MAX) {
    throw refuse("deviceEnv", `makes ${variables} variables with env, at most ${ENVIRONMENT_MAX}`);
  }
  for (const [index, { env, name, target }] of (container.secrets ?? []).entries()) {
    const at = defaultSecretTarget(name);
    // Allow a volume at the secret's default path. Earlier releases accepted one, and their stored workloads must stay
    // readable.
    const isTaken = claims.some(({ member, place }) => place === at && !member.startsWith("volumes"));
    if ((env ?? target) === undefined && isTaken) {
      throw refuse(`secrets[${index}]`, `is mounted at ${at}, the target of another mount`);
    }
  }
  const differing = firstDifferingMount(container.secrets ?? []);
  if (differing >= 0) {
    throw refuse(`secrets[${differing}]`, "must have the same mode, uid and gid as the other mount of that secret");
  }
}

/**
 * The index of the first secret mount whose owner or mode differs from an earlier mount of that secret, or -1. Podman
 * gives a container one copy of each secret, so all its mounts must agree.
 */
function firstDifferingMount(secrets: readonly UsedSecret[]): number {
  const access = ({ gid = 0, mode = SECRET_MODE_DEFAULT, uid = 0 }: UsedSecret) => `${parseInt(mode, 8)} ${uid} ${gid}`;
  return secrets.findIndex((secret) => {
    const first = secrets.find(({ env, name }) => env === undefined && name === secret.name);
    return secret.env === undefined && access(first ?? secret) !== access(secret);
  });
}

/** Where Podman mounts a secret that has neither `env` nor `target`. */
export function defaultSecretTarget(name: string): string {
  return `/run/secrets/${name}`;
}

/**
 * Lists the paths, variables and names that a container's fields use, each with the error to report if it is used
 * twice.
 */
function claimsOf(container: Container): { place: string; member: string; problem: string }[] {
  const { dependsOn = [], deviceEnv = {}, devices = [], env = {}, secrets = [], ulimits = [] } = container;
  const claim = (place: string, member: string, problem: string) => ({ place, member, problem });
  const mounts = (member: "volumes" | "files" | "tmpfs", other: string) =>
    (container[member] ?? []).map(({ target }, index) =>
      claim(target, `${member}[${index}].target`, `is the target of another ${other} too`)
    );
  const TAKEN = "conflicts with another secret or variable";
  return [
    ...mounts("volumes", "volume"),
    ...mounts("files", "file or volume"),
    ...mounts("tmpfs", "mount"),
    ...devices.map(({ source, target = source }, index) =>
      claim(target, `devices[${index}]`, "has the target of another mount")
    ),
    ...Object.keys(env).map((name) => claim(`variable ${name}`, `env.${name}`, TAKEN)),
    ...Object.keys(deviceEnv).map((name) => claim(`variable ${name}`, `deviceEnv.${name}`, "is set by env too")),
    ...secrets.map(({ env, name, target }, index) =>
      target === undefined
        ? claim(env === undefined ? `secret ${name}` : `variable ${env}`, `secrets[${index}]`, TAKEN)
        : claim(target, `secrets[${index}].target`, "is the target of another mount too")
    ),
    ...dependsOn.map(({ name }, index) => claim(`dependency ${name}`, `dependsOn[${index}].name`, "is listed twice")),
    ...ulimits.map(({ name }, index) => claim(`ulimit ${name}`, `ulimits[${index}].name`, "is listed twice")),
  ];
}

export const DEPENDENCY_RULE: Rule = {
  rule: "self.all(c, !has(c.dependsOn) || c.dependsOn.all(d, d.name != c.name && self.exists(o, o.name == d.name)))",
  message: "dependsOn must name other containers of the deployment",
};

/**
 * Checks that every `dependsOn` can be met.
 *
 * @throws {FleetError} `E_DECODE` if a container would wait for ever
 */
export function checkDependencies(containers: readonly Container[], path: string): void {
  for (const [index, { dependsOn = [] }] of containers.entries()) {
    for (const [position, { condition, name }] of dependsOn.entries()) {
      const at = `${path}[${index}].dependsOn[${position}]`;
      const other = containers.find((container) => container.name === name);
      if (other === undefined) throw decodeError(`${at}.name`, `is ${name}, which is no container of the deployment`);
      if (condition === "healthy" && other.healthCheck === undefined) {
        throw decodeError(`${at}.condition`, `is healthy, but ${name} has no healthCheck`);
      }
      if (condition === "completed" && other.restartPolicy !== "no" && other.restartPolicy !== "on-failure") {
        throw decodeError(`${at}.condition`, `is completed, so ${name} needs restartPolicy no or on-failure`);
      }
    }
  }
  const ordered = startOrder(containers);
  const stuck = containers.findIndex((container) => !ordered.includes(container));
  if (stuck < 0) return;
  const names = containers.filter((container) => !ordered.includes(container)).map(({ name }) => name).join(", ");
  throw decodeError(`${path}[${stuck}].dependsOn`, `leads into a cycle, so these would never start: ${names}`);
}

/**
 * Checks that the long stops along each chain of dependants fit into {@link CONTAINER_STOP_MAX_S}. Short stops do not
 * count, so a chain of them may have any length. The containers must have passed {@link checkDependencies}.
 *
 * @throws {FleetError} `E_DECODE`
 */
export function checkStopTimeouts(containers: readonly Container[], path: string): void {
  // For each container, the slowest chain of long stops among itself and all that it depends on.
  const slowest = new Map<string, { seconds: number; stops: string[] }>();
  for (const container of startOrder(containers)) {
    const { dependsOn = [], name, stopTimeoutSeconds: own = 0 } = container;
    const [after = { seconds: 0, stops: [] }] = dependsOn.flatMap((other) => slowest.get(other.name) ?? [])
      .sort((one, other) => other.seconds - one.seconds);
    const chain = own > CONTAINER_STOP_SHORT_S
      ? { seconds: own + after.seconds, stops: [`${name} ${own}`, ...after.stops] }
      : after;
    if (chain.seconds > CONTAINER_STOP_MAX_S) {
      throw decodeError(
        `${path}[${containers.indexOf(container)}].stopTimeoutSeconds`,
        `makes ${chain.seconds} seconds along dependsOn (${chain.stops.join(", ")}), at most ${CONTAINER_STOP_MAX_S}`,
      );
    }
    slowest.set(name, chain);
  }
}

/**
 * Sorts containers so that each comes after its dependencies, and otherwise as listed. Containers that depend on a
 * cycle are left out.
 */
export function startOrder<C extends Container>(containers: readonly C[]): C[] {
  const ordered = new Map<string, C>();
  const isNext = ({ dependsOn = [], name }: Container) =>
    !ordered.has(name) && dependsOn.every((other) => ordered.has(other.name));
  for (let next = containers.find(isNext); next !== undefined; next = containers.find(isNext)) {
    ordered.set(next.name, next);
  }
  return [...ordered.values()];
}
