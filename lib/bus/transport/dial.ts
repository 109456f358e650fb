/**
 * Opens a connection to a NATS server, up to its greeting. Each failure names its step.
 *
 * Client certificates do not work, because the runtime cannot use one when it upgrades an open connection to TLS.
 *
 * Only `wss://` follows the proxy variables, so devices that have `https_proxy` for their token requests keep their
 * direct `tls://` connection.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { errorText } from "../../../contracts/core/errors.ts";
import { onAbort, untilAborted } from "../../async.ts";
import { environment, type Proxy, proxyFor } from "../../http/proxy.ts";
import { readTrustedAuthorities } from "../../http/trusted_authorities.ts";
import { BusConnectError, type ConnectStep, SERVER_FULL_REGEXP, ServerFullError } from "../bus_error.ts";
import { isLoopbackAddress } from "./clear_login.ts";
import type { Endpoints } from "../nats_settings.ts";
import { type ByteStream, HttpRefusal, openTunnel, openWebSocket } from "./websocket.ts";

/** Maximum size of a NATS server's greeting, in bytes: a large cluster's greeting lists its servers. */
export const NATS_INFO_MAX_BYTES = 64 * 1_024;
/** Most greetings fit into one read of this size. */
const GREETING_READ_BYTES = 1_024;
/** How the runtime reports plain text where it expects the TLS handshake. */
const PLAIN_TEXT_REGEXP = /InvalidContentType/;
/**
 * How long to wait after a server's greeting for the error that it has too many connections, in ms. A full server sends
 * both at once.
 */
const FULL_NOTICE_WAIT_MS = 500;
export const NATS_DEFAULT_PORT = 4222;

interface DialTarget {
  readonly hostname: string;
  readonly port: number;
  /** The name to verify the certificate against; `hostname` if empty. */
  readonly tlsName: string;
}

export interface DialContext extends Omit<Endpoints, "servers"> {
  readonly signal: AbortSignal;
  readonly tlsRequired: boolean;
  /** Reports progress, so that a timeout can name its step. */
  readonly onStep: (step: ConnectStep) => void;
  /** A server not to connect to. Dialing fails at its greeting, which spares that server a handshake and a login. */
  readonly avoidedServerId?: string | undefined;
  /** Returns the IP addresses of a name. Default: the system's resolver. */
  readonly addressesOf?: (hostname: string) => Promise<string[]>;
}

export interface Dialed {
  readonly conn: ByteStream;
  /**
   * The server's `INFO` line. It is received before TLS starts, except over a WebSocket. If TLS is required, the
   * servers that it announces are left out.
   */
  readonly greeting: Uint8Array;
  readonly encrypted: boolean;
  /** Whether traffic leaves the machine unencrypted. */
  readonly inClear: boolean;
}

interface Greeting {
  /** The `INFO` line and any bytes that arrived with it. */
  readonly bytes: Uint8Array;
  readonly info: Readonly<Record<string, unknown>>;
  readonly offersTls: boolean;
}

interface Greeted {
  readonly conn: Deno.TcpConn;
  readonly greeting: Greeting;
}

/**
 * Resolves the name, connects, reads the greeting, and upgrades to TLS whenever the server offers it. The certificate
 * is verified against the name or IP address that was dialed.
 *
 * @throws {BusConnectError} with the step that failed
 */
export async function dial(target: DialTarget, context: DialContext): Promise<Dialed> {
  // The CAs are read first: the server allows two seconds for the handshake, and a slow device needs all of that time.
  const authorities = context.tlsRequired ? readAuthorities(context) : null;
  const { conn, greeting } = await greetAnyAddress(target, context);
  using _ = onAbort(context.signal, () => closeQuietly(conn));
  try {
    context.onStep("tls");
    if (!greeting.offersTls) {
      if (context.tlsRequired) throw new BusConnectError("tls", "Cannot connect to NATS: the server offers no TLS");
      return {
        conn,
        greeting: greeting.bytes,
        encrypted: false,
        inClear: !isLoopbackAddress(conn.remoteAddr.hostname),
      };
    }
    const caCerts = authorities ?? readAuthorities(context);
    const tlsConn = await openTls(conn, target, caCerts, context.signal);
    // Anyone on the path could have forged the greeting, so a host that it announces must never get the login. Any
    // plaintext after the greeting is dropped too: it would be mistaken for data received over TLS.
    const info = context.tlsRequired ? { ...greeting.info, connect_urls: undefined } : greeting.info;
    const line = new TextEncoder().encode(`INFO ${JSON.stringify(info)}\r\n`);
    return { conn: tlsConn, greeting: line, encrypted: true, inClear: false };
  } catch (error) {
    closeQuietly(conn);
    const gotPlainText = PLAIN_TEXT_REGEXP.test(errorText(error));
    throw gotPlainText && await saysThatItIsFull(conn.remoteAddr, context.signal) ? new ServerFullError() : error;
  }
}

