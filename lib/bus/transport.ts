/**
 * Carries the NATS protocol over Deno's sockets.
 *
 * `@nats-io/transport-node` goes through `node:net`, where a refused login can crash the process: the runtime emits
 * `error` on a socket that has no listeners left. It also verifies the certificate of an IP address against the name
 * `localhost`. This transport does neither, reports which step failed, and can be aborted.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { nextTick } from "node:process";
import type { ConnectionOptions, Server } from "@nats-io/nats-core";
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { errorText } from "../../contracts/errors.ts";
import { onAbort } from "../async.ts";
import { trustedAuthorities } from "../http/trusted_authorities.ts";
import { BusConnectError, type ConnectStep } from "./bus_error.ts";
import { isLoopback } from "./clear_login.ts";
import type { Transport } from "./nats_core.ts";
import { NATS_INFO_MAX_BYTES } from "./server_certificate.ts";

/** The package passes these extra options through to {@link BusTransport}. */
export interface BusConnectionOptions extends ConnectionOptions {
  readonly dialContext: DialContext;
  /** The configured server that was dialed first. */
  readonly configuredHost: string;
  readonly beforeDial: () => Promise<void>;
  readonly onDialFailure: (error: unknown) => void;
  /** Called when the peer closes the connection. */
  readonly onHangUp: () => void;
}

const READ_BUFFER_BYTES = 65_536;

/** One connection to one server. The package creates a new transport for each attempt. */
export class BusTransport implements Transport {
  readonly lang = "harmony-fleet";
  readonly version = "1";
  closeError?: Error;
  #conn: Deno.Conn | undefined;
  #encrypted = false;
  #inClear = false;
  #greeting: Uint8Array | undefined;
  #options: { ignoreClusterUpdates?: boolean } = {};
  #tlsRequired = false;
  #done = false;
  #onHangUp = () => {};
  #outbound: Uint8Array[] = [];
  #writing = false;
  readonly #dialing = new AbortController();
  readonly #closed = Promise.withResolvers<void | Error>();

