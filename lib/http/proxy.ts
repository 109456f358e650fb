/**
 * Which proxy of the environment leads to a host. Pure.
 *
 * The variables are read as curl reads them, so that one setting serves every program of a machine: lower case before
 * upper case, `https_proxy` before `all_proxy`. `no_proxy` takes `*.example` and `host:port` besides.
 *
 * @module
 */
import { canonicalIp } from "../../contracts/workload_rules.ts";

/** Reads a variable of the environment. */
export type Environment = (name: string) => string | undefined;

/** A proxy. */
export interface Proxy {
  /** Its URL, with its login. */
  readonly url: string;
  readonly hostname: string;
  readonly port: number;
}

/** Schemes of the proxies that the runtime can speak to, with their ports. */
const PROXY_PORTS: Readonly<Record<string, number>> = {
  "http:": 80,
  "https:": 443,
  "socks5:": 1_080,
  "socks5h:": 1_080,
};

/** The first of some variables that is set and not empty. */
function firstOf(environment: Environment, ...names: readonly string[]): string | undefined {
  return names.map(environment).find((value) => value !== undefined && value !== "");
}

/**
 * What the environment names as the proxy for https; undefined for nothing.
 *
 * @param environment The environment
 */
export function namedProxy(environment: Environment): string | undefined {
  return firstOf(environment, "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY");
}

/**
 * The proxy for a URL; undefined where it is reached without one.
 *
 * @param url An https URL
 * @param environment The environment
 */
export function proxyFor(url: string, environment: Environment): Proxy | undefined {
  const value = namedProxy(environment);
  const exceptions = firstOf(environment, "no_proxy", "NO_PROXY") ?? "";
  if (value === undefined || isExcepted(new URL(url), exceptions)) return undefined;
  const text = value.includes("://") ? value : `http://${value}`;
  if (!URL.canParse(text)) return undefined;
  const { protocol, username, password, hostname, port } = new URL(text);
  const usedPort = Number(port || PROXY_PORTS[protocol]);
  if (hostname === "" || Number.isNaN(usedPort)) return undefined;
  const login = username === "" ? "" : `${username}:${password}@`;
  return { url: `${protocol}//${login}${hostname}:${usedPort}`, hostname: bare(hostname), port: usedPort };
}

/** Whether a list of exceptions names the host. */
function isExcepted({ hostname, port }: URL, list: string): boolean {
  return list.toLowerCase().split(/[\s,]+/).filter((entry) => entry !== "").some((entry) => {
    // A plain IPv6 address has more than one colon; before a port it stands in brackets.
    const [, host = entry, onlyPort] = /^([^:]+|\[.+\]):(\d+)$/.exec(entry) ?? [];
    return (onlyPort === undefined || onlyPort === (port || "443")) && isNamedBy(bare(hostname), bare(host));
  });
}

/** A host without what does not tell it from others: the brackets of an address, the dot at the end of a name. */
function bare(host: string): string {
  return host.replace(/^\[(.+)\]$/, "$1").replace(/\.$/, "");
}

function isNamedBy(host: string, entry: string): boolean {
  if (entry === "*") return true;
  const bits = addressBits(host);
  if (bits === undefined) {
    const domain = entry.replace(/^\*?\./, "");
    return host === domain || host.endsWith(`.${domain}`);
  }
  const [, network = "", length = "128"] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(entry) ?? [];
  const isIpv4 = !host.includes(":");
  // An IPv4 address is written behind 96 bits that all of them share.
  const counted = (isIpv4 ? 96 : 0) + Number(length);
  return isIpv4 === !network.includes(":") && addressBits(network)?.slice(0, counted) === bits.slice(0, counted);
}

/** The 128 bits of an address; undefined for a name. */
function addressBits(host: string): string | undefined {
  const halves = canonicalIp(host)?.split("::").map((half) => half.split(":").filter((group) => group !== ""));
  if (halves === undefined) return undefined;
  const [head = [], tail = []] = halves;
  const gap = Array.from({ length: 8 - head.length - tail.length }, () => "0");
  return [...head, ...gap, ...tail].map((group) => parseInt(group, 16).toString(2).padStart(16, "0")).join("");
}

const environment = (name: string) => Deno.env.get(name);

/**
 * Makes a client for the host of a URL, through the proxy of the environment that leads there, if one does.
 *
 * @param url Where it goes
 * @param caCerts Authorities that are trusted beside the built-in ones, PEM
 * @throws {Error} when one of them is no certificate
 */
export function createClient(url: string, caCerts: string[]): Deno.HttpClient {
  // A flow-control window of HTTP/2 would let megabytes arrive that an aborted fetch throws away.
  const options = { caCerts, http2: false };
  if (namedProxy(environment) === undefined) return Deno.createHttpClient(options);
  const proxy = proxyFor(url, environment);
  // The runtime reads the environment's exceptions right here, by rules of its own; nothing else keeps it from a proxy.
  const exceptions = environment("NO_PROXY");
  Deno.env.set("NO_PROXY", proxy === undefined ? "*" : "");
  try {
    return Deno.createHttpClient(proxy === undefined ? options : { ...options, proxy: { url: proxy.url } });
  } finally {
    if (exceptions === undefined) Deno.env.delete("NO_PROXY");
    else Deno.env.set("NO_PROXY", exceptions);
  }
}

/**
 * Makes a connection of its own to the first host on the way to a URL, and closes it: to its proxy, or to the server,
 * which must then speak TLS. The runtime does not tell when a request of its own has one.
 *
 * @param url An https URL
 * @param signal Ends the try
 * @throws whatever keeps the connection from being made
 */
export async function tryConnection(url: string, signal: AbortSignal): Promise<void> {
  const { hostname, port } = new URL(url);
  const proxy = proxyFor(url, environment);
  const host = hostname.replace(/^\[(.+)\]$/, "$1");
  const tcp = await Deno.connect({
    hostname: proxy?.hostname ?? host,
    port: proxy?.port ?? Number(port || 443),
    signal,
  });
  if (proxy !== undefined) return tcp.close();
  using conn = await Deno.startTls(tcp, { hostname: host });
  const close = () => conn[Symbol.dispose]();
  signal.addEventListener("abort", close, { once: true });
  try {
    signal.throwIfAborted();
    await conn.handshake();
  } finally {
    signal.removeEventListener("abort", close);
  }
}
