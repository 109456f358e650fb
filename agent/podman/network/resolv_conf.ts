/**
 * Reads the `resolv.conf` of the device and of its containers, and tells whether a container's copy is out of date.
 *
 * @module
 */
import { readFileSync, statSync } from "node:fs";
import { isIPv4 } from "node:net";

/** If the device has no name server, Podman gives its containers this one. Containers on the host network get none. */
const FALLBACK_NAME_SERVER = "8.8.8.8";
/**
 * The DNS address of pasta, Podman 5's network helper. pasta forwards queries sent here to the first name server that
 * the device had when pasta started.
 */
const PASTA_FORWARDER = "169.254.1.1";
/** When the agent rewrites a container's `resolv.conf`, it begins the file with this text. */
const HEADING = "# Written by fleet-agent for the name servers";

export interface ResolvConf {
  readonly text: string;
  /** The file's IPv4 name servers. IPv6 servers are left out. */
  readonly servers: string[];
  readonly writtenMs: number;
}

/** The device's `resolv.conf`. Loopback name servers are left out, because not every container can reach them. */
export interface DeviceResolvConf extends ResolvConf {
  /** Whether the first name server is local, such as systemd-resolved. A local one adapts to network changes itself. */
  readonly hasLocalResolver: boolean;
}

/**
 * Reads a `resolv.conf`, or returns undefined if it is unreadable. The agent calls this often, so the read is
 * synchronous: each asynchronous call would wake two runtime threads.
 */
export function readResolvConf(path: string): ResolvConf | undefined {
  try {
    const text = readFileSync(path, "utf8");
    const servers = [...text.matchAll(/^\s*nameserver\s+(\S+)/gm)].flatMap(([, server]) => server ?? []);
    return { text, servers: servers.filter(isIPv4), writtenMs: statSync(path).mtimeMs };
  } catch {
    return undefined;
  }
}

/** Reads the device's `resolv.conf`. Returns undefined if it names no server that a container could use. */
export function readDeviceResolvConf(machineRoot: string): DeviceResolvConf | undefined {
  const main = readResolvConf(`${machineRoot}/etc/resolv.conf`);
  const isRemote = (server: string) => !server.startsWith("127.");
  // With systemd-resolved, `/etc/resolv.conf` can name only a loopback address. Podman then takes the real servers from
  // systemd-resolved's own file, so do the same.
  const file = main?.servers.some(isRemote) ? main : readResolvConf(`${machineRoot}/run/systemd/resolve/resolv.conf`);
  if (!file?.servers.some(isRemote)) return undefined;
  return { ...file, servers: file.servers.filter(isRemote), hasLocalResolver: !isRemote(main?.servers[0] ?? "") };
}

/** Builds the first line of a rewritten `resolv.conf`. It records which name servers the device had at the time. */
export function headingFor(device: ResolvConf): string {
  return `${HEADING} ${device.servers.join(" ")}\n`;
}

/** Whether Podman wrote a container's `resolv.conf` before the device had a name server for IPv4. */
export function predatesNameServers({ servers, text, writtenMs }: ResolvConf, device: ResolvConf): boolean {
  if (text.startsWith(HEADING) || device.servers.some((server) => servers.includes(server))) return false;
  // Restarting the container helps only if its `resolv.conf` is older than the device's. A date in the future also
  // counts as older: it means that the clock was set back after Podman wrote the container's file.
  const isOlder = writtenMs <= device.writtenMs || Math.floor(writtenMs) > Date.now();
  return isOlder && (servers.length === 0 || servers.includes(FALLBACK_NAME_SERVER));
}

/** Whether the name servers are out of date in a container that is connected by pasta, Podman 5's network helper. */
export function isStaleBehindPasta(file: ResolvConf, device: DeviceResolvConf): boolean {
  // If the file starts with pasta's forwarding address, Podman copied the other servers from the device. Any other list
  // comes from a bridge network, from slirp4netns or from a user's choice, so it need not match the device's.
  const [first, ...copied] = file.servers;
  return isStale(file, first === PASTA_FORWARDER ? copied : undefined, device);
}

/** Whether the name servers are out of date in a container that got a plain copy of the device's `resolv.conf`. */
export function isStaleCopy(file: ResolvConf, startedMs: number, device: DeviceResolvConf): boolean {
  return isStale(file, isFromProgram(file, startedMs) ? undefined : file.servers, device);
}

/**
 * Whether a container's program, such as a VPN client, has written its `resolv.conf` since the container started. The
 * file's content is then intentional, and is not compared with the device's.
 */
export function isFromProgram({ text, writtenMs }: ResolvConf, startedMs: number): boolean {
  return !text.startsWith(HEADING) && Math.floor(writtenMs) > startedMs;
}

/**
 * Whether a container's `resolv.conf` lists outdated name servers.
 *
 * @param copied The servers that Podman copied from the device. Undefined if the file's servers came from elsewhere
 */
function isStale({ text }: ResolvConf, copied: readonly string[] | undefined, device: DeviceResolvConf): boolean {
  if (text.startsWith(HEADING)) return !text.startsWith(headingFor(device));
  return copied !== undefined && !device.hasLocalResolver && copied.join() !== device.servers.join();
}

/**
 * Builds the `resolv.conf` for a container that uses pasta, Podman 5's network helper. It has the device's name
 * servers, search domains and options.
 */
export function textBehindPasta(device: ResolvConf): string {
  const settings = device.text.match(/^(?:domain|search|options)[ \t].*/gm) ?? [];
  const servers = device.servers.map((server) => `nameserver ${server}`);
  return headingFor(device) + [...settings, ...servers].map((line) => `${line}\n`).join("");
}
