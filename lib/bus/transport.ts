/**
 * Carries the NATS protocol over a connection of the runtime itself.
 *
 * The client library's own transport goes through `node:net`, where a login that the server refuses can end the whole
 * process: the runtime emits `error` on a socket whose listeners are gone. It also checks the certificate of an IP
 * address against the name `localhost`. This one has neither, says which step of a connection failed, and ends an
 * attempt when it is told to.
 *
 * @module
 */
import { type ConnectionOptions, type Server, setTransportFactory, type Transport } from "@nats-io/nats-core/internal";
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { errorText } from "../../contracts/errors.ts";
import { NATS_INFO_MAX_BYTES } from "../../contracts/limits.ts";
import { trustedAuthorities } from "../http/trusted_authorities.ts";
import { BusConnectError, type ConnectStep } from "./bus_error.ts";
import { isLoopback } from "./clear_login.ts";

/** Options that {@link BusTransport} understands beside those of the library. */
export interface BusConnectionOptions extends ConnectionOptions {
  readonly dialContext: DialContext;
  /** Called when a dial failed. */
  readonly onDialFailure: (error: unknown) => void;
  /** Called when the other side ended a connection: the library goes on waiting for the answer to a login. */
  readonly onEnded: () => void;
}

const READ_BUFFER_BYTES = 65_536;