/**
 * Connects to the first address of a name that sends a NATS greeting. The runtime tries the addresses of a name only
 * until one accepts the connection. A proxy without a server behind it accepts and then hangs up, so the other
 * addresses get their turn here.
 *
 * @throws the failure of the first address
 */
async function greetAnyAddress(target: DialTarget, context: DialContext): Promise<Greeted> {
  const { addresses, conn } = await connectDirectly(target, context);
  context.onStep("nats");
  try {
    return await awaitGreeting(conn, context);
  } catch (error) {
    for (const address of addresses.filter((address) => address !== conn.remoteAddr.hostname)) {
      try {
        return await awaitGreeting(await connectTcp(address, target.port, context.signal), context);
      } catch {
        // Ignore the failure, and try the next address.
      }
    }
    throw error;
  }
}

/** Reads the server's greeting, and closes the connection on failure. */
async function awaitGreeting(conn: Deno.TcpConn, context: DialContext): Promise<Greeted> {
  using _ = onAbort(context.signal, () => closeQuietly(conn));
  try {
    return { conn, greeting: await readGreeting(conn, context) };
  } catch (error) {
    closeQuietly(conn);
    throw error;
  }
}

/**
 * Checks whether a server has reached its limit of connections. A full server sends its error in plain text right after
 * the greeting. If the handshake has begun by then, the runtime has consumed that text, so a second connection without
 * TLS has to read it.
 */
async function saysThatItIsFull({ hostname, port }: Deno.NetAddr, signal: AbortSignal): Promise<boolean> {
  let conn: Deno.TcpConn | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    conn = await connectTcp(hostname, port, signal);
    using _ = onAbort(signal, () => closeQuietly(conn));
    await readGreeting(conn, {});
    timer = setTimeout(() => closeQuietly(conn), FULL_NOTICE_WAIT_MS);
    const buffer = new Uint8Array(GREETING_READ_BYTES);
    const count = await conn.read(buffer) ?? 0;
    return SERVER_FULL_REGEXP.test(new TextDecoder().decode(buffer.subarray(0, count)));
  } catch (error) {
    return error instanceof ServerFullError;
  } finally {
    clearTimeout(timer);
    closeQuietly(conn);
  }
}

/**
 * Dials a server that the cluster has announced. Servers announce IP addresses by default, which few certificates name.
 * So an announced server may instead show a certificate for the configured host, which the login is entrusted to
 * anyway.
 */
export async function dialAnnounced(target: DialTarget, configuredHost: string, context: DialContext): Promise<Dialed> {
  const { hostname, port } = target;
  const [first, second] = isIP(hostname) === 0 ? [hostname, configuredHost] : [configuredHost, hostname];
  try {
    return await dial({ hostname, port, tlsName: first }, context);
  } catch (error) {
    if (first === second || !(error instanceof BusConnectError) || error.step !== "tls") throw error;
    return await dial({ hostname, port, tlsName: second }, context);
  }
}

/**
 * Connects, through the proxy that the environment names if there is one, starts TLS, upgrades to WebSocket and reads
 * the greeting. A reverse proxy may end TLS, so what the greeting says about TLS does not count.
 *
 * @throws {BusConnectError} with the step that failed
 */
export async function dialWebSocket(server: string, context: DialContext): Promise<Dialed> {
  const { onStep, signal } = context;
  const url = new URL(server);
  const target = { hostname: hostOf(server), port: Number(url.port || 443), tlsName: "" };
  const authorities = readAuthorities(context);
  const proxy = proxyFor(server, environment);
  const tcp = proxy
    ? await connectThrough(proxy, `${url.hostname}:${target.port}`, context)
    : (await connectDirectly(target, context)).conn;
  onStep("tls");
  const tls = await openTls(tcp, target, authorities, signal);
  using _ = onAbort(signal, () => closeQuietly(tls));
  try {
    onStep("websocket");
    const conn = await openWebSocket(tls, url).catch((cause) => {
      const message = `Cannot connect to NATS at ${server}: the WebSocket upgrade failed: ${
        explainRefusal(cause, UPGRADE_REFUSALS)
      }`;
      throw new BusConnectError("websocket", message, { cause });
    });
    onStep("nats");
    return { conn, greeting: (await readGreeting(conn, context)).bytes, encrypted: true, inClear: false };
  } catch (error) {
    closeQuietly(tls);
    throw error;
  }
}

