/**
 * Keeps a running container connected when the device's network changes. Podman copies the device's name servers only
 * when it starts a container. pasta, which connects the rootless containers of Podman 5, does the same with the routes.
 *
 * pasta's command-line options could set a default route instead, but they would apply to neither existing containers
 * nor bridge networks.
 *
 * A program that reads `resolv.conf` only once keeps its old name servers until somebody restarts it.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { type Decoded, flag, list, nullable, object, optional } from "../../../contracts/core/codec.ts";
import type { FileEdit } from "../api/file_editor.ts";
import { anyString } from "../api/podman_answers.ts";
import {
  headingFor,
  isStaleBehindPasta,
  isStaleCopy,
  readDeviceResolvConf,
  readResolvConf,
  textBehindPasta,
} from "./resolv_conf.ts";
import { textWithDomains } from "./search_domains.ts";

/**
 * In rootless Podman 5, the bridge networks share one `resolv.conf`. This is its path, relative to a container's own
 * `resolv.conf`.
 */
export const SHARED_RESOLV_CONF = "../../../../networks/rootless-netns/resolv.conf";

/**
 * The script that replaces a container's outdated `resolv.conf`. It runs in a new helper container, and copies the
 * helper's own file. Podman has just generated that file, so it respects the settings in `containers.conf`.
 */
const COPY_SCRIPT = `text=$(cat /etc/resolv.conf) && printf '%s%s\\n' "$1" "$text" >/file`;

/** The script that changes a container's search domains. It keeps the file's date, which tells who wrote the file. */
const SEARCH_SCRIPT = `written=$(stat -c %y /file) && printf %s "$1" >/file && touch -d "$written" /file`;

/**
 * The script that rewrites `resolv.conf` for containers connected through pasta, Podman 5's network helper.
 *
 * pasta gives the containers' network namespace the same IP address as the device. A name server on the device must
 * therefore be reached as 169.254.1.2, and the script substitutes that address. It then sends SIGHUP to aardvark-dns,
 * the name server of Podman's bridge networks, to make it reload the file.
 */
const PASTA_SCRIPT = `text=$1
for own in $(hostname -I); do text=$(echo "$text" | sed "s/^nameserver $own$/nameserver 169.254.1.2/"); done
echo "$text" >"/file/$2" || exit
pid=$(cat /file/aardvark-dns/aardvark.pid) && grep -qx aardvark-dns "/proc/$pid/comm" || exit 0
kill -HUP "$pid"`;

/**
 * The script that adds a missing default route for containers connected through pasta, Podman 5's network helper.
 *
 * The agent cannot wait until the device has a route, because its sandbox hides the device's routes. So the script uses
 * a fixed gateway address, even before the device is connected. Any address works, because pasta forwards all traffic
 * using the device's current routes.
 */
const ROUTE_SCRIPT = `if ! cut -f 2,8 /proc/net/route | grep -qx '00000000.00000000'; then
  ip route add default via 169.254.2.2 onlink dev $(ip -o link show type tun | cut -d : -f 2 | head -n 1) || exit
fi
rm -f /file/fleet-routed-*
: >"/file/$1"`;

export const inspectedNetwork = object({
  ResolvConfPath: optional(anyString),
  State: object({ StartedAt: anyString, Running: optional(flag) }),
  HostConfig: object({
    NetworkMode: optional(anyString),
    CapAdd: optional(nullable(list(anyString, 256))),
    DnsSearch: optional(nullable(list(anyString, 256))),
  }),
  NetworkSettings: optional(nullable(object({
    SandboxKey: optional(anyString),
    /** The container's networks. `podman` is the default bridge, which has no name server of its own. */
    Networks: optional(nullable(object({ podman: optional(object({})) }))),
  }))),
});
type Inspected = Decoded<typeof inspectedNetwork>;

/** Whether a container is on a deployment's network, which has a name server for its containers. */
export function isOnSharedNetwork({ HostConfig, NetworkSettings }: Inspected): boolean {
  return HostConfig.NetworkMode === "bridge" && NetworkSettings?.Networks?.podman === undefined;
}

/** A network namespace that is connected through pasta, the network helper of rootless Podman 5. */
interface PastaNetwork {
  readonly namespace: string;
  readonly resolvConf: string;
}

