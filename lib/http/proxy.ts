/**
 * Connects to a host directly or through the proxy that the environment configures.
 *
 * The variables are read as curl reads them, so that one setting serves every program: lower case before upper case,
 * `https_proxy` before `all_proxy`. `no_proxy` also accepts `*.example` and `host:port`.
 *
 * @module
 */
import { isIP } from "node:net";
import { onAbort } from "../async.ts";
import { isInRange } from "../ip_ranges.ts";

export type Environment = (name: string) => string | undefined;

export interface Proxy {
  /** The proxy's URL, including its credentials. */
  readonly url: string;
  readonly hostname: string;
  readonly port: number;
}

/** Default ports of the proxy schemes that the runtime supports. */
const PROXY_PORTS: Readonly<Record<string, number>> = {
  "http:": 80,
  "https:": 443,
  "socks5:": 1_080,
  "socks5h:": 1_080,
};

/** The first variable that is set and not empty. */
function firstOf(environment: Environment, ...names: readonly string[]): string | undefined {
  return names.map(environment).find((value) => value !== undefined && value !== "");
}

function namedProxy(environment: Environment): string | undefined {
  return firstOf(environment, "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY");
}

/** The proxy for an https or wss URL; undefined for a direct connection. */
export function proxyFor(url: string, environment: Environment): Proxy | undefined {
  const value = namedProxy(environment);
  const exceptions = firstOf(environment, "no_proxy", "NO_PROXY") ?? "";
  if (value === undefined || bypassesProxy(new URL(url), exceptions)) return undefined;
  const text = value.includes("://") ? value : `http://${value}`;
  if (!URL.canParse(text)) return undefined;
  const { protocol, username, password, hostname, port } = new URL(text);
  const usedPort = Number(port || PROXY_PORTS[protocol]);
  if (hostname === "" || Number.isNaN(usedPort)) return undefined;
  const login = username === "" ? "" : `${username}:${password}@`;
  return { url: `${protocol}//${login}${hostname}:${usedPort}`, hostname: normalizeHost(hostname), port: usedPort };
}

/** Whether a URL's host is a loopback address or `localhost`. As in `no_proxy`, names below `localhost` count too. */
export function isLoopbackUrl(url: string): boolean {
  return bypassesProxy(new URL(url), "localhost,127.0.0.0/8,::1");
}

function bypassesProxy({ hostname, port }: URL, list: string): boolean {
  return list.toLowerCase().split(/[\s,]+/).filter((entry) => entry !== "").some((entry) => {
    // Split the `no_proxy` entry into host and port. An IPv6 address with a port must be in brackets.
    const [, host = entry, onlyPort] = /^([^:]+|\[.+\]):(\d+)$/.exec(entry) ?? [];
    return (onlyPort === undefined || onlyPort === (port || "443")) &&
      matchesEntry(normalizeHost(hostname), normalizeHost(host));
  });
}

/** Strips the brackets of an address and the trailing dot of a name. */
function normalizeHost(host: string): string {
  return host.replace(/^\[(.+)\]$/, "$1").replace(/\.$/, "");
}

function matchesEntry(host: string, entry: string): boolean {
  if (entry === "*") return true;
  if (isIP(host) !== 0) return isInRange(host, entry);
  const domain = entry.replace(/^\*?\./, "");
  return host === domain || host.endsWith(`.${domain}`);
}

export const environment: Environment = (name: string) => Deno.env.get(name);

/**
 * Creates a client for a URL's host that trusts `caCerts` (PEM) in addition to the built-in CAs.
 *
 * @param own The client's certificate and key (PEM)
 * @throws {Error} when a certificate is invalid
 */
export function createClient(
  url: string,
  caCerts: string[],
  own: { cert?: string; key?: string } = {},
): Deno.HttpClient {
  // Turn off HTTP/2. Its flow-control window would let megabytes arrive that an aborted fetch then throws away.
  const options = { ...own, caCerts, http2: false };
  if (namedProxy(environment) === undefined) return Deno.createHttpClient(options);
  return createClientThrough(proxyFor(url, environment)?.url, options);
}

/** Creates a client that uses this proxy, or none, whatever the environment says. */
export function createClientThrough(
  proxyUrl: string | undefined,
  options: Parameters<typeof Deno.createHttpClient>[0],
): Deno.HttpClient {
  // Deno has no option to bypass a proxy, and applies NO_PROXY by its own rules when it creates a client. So override
  // that variable for the duration of the call.
  const exceptions = environment("NO_PROXY");
  // For the runtime, "*" matches only names, not addresses.
  Deno.env.set("NO_PROXY", proxyUrl === undefined ? "*,0.0.0.0/0,::/0" : "");
  try {
    return Deno.createHttpClient(proxyUrl === undefined ? options : { ...options, proxy: { url: proxyUrl } });
  } finally {
    if (exceptions === undefined) Deno.env.delete("NO_PROXY");
    else Deno.env.set("NO_PROXY", exceptions);
  }
}

/**
 * Opens and closes a test connection to the first hop: TCP to the proxy, or TLS to an https server. The runtime does not
 * report when a request has connected.
 *
 * @throws whatever prevents the connection
 */
export async function tryConnection(url: string, signal: AbortSignal): Promise<void> {
  const { hostname, port, protocol } = new URL(url);
  const isPlain = protocol === "http:";
  const proxy = proxyFor(url, environment);
  const host = hostname.replace(/^\[(.+)\]$/, "$1");
  const tcp = await Deno.connect({
    hostname: proxy?.hostname ?? host,
    port: proxy?.port ?? Number(port || (isPlain ? 80 : 443)),
    signal,
  });
  if (proxy !== undefined || isPlain) return tcp.close();
  using conn = await Deno.startTls(tcp, { hostname: host });
  signal.throwIfAborted();
  using _ = onAbort(signal, () => conn[Symbol.dispose]());
  await conn.handshake();
}