type Refusals = Readonly<Record<number, string>>;

const NO_UPSTREAM = "the reverse proxy cannot reach NATS";
const UPGRADE_REFUSALS: Refusals = {
  200: "this is a web page, not NATS",
  400: "a reverse proxy must pass on the Upgrade and Connection headers, by HTTPS",
  404: "nothing is served at this path",
  502: NO_UPSTREAM,
  503: NO_UPSTREAM,
  504: NO_UPSTREAM,
};

const NO_SERVER = "it cannot resolve or reach the server";
const PROXY_REFUSALS: Refusals = {
  403: "it does not allow this host or port",
  407: "it needs a valid user and password",
  502: NO_SERVER,
  503: NO_SERVER,
  504: NO_SERVER,
};

function explainRefusal(error: unknown, refusals: Refusals): string {
  const meaning = error instanceof HttpRefusal ? refusals[error.status] : undefined;
  return meaning === undefined ? errorText(error) : `${errorText(error)}, ${meaning}`;
}

/**
 * Opens a tunnel through an HTTP proxy. The proxy resolves the server's name, because a site with a proxy often has no
 * outside DNS.
 */
async function connectThrough(proxy: Proxy, hostAndPort: string, context: DialContext): Promise<Deno.TcpConn> {
  const { hostname, port } = proxy;
  let conn: Deno.TcpConn | undefined;
  context.onStep("proxy");
  try {
    // The runtime cannot start TLS within TLS.
    if (!proxy.url.startsWith("http:")) throw new Error("only http:// proxies can carry wss://");
    conn = await connectTcp(hostname, port, context.signal);
    using _ = onAbort(context.signal, () => closeQuietly(conn));
    await openTunnel(conn, new URL(proxy.url), hostAndPort);
    return conn;
  } catch (cause) {
    closeQuietly(conn);
    const message = `Cannot connect to NATS at ${hostAndPort} through the proxy ${hostname}:${port}`;
    throw new BusConnectError("proxy", `${message}: ${explainRefusal(cause, PROXY_REFUSALS)}`, { cause });
  }
}

/**
 * Resolves the server's name and connects without a proxy.
 *
 * @returns the connection, and all addresses of the name
 */
async function connectDirectly(target: DialTarget, context: DialContext) {
  context.onStep("dns");
  const addresses = await resolveName(target.hostname, context);
  context.onStep("network");
  return { addresses, conn: await openTcp(target, context.signal) };
}

/** The host and port of a `nats://` or `tls://` URL. */
export function dialTargetOf(url: string): DialTarget {
  return { hostname: hostOf(url), port: Number(new URL(url).port || NATS_DEFAULT_PORT), tlsName: "" };
}

/** The host of a URL, without the brackets of an IPv6 address. */
export function hostOf(url: string): string {
  return new URL(url).hostname.replace(/^\[|\]$/g, "");
}

export function closeQuietly(conn: ByteStream | undefined): void {
  try {
    conn?.close();
  } catch {
    // The connection is already closed, or the TLS upgrade has taken it over.
  }
}

/** Resolves a name with the system's resolver. Returns an empty list for an IP address. */
async function lookUpAddresses(hostname: string): Promise<string[]> {
  if (isIP(hostname) !== 0) return [];
  return (await lookup(hostname, { all: true })).map(({ address }) => address);
}

async function resolveName(
  hostname: string,
  { addressesOf = lookUpAddresses, signal }: DialContext,
): Promise<string[]> {
  try {
    const addresses = addressesOf(hostname);
    await untilAborted(addresses, signal);
    return await addresses;
  } catch (cause) {
    throw new BusConnectError("dns", `Cannot connect to NATS: cannot resolve ${hostname}`, { cause });
  }
}

/**
 * Opens a TCP connection. If the signal aborts just as the connection opens, the runtime calls `throwIfAborted` and
 * leaks the open socket. So the runtime gets a signal on which that method does nothing, and the socket is closed here.
 */
