/**
 * Checks made when a workload is applied: protected paths, addresses and overlapping ports. They are not part of the
 * decoder, so that stored workloads stay readable.
 *
 * @module
 */
import { decodeError } from "../core/codec.ts";
import { HOST_GATEWAY } from "./container_settings.ts";
import type { FleetError } from "../core/errors.ts";
import { managedPaths } from "../core/managed_paths.ts";
import type { PodmanV0 } from "./podman_workload.ts";

const EVERY = "every address";

/**
 * Everything that is wrong with a decoded workload, in document order; empty when it may be applied.
 *
 * @param workload The workload
 * @param path Dotted path of the value
 */
export function workloadProblems(workload: PodmanV0, path: string): FleetError[] {
  return [...volumeProblems(workload, path), ...portProblems(workload, path), ...hostProblems(workload, path)];
}

/** Finds volumes that would expose the fleet's or Podman's files to a container. */
export function volumeProblems({ containers }: PodmanV0, path: string): FleetError[] {
  return containers.flatMap(({ volumes = [] }, container) =>
    volumes.flatMap(({ source, type }, volume) => {
      const exposed = type === "bind" ? exposedPath(source) : undefined;
      if (exposed === undefined) return [];
      return [decodeError(`${path}.containers[${container}].volumes[${volume}].source`, exposureText(source, exposed))];
    })
  );
}

export function exposureText(source: string, exposed: string): string {
  const where = source === exposed ? source : `${source} shows ${exposed}`;
  return `${where}, which no container may mount: it exposes the device's login or sockets`;
}

function hostProblems({ containers }: PodmanV0, path: string): FleetError[] {
  return containers.flatMap(({ extraHosts = [] }, container) =>
    extraHosts.flatMap(({ address }, host) => {
      if (address === HOST_GATEWAY || canonicalIp(address) !== undefined) return [];
      return [
        decodeError(`${path}.containers[${container}].extraHosts[${host}].address`, `${address} is not an IP address`),
      ];
    })
  );
}

function portProblems({ containers }: PodmanV0, path: string): FleetError[] {
  /** The addresses in use on each port, both canonical and as written. */
  const taken = new Map<string, Map<string, string>>();
  return containers.flatMap(({ ports = [] }, container) =>
    ports.flatMap(({ hostIp = "", hostPort, protocol = "tcp" }, index) => {
      const at = `${path}.containers[${container}].ports[${index}]`;
      const address = isEveryAddress(hostIp) ? EVERY : canonicalIp(hostIp);
      if (address === undefined) return [decodeError(`${at}.hostIp`, `${hostIp} is not an IP address`)];
      const port = `${hostPort}/${protocol}`;
      const others = taken.get(port) ?? new Map<string, string>();
      const other = others.get(EVERY) ?? (address === EVERY ? [...others.values()][0] : others.get(address));
      taken.set(port, others.set(address, hostIp));
      if (other === undefined) return [];
      const addresses = [other, hostIp].map((ip) => ip === "" ? "all addresses" : ip).join(" and for ");
      return [decodeError(`${at}.hostPort`, `${port} is published twice: for ${addresses}`)];
    })
  );
}

/** Sockets of Podman and of user service managers. */
const SOCKET_DIRECTORIES = ["/run/podman", "/run/user"];

/**
 * Returns the paths that no container may mount. Containers run as the agent's user, so they could read the device's
 * login from the agent's configuration, and use the sockets to reach the updater or escape the container.
 */
export function protectedPaths(root = ""): readonly string[] {
  const { agentConfig, agentLink, agentStateDirectory, binariesDirectory, runDirectory } = managedPaths(root);
  return [parentOf(agentConfig), runDirectory, parentOf(agentStateDirectory), binariesDirectory, agentLink]
    .concat(SOCKET_DIRECTORIES);
}

/**
 * The protected path that mounting `path` would expose: the same path, an ancestor or a descendant.
 *
 * @param path An absolute path without `.` and `..`
 */
export function exposedPath(path: string, guarded: readonly string[] = protectedPaths()): string | undefined {
  // /var/run links to /run on every supported system.
  const plain = path.replaceAll(/\/+/g, "/").replace(/^\/var\/run(?=\/|$)/, "/run");
  return guarded.find((one) => isWithin(one, plain) || isWithin(plain, one));
}

function isWithin(path: string, directory: string): boolean {
  const prefix = directory.endsWith("/") ? directory : `${directory}/`;
  return path === directory || `${path}/`.startsWith(prefix);
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

const OCTET = "(?:25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])";
const IPV4 = new RegExp(`^${OCTET}(?:\\.${OCTET}){3}$`);

/**
 * Normalizes an address for comparison: IPv6 as in RFC 5952, IPv4 as its IPv4-mapped address. Undefined if it is
 * invalid.
 *
 * @param text An address without brackets, zone and port
 */
export function canonicalIp(text: string): string | undefined {
  const address = IPV4.test(text) ? `::ffff:${text}` : text;
  if (!/^[0-9a-f.]*:[0-9a-f:.]*$/i.test(address)) return undefined;
  return URL.parse(`http://[${address}]/`)?.hostname.slice(1, -1);
}

const ALL = new Set(["::", canonicalIp("0.0.0.0")]);

/** Whether an address is the wildcard: `0.0.0.0`, `::` in any spelling, or empty. */
export function isEveryAddress(text: string): boolean {
  return text === "" || ALL.has(canonicalIp(text));
}
