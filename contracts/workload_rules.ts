/**
 * Rules of a workload that is applied now. They are stricter than its decoder, which also opens what was stored before a
 * rule was made.
 *
 * @module
 */
import { decodeError } from "./codec.ts";
import type { FleetError } from "./errors.ts";
import { managedPaths } from "./managed_paths.ts";
import type { PodmanV0 } from "./podman_workload.ts";

const EVERY = "every address";

/**
 * Everything that is wrong with a decoded workload, in document order; empty when it may be applied.
 *
 * @param workload The workload
 * @param path Dotted path where it stands
 */
export function workloadProblems(workload: PodmanV0, path: string): FleetError[] {
  return [...volumeProblems(workload, path), ...portProblems(workload, path)];
}

/**
 * Volumes that would give a container what belongs to the fleet or to Podman.
 *
 * @param workload The workload
 * @param path Dotted path where it stands
 */
export function volumeProblems({ containers }: PodmanV0, path: string): FleetError[] {
  return containers.flatMap(({ volumes = [] }, container) =>
    volumes.flatMap(({ source, type }, volume) => {
      const exposed = type === "bind" ? exposedPath(source) : undefined;
      if (exposed === undefined) return [];
      return [decodeError(`${path}.containers[${container}].volumes[${volume}].source`, exposureText(source, exposed))];
    })
  );
}

/**
 * What is wrong with a path that shows a protected one.
 *
 * @param source The path
 * @param exposed The protected path
 */
export function exposureText(source: string, exposed: string): string {
  const where = source === exposed ? source : `${source} shows ${exposed}`;
  return `${where}, which no container may have: it leads to the device's login or to its sockets`;
}

function portProblems({ containers }: PodmanV0, path: string): FleetError[] {
  /** By port, which addresses of it are taken: as the one spelling, and as they are written. */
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

/** Sockets of Podman and of the service managers of users. */
const SOCKET_DIRECTORIES = ["/run/podman", "/run/user"];

/**
 * The folders and links of a device that no container may be given: all managed ones, and those of Podman's sockets.
 *
 * @param root Prefix of all managed paths. Default none
 */
export function protectedPaths(root = ""): readonly string[] {
  const { agentConfig, agentLink, agentStateDirectory, binariesDirectory, runDirectory } = managedPaths(root);
  return [parentOf(agentConfig), runDirectory, parentOf(agentStateDirectory), binariesDirectory, agentLink]
    .concat(SOCKET_DIRECTORIES);
}

/**
 * The protected path that a container would see with a path of the device: the same one, one around it, or one below it.
 *
 * @param path An absolute path without `.` and `..`
 * @param guarded Protected paths. Default those of a device
 */
export function exposedPath(path: string, guarded: readonly string[] = protectedPaths()): string | undefined {
  // What /var/run has been since long before any system that the fleet runs on.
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
 * The one spelling of an address, for comparisons: an IPv6 address as RFC 5952 writes it, an IPv4 address as the IPv6
 * address that stands for it; undefined for what is no address.
 *
 * @param text An address without brackets, zone and port
 */
export function canonicalIp(text: string): string | undefined {
  const address = IPV4.test(text) ? `::ffff:${text}` : text;
  if (!/^[0-9a-f.]*:[0-9a-f:.]*$/i.test(address)) return undefined;
  return URL.parse(`http://[${address}]/`)?.hostname.slice(1, -1);
}

const ALL = new Set(["::", canonicalIp("0.0.0.0")]);

/** Whether a text stands for every address of a device: `0.0.0.0`, `::` in any spelling, or nothing at all. */
export function isEveryAddress(text: string): boolean {
  return text === "" || ALL.has(canonicalIp(text));
}