async function connectTcp(hostname: string, port: number, signal: AbortSignal): Promise<Deno.TcpConn> {
  signal.throwIfAborted();
  const canceling = new AbortController();
  canceling.signal.throwIfAborted = () => {};
  using _ = onAbort(signal, () => canceling.abort());
  const conn = await Deno.connect({ hostname, port, signal: canceling.signal });
  try {
    signal.throwIfAborted();
    conn.setNoDelay(true);
    return conn;
  } catch (error) {
    closeQuietly(conn);
    throw error;
  }
}

async function openTcp({ hostname, port }: DialTarget, signal: AbortSignal): Promise<Deno.TcpConn> {
  try {
    return await connectTcp(hostname, port, signal);
  } catch (cause) {
    throw new BusConnectError("network", `Cannot connect to NATS at ${hostname}:${port}: ${errorText(cause)}`, {
      cause,
    });
  }
}

/** Reads the server's `INFO` line. */
async function readGreeting(
  conn: ByteStream,
  { avoidedServerId }: Pick<DialContext, "avoidedServerId">,
): Promise<Greeting> {
  const greeting = parseGreeting(await readFirstLine(conn));
  if (avoidedServerId !== undefined && greeting.info.server_id === avoidedServerId) {
    throw new BusConnectError("nats", "Cannot connect to another NATS server: this address leads to the same one");
  }
  return greeting;
}

/** Reads up to the first line feed. Returns the line, and any bytes that arrived with it. */
async function readFirstLine(conn: ByteStream): Promise<Uint8Array> {
  const buffer = new Uint8Array(GREETING_READ_BYTES);
  let bytes = Buffer.alloc(0);
  while (!bytes.includes(0x0a)) {
    const leftBytes = NATS_INFO_MAX_BYTES - bytes.length;
    if (leftBytes === 0) {
      throw new BusConnectError("nats", `Cannot connect to NATS: greeting is over ${NATS_INFO_MAX_BYTES} bytes`);
    }
    const count = await readOrFail(conn, buffer.subarray(0, leftBytes));
    if (count === null) throw new BusConnectError("nats", "Cannot connect to NATS: the server hung up before greeting");
    bytes = Buffer.concat([bytes, buffer.subarray(0, count)]);
  }
  return bytes;
}

function parseGreeting(bytes: Uint8Array): Greeting {
  const text = new TextDecoder().decode(bytes);
  if (SERVER_FULL_REGEXP.test(text)) throw new ServerFullError();
  const json = /^INFO\s+(\{.*\})\s*\r?\n/i.exec(text)?.[1];
  try {
    const info: Record<string, unknown> = JSON.parse(json ?? "");
    const offersTls = info.tls_required === true || info.tls_available === true;
    return { bytes, info, offersTls };
  } catch (cause) {
    throw new BusConnectError("nats", "Cannot connect to NATS: the peer is not a NATS server", { cause });
  }
}

async function readOrFail(conn: ByteStream, buffer: Uint8Array): Promise<number | null> {
  try {
    return await conn.read(buffer);
  } catch (cause) {
    throw new BusConnectError("network", `Cannot connect to NATS: ${errorText(cause)}`, { cause });
  }
}

/**
 * Matches the current time in a certificate error. The time is removed, because a persistent problem is logged only
 * once if its text stays the same.
 */
const VERIFICATION_TIME_REGEXP = /: verification time \d+ .*/;

async function openTls(
  conn: Deno.TcpConn,
  target: DialTarget,
  caCerts: string[],
  signal: AbortSignal,
): Promise<Deno.TlsConn> {
  const hostname = target.tlsName !== "" ? target.tlsName : target.hostname;
  let tlsConn: Deno.TlsConn | undefined;
  try {
    tlsConn = await Deno.startTls(conn, { hostname, caCerts });
    using _ = onAbort(signal, () => closeQuietly(tlsConn));
    signal.throwIfAborted();
    await tlsConn.handshake();
    return tlsConn;
  } catch (cause) {
    closeQuietly(tlsConn);
    const why = errorText(cause).replace(VERIFICATION_TIME_REGEXP, "");
    throw new BusConnectError("tls", `Cannot connect to NATS at ${hostname}: TLS failed: ${why}`, { cause });
  }
}

function readAuthorities({ authorities, caFile }: DialContext): string[] {
  try {
    return [...readTrustedAuthorities(caFile), ...authorities];
  } catch (cause) {
    throw new BusConnectError("tls", `Cannot connect to NATS: ${errorText(cause)}`, { cause });
  }
}