  async connect(server: Server, options: ConnectionOptions): Promise<void> {
    const { beforeDial, configuredHost, dialContext, onDialFailure, onHangUp } = options as BusConnectionOptions;
    this.#onHangUp = onHangUp;
    const signal = AbortSignal.any([this.#dialing.signal, dialContext.signal]);
    try {
      await untilAborted(beforeDial(), signal);
      const context = { ...dialContext, signal };
      const dialing = server.gossiped ? dialAnnounced(server, configuredHost, context) : dial(server, context);
      const { address, conn, greeting, encrypted } = await dialing;
      if (this.#done || signal.aborted) {
        conn.close();
        throw signal.reason;
      }
      dialContext.onStep("nats");
      this.#conn = conn;
      this.#greeting = greeting;
      this.#encrypted = encrypted;
      this.#inClear = !encrypted && !isLoopback(address);
      this.#options = options;
      this.#tlsRequired = dialContext.tlsRequired;
    } catch (error) {
      onDialFailure(error);
      throw error;
    }
  }

  get isClosed(): boolean {
    return this.#done;
  }

  isEncrypted(): boolean {
    return this.#encrypted;
  }

  /** Whether traffic leaves the machine unencrypted. */
  get inClear(): boolean {
    return this.#inClear;
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    const conn = this.#conn;
    if (conn === undefined) return;
    let problem: Error | undefined = new Error("the server violated the protocol");
    try {
      if (this.#greeting !== undefined) {
        // If TLS is required, never send a login to a host that was announced before the handshake.
        this.#options.ignoreClusterUpdates = this.#tlsRequired;
        yield this.#greeting;
        this.#options.ignoreClusterUpdates = false;
      }
      const buffer = new Uint8Array(READ_BUFFER_BYTES);
      while (!this.#done) {
        const count = await conn.read(buffer);
        if (count === null) break;
        // Callers keep views of these bytes; an exact-size copy avoids pinning the whole buffer.
        yield buffer.slice(0, count);
      }
      problem = undefined;
    } catch (error) {
      problem = error instanceof Error ? error : new Error(String(error));
    } finally {
      if (!this.#done) this.#onHangUp();
      this.#end(problem);
    }
  }

  send(frame: Uint8Array): void {
    if (this.#done) return;
    this.#outbound.push(frame);
    if (!this.#writing) void this.#write();
  }

  async #write(): Promise<void> {
    this.#writing = true;
    try {
      while (this.#outbound.length > 0 && this.#conn !== undefined && !this.#done) {
        const frames = this.#outbound;
        this.#outbound = [];
        await this.#writeAll(this.#conn, Buffer.concat(frames));
        // One read answers many requests. Let all their callers run, so that their next requests share a system call.
        await new Promise((resolve) => nextTick(resolve));
      }
    } catch {
      // The read loop sees the same failure and closes the connection.
    } finally {
      this.#writing = false;
    }
  }

  async #writeAll(conn: Deno.Conn, frame: Uint8Array): Promise<void> {
    for (let start = 0; start < frame.length;) start += await conn.write(frame.subarray(start));
  }

  close(error?: Error): Promise<void> {
    // The package expects `closed()` to resolve only for a connection that was open.
    if (this.#conn === undefined) this.discard();
    else this.#end(error);
    return Promise.resolve();
  }

  disconnect(): void {
    this.#end(undefined);
  }

  closed(): Promise<void | Error> {
    return this.#closed.promise;
  }

  discard(): void {
    this.#done = true;
    this.#dialing.abort();
    this.#closeConn();
  }

  #end(error: Error | undefined): void {
    if (this.#done) return this.#closeConn();
    this.#done = true;
    if (error !== undefined) this.closeError = error;
    this.#closeConn();
    this.#closed.resolve(error);
  }

  #closeConn(): void {
    closeQuietly(this.#conn);
    this.#conn = undefined;
    this.#outbound = [];
  }
}

interface DialTarget {
  readonly hostname: string;
  readonly port: number;
  /** The name to verify the certificate against; `hostname` if empty. */
  readonly tlsName: string;
}

interface DialContext {
  readonly signal: AbortSignal;
  readonly caFile: string | undefined;
  readonly tlsRequired: boolean;
  /** Reports progress, so that a timeout can name its step. */
  readonly onStep: (step: ConnectStep) => void;
}

interface Dialed {
  readonly conn: Deno.TcpConn | Deno.TlsConn;
  /** Received before TLS, so anyone on the path could have forged it. */
  readonly greeting: Uint8Array;
  readonly encrypted: boolean;
  /** The peer's IP address. */
  readonly address: string;
}

interface Greeting {
  /** The `INFO` line and any bytes that arrived with it. */
  readonly bytes: Uint8Array;
  readonly lineBytes: number;
  readonly offersTls: boolean;
}

/**
 * Resolves the name, connects, reads the greeting, and upgrades to TLS whenever the server offers it. The certificate
 * is verified against the name or IP address that was dialed.
 *
 * @throws {BusConnectError} with the step that failed
 */
export async function dial(target: DialTarget, context: DialContext): Promise<Dialed> {
  // Read these first: the server allows two seconds for the handshake, and a slow device needs all of it.
  const authorities = context.tlsRequired ? readAuthorities(context) : null;
  context.onStep("dns");
  await resolveName(target.hostname, context.signal);
  context.onStep("network");
  const conn = await openTcp(target, context.signal);
  const address = conn.remoteAddr.hostname;
  using _ = onAbort(context.signal, () => closeQuietly(conn));
  try {
    context.onStep("nats");
    const greeting = await readGreeting(conn);
    context.onStep("tls");
    if (!greeting.offersTls) {
      if (context.tlsRequired) throw new BusConnectError("tls", "Cannot connect to NATS: the server offers no TLS");
      return { conn, greeting: greeting.bytes, encrypted: false, address };
    }
    const caCerts = authorities ?? readAuthorities(context);
    const tlsConn = await openTls(conn, target, caCerts, context.signal);
    // Drop any plaintext after the greeting: it would be mistaken for data received over TLS.
    return { conn: tlsConn, greeting: greeting.bytes.subarray(0, greeting.lineBytes), encrypted: true, address };
  } catch (error) {
    closeQuietly(conn);
    throw error;
  }
}

/**
 * Servers announce IP addresses by default, which few certificates name. So an announced server may instead show a
 * certificate for the configured host, which the login is entrusted to anyway.
 */
async function dialAnnounced(target: DialTarget, configuredHost: string, context: DialContext): Promise<Dialed> {
  const { hostname, port } = target;
  const [first, second] = isIP(hostname) === 0 ? [hostname, configuredHost] : [configuredHost, hostname];
  try {
    return await dial({ hostname, port, tlsName: first }, context);
  } catch (error) {
    if (first === second || !(error instanceof BusConnectError) || error.step !== "tls") throw error;
    return await dial({ hostname, port, tlsName: second }, context);
  }
}

function closeQuietly(conn: Deno.Conn | undefined): void {
  try {
    conn?.close();
  } catch {
    // Already closed, or taken over by the TLS upgrade.
  }
}

/** Stops waiting for work that cannot be aborted. */
async function untilAborted(work: Promise<unknown>, signal: AbortSignal): Promise<void> {
  const ended = Promise.withResolvers<never>();
  using _ = onAbort(signal, () => ended.reject(signal.reason));
  await Promise.race([ended.promise, work]);
}

async function resolveName(hostname: string, signal: AbortSignal): Promise<void> {
  if (isIP(hostname) !== 0) return;
  try {
    await untilAborted(lookup(hostname, { all: true }), signal);
  } catch (cause) {
    throw new BusConnectError("dns", `Cannot connect to NATS: cannot resolve ${hostname}`, { cause });
  }
}

async function openTcp({ hostname, port }: DialTarget, signal: AbortSignal): Promise<Deno.TcpConn> {
  try {
    const conn = await Deno.connect({ hostname, port, signal });
    conn.setNoDelay(true);
    return conn;
  } catch (cause) {
    throw new BusConnectError("network", `Cannot connect to NATS at ${hostname}:${port}: ${errorText(cause)}`, {
      cause,
    });
  }
}

/** Reads the server's `INFO` line. */
async function readGreeting(conn: Deno.TcpConn): Promise<Greeting> {
  const buffer = new Uint8Array(NATS_INFO_MAX_BYTES);
  let length = 0;
  while (!buffer.subarray(0, length).includes(0x0a)) {
    if (length === buffer.length) {
      throw new BusConnectError("nats", `Cannot connect to NATS: greeting is over ${NATS_INFO_MAX_BYTES} bytes`);
    }
    const count = await readOrFail(conn, buffer.subarray(length));
    if (count === null) throw new BusConnectError("nats", "Cannot connect to NATS: the server hung up before greeting");
    length += count;
  }
  const bytes = buffer.slice(0, length);
  const text = new TextDecoder().decode(bytes);
  const json = /^INFO\s+(\{.*\})\s*\r?\n/i.exec(text)?.[1];
  try {
    const info: { tls_required?: unknown; tls_available?: unknown } = JSON.parse(json ?? "");
    const offersTls = info.tls_required === true || info.tls_available === true;
    return { bytes, lineBytes: bytes.indexOf(0x0a) + 1, offersTls };
  } catch (cause) {
    throw new BusConnectError("nats", "Cannot connect to NATS: the peer is not a NATS server", { cause });
  }
}

async function readOrFail(conn: Deno.TcpConn, buffer: Uint8Array): Promise<number | null> {
  try {
    return await conn.read(buffer);
  } catch (cause) {
    throw new BusConnectError("network", `Cannot connect to NATS: ${errorText(cause)}`, { cause });
  }
}

/** Stripped from errors: a persistent problem is logged only once if its text stays the same. */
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

function readAuthorities({ caFile }: DialContext): string[] {
  try {
    return trustedAuthorities(caFile);
  } catch (cause) {
    throw new BusConnectError("tls", `Cannot connect to NATS: ${errorText(cause)}`, { cause });
  }
}