/** One connection to one server, from the dial to the end. */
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
  #onEnded = () => {};
  #outbound: Uint8Array[] = [];
  #writing = false;
  readonly #dialing = new AbortController();
  readonly #closed = Promise.withResolvers<void | Error>();

  async connect(server: Server, options: ConnectionOptions): Promise<void> {
    const { dialContext, onDialFailure, onEnded } = options as BusConnectionOptions;
    this.#onEnded = onEnded;
    const signal = AbortSignal.any([this.#dialing.signal, dialContext.signal]);
    const attempt: DialContext = {
      ...dialContext,
      signal,
      get step() {
        return dialContext.step;
      },
      set step(step) {
        dialContext.step = step;
      },
    };
    try {
      const { address, conn, greeting, encrypted } = await dial(server, attempt);
      if (this.#done || signal.aborted) {
        conn.close();
        throw signal.reason;
      }
      dialContext.step = "nats";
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

  /** Whether others can read what is sent: it leaves the machine without encryption. */
  get inClear(): boolean {
    return this.#inClear;
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    const conn = this.#conn;
    if (conn === undefined) return;
    let problem: Error | undefined = new Error("the server broke the protocol");
    try {
      if (this.#greeting !== undefined) {
        // Where TLS is demanded, a host that was named before it is none to take a login to.
        this.#options.ignoreClusterUpdates = this.#tlsRequired;
        yield this.#greeting;
        this.#options.ignoreClusterUpdates = false;
      }
      const buffer = new Uint8Array(READ_BUFFER_BYTES);
      while (!this.#done) {
        const count = await conn.read(buffer);
        if (count === null) break;
        // Values that programs keep are views of what is yielded: a copy of the right size pins nothing else.
        yield buffer.slice(0, count);
      }
      problem = undefined;
    } catch (error) {
      problem = error instanceof Error ? error : new Error(String(error));
    } finally {
      if (!this.#done) this.#onEnded();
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
        for (const frame of frames) await this.#writeAll(this.#conn, frame);
      }
    } catch {
      // The reading side sees the same loss, and ends the connection.
    } finally {
      this.#writing = false;
    }
  }

  async #writeAll(conn: Deno.Conn, frame: Uint8Array): Promise<void> {
    for (let start = 0; start < frame.length;) start += await conn.write(frame.subarray(start));
  }

  close(error?: Error): Promise<void> {
    // The library waits for a close only of what was open; an attempt is ended without a word.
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
    const conn = this.#conn;
    this.#conn = undefined;
    this.#outbound = [];
    try {
      conn?.close();
    } catch {
      // Closed already by the other side.
    }
  }
}

/** Makes the library use this transport, for every connection of the process. Names are resolved by {@link dial}. */
export function installTransport(): void {
  setTransportFactory({ factory: () => new BusTransport() });
}

/** Where to. */
export interface DialTarget {
  readonly hostname: string;
  readonly port: number;
  /** Name that the certificate must have; the host's own when empty. */
  readonly tlsName: string;
}

/** What one attempt shares with the code that waits for it. */
export interface DialContext {
  /** Ends the attempt. */
  readonly signal: AbortSignal;
  readonly caFile: string | undefined;
  readonly tlsRequired: boolean;
  /** Where the attempt stands, so that a timeout can name its step. */
  step: ConnectStep;
}

/** An open connection, and the bytes that were read from it already. */
export interface Dialed {
  readonly conn: Deno.TcpConn | Deno.TlsConn;
  /** What the server said before TLS: anybody on the way may have written it. */
  readonly greeting: Uint8Array;
  readonly encrypted: boolean;
  /** Address of the other side. */
  readonly address: string;
}

interface Greeting {
  /** Its line, and what came with it. */
  readonly bytes: Uint8Array;
  readonly lineBytes: number;
  readonly offersTls: boolean;
}

/**
 * Connects. TLS is used whenever the server offers it, and the certificate is checked against the name or the IP
 * address that was dialed.
 *
 * @param target Where to
 * @param context Signal, TLS settings and progress
 * @throws {BusConnectError} with the step that failed
 */
export async function dial(target: DialTarget, context: DialContext): Promise<Dialed> {
  // Before there is a connection: a server waits two seconds for the handshake, of which a slow device has none to lose.
  const authorities = context.tlsRequired ? readAuthorities(context) : null;
  context.step = "dns";
  await resolveName(target.hostname, context.signal);
  context.step = "network";
  const conn = await openTcp(target, context.signal);
  const address = conn.remoteAddr.hostname;
  const close = closeOnce(conn);
  context.signal.addEventListener("abort", close, { once: true });
  try {
    context.step = "nats";
    const greeting = await readGreeting(conn);
    context.step = "tls";
    if (!greeting.offersTls) {
      if (context.tlsRequired) throw new BusConnectError("tls", "Cannot connect to NATS: the server offers no TLS");
      return { conn, greeting: greeting.bytes, encrypted: false, address };
    }
    const caCerts = authorities ?? readAuthorities(context);
    const tlsConn = await openTls(conn, target, caCerts, context.signal);
    // What follows the greeting in clear would be taken for what the server says over TLS.
    return { conn: tlsConn, greeting: greeting.bytes.subarray(0, greeting.lineBytes), encrypted: true, address };
  } catch (error) {
    close();
    throw error;
  } finally {
    context.signal.removeEventListener("abort", close);
  }
}

function closeOnce(conn: Deno.Conn): () => void {
  let open = true;
  return () => {
    if (!open) return;
    open = false;
    try {
      conn.close();
    } catch {
      // An upgrade to TLS has taken the connection over.
    }
  };
}

async function resolveName(hostname: string, signal: AbortSignal): Promise<void> {
  if (isIP(hostname) !== 0) return;
  const found = lookup(hostname, { all: true });
  // The system's resolver takes no signal; its late answer is of no interest.
  found.catch(() => {});
  const ended = Promise.withResolvers<never>();
  const onAbort = () => ended.reject(signal.reason);
  signal.addEventListener("abort", onAbort, { once: true });
  try {
    signal.throwIfAborted();
    await Promise.race([found, ended.promise]);
  } catch (cause) {
    throw new BusConnectError("dns", `Cannot connect to NATS: cannot resolve ${hostname}`, { cause });
  } finally {
    signal.removeEventListener("abort", onAbort);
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
    if (count === null) throw new BusConnectError("nats", "Cannot connect to NATS: the server closed without greeting");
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
    throw new BusConnectError("nats", "Cannot connect to NATS: the other side is no NATS server", { cause });
  }
}

async function readOrFail(conn: Deno.TcpConn, buffer: Uint8Array): Promise<number | null> {
  try {
    return await conn.read(buffer);
  } catch (cause) {
    throw new BusConnectError("network", `Cannot connect to NATS: ${errorText(cause)}`, { cause });
  }
}

/** The second at which a certificate's dates were looked at: a problem that lasts must read the same, to be logged once. */
const LOOKED_AT_REGEXP = /: verification time \d+ .*/;

async function openTls(
  conn: Deno.TcpConn,
  target: DialTarget,
  caCerts: string[],
  signal: AbortSignal,
): Promise<Deno.TlsConn> {
  const hostname = target.tlsName !== "" ? target.tlsName : target.hostname;
  let close = () => {};
  try {
    const tlsConn = await Deno.startTls(conn, { hostname, caCerts });
    close = closeOnce(tlsConn);
    signal.addEventListener("abort", close, { once: true });
    signal.throwIfAborted();
    await tlsConn.handshake();
    return tlsConn;
  } catch (cause) {
    close();
    const message = `Cannot connect to NATS at ${hostname}: TLS failed: ${
      errorText(cause).replace(LOOKED_AT_REGEXP, "")
    }`;
    throw new BusConnectError("tls", message, { cause });
  } finally {
    signal.removeEventListener("abort", close);
  }
}

function readAuthorities({ caFile }: DialContext): string[] {
  try {
    return trustedAuthorities(caFile);
  } catch (cause) {
    throw new BusConnectError("tls", `Cannot connect to NATS: ${errorText(cause)}`, { cause });
  }
}