function pastaNetworkOf(container: Inspected, machineRoot: string): PastaNetwork | undefined {
  const { HostConfig: { NetworkMode }, NetworkSettings, ResolvConfPath: own } = container;
  if (!own || !NetworkSettings?.SandboxKey) return undefined;
  if (NetworkMode === "pasta") return { namespace: NetworkSettings.SandboxKey, resolvConf: own };
  const shared = join(own, SHARED_RESOLV_CONF);
  if (NetworkMode !== "bridge" || !existsSync(machineRoot + shared)) return undefined;
  return { namespace: join(shared, "../rootless-netns"), resolvConf: shared };
}

/** The edits that give a running container the device's current name servers. Empty if they are up to date. */
export function nameServerEdits(container: Inspected, machineRoot: string): FileEdit[] {
  const { HostConfig: { NetworkMode: nsmode }, ResolvConfPath: own, State } = container;
  const device = readDeviceResolvConf(machineRoot);
  if (!own || device === undefined) return [];
  const network = pastaNetworkOf(container, machineRoot);
  const isOnDefaultBridge = nsmode === "bridge" && !isOnSharedNetwork(container);
  if (nsmode === "host" || isOnDefaultBridge && network === undefined) {
    const file = readResolvConf(machineRoot + own);
    // Ignore a resolver on the device's loopback address, such as systemd-resolved, unless the container uses the host
    // network. A bridge network cannot reach that resolver without pasta, Podman 5's network helper.
    const reachable = { ...device, hasLocalResolver: device.hasLocalResolver && nsmode === "host" };
    if (file === undefined || !isStaleCopy(file, Date.parse(State.StartedAt), reachable)) return [];
    return [{ script: COPY_SCRIPT, args: [headingFor(device)], file: own, settings: { netns: { nsmode } } }];
  }
  if (network === undefined) return [];
  return [...new Set([own, network.resolvConf])].flatMap((path) => {
    const file = readResolvConf(machineRoot + path);
    if (file === undefined || !isStaleBehindPasta(file, device)) return [];
    // Mount the folder two levels above `resolv.conf` for the script. For the `resolv.conf` that bridge networks share,
    // that folder also holds the PID file of Podman's name server, aardvark-dns, which the script must signal.
    const folder = join(path, "../..");
    const settings = { netns: { nsmode: "path", value: network.namespace }, pidns: { nsmode: "host" } };
    return { script: PASTA_SCRIPT, args: [textBehindPasta(device), path.slice(folder.length)], file: folder, settings };
  });
}

/** The edit that gives a running or initialized container the search domains `domains`. Empty if it has them. */
export function searchDomainEdits(container: Inspected, machineRoot: string, domains: readonly string[]): FileEdit[] {
  const { HostConfig, ResolvConfPath: own, State } = container;
  if (!own || HostConfig.NetworkMode === "none") return [];
  const file = readResolvConf(machineRoot + own);
  const text = file && textWithDomains(file, State.Running ? Date.parse(State.StartedAt) : Infinity, domains);
  return text === undefined ? [] : [{ script: SEARCH_SCRIPT, args: [text], file: own }];
}

/**
 * Returns a script that gives a running container a default route, if the route is missing. The script leaves a marker
 * file among Podman's runtime files, so that it runs once per network namespace, even across agent restarts.
 */
export function routeEdits(container: Inspected, machineRoot: string): FileEdit[] {
  const { CapAdd, NetworkMode } = container.HostConfig;
  // Skip a container that is allowed to edit its routes, such as a VPN client. It might have deleted the default route
  // on purpose.
  if (NetworkMode === "pasta" && CapAdd?.includes("CAP_NET_ADMIN")) return [];
  const network = pastaNetworkOf(container, machineRoot);
  if (network === undefined) return [];
  const folder = dirname(network.resolvConf);
  const mark = `fleet-routed-${basename(network.namespace)}`;
  if (existsSync(machineRoot + join(folder, mark))) return [];
  const settings = { netns: { nsmode: "path", value: network.namespace }, cap_add: ["NET_ADMIN"] };
  return [{ script: ROUTE_SCRIPT, args: [mark], file: folder, settings }];
}
