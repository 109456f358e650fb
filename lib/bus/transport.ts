/**
 * Carries the NATS protocol over Deno's sockets, directly or by WebSocket.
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
import { isWebSocketUrl } from "../../contracts/server_url.ts";
import { untilAborted } from "../async.ts";
import { writeAll } from "../byte_io.ts";
import { systemClock } from "../deadline.ts";
import { closeQuietly, dial, dialAnnounced, type DialContext, dialWebSocket } from "./dial.ts";
import type { Transport } from "./nats_core.ts";
import type { ByteStream } from "./websocket.ts";

/** The package passes these extra options through to {@link BusTransport}. */
export interface BusConnectionOptions extends ConnectionOptions {
  /** Called for each attempt. `configuredHost` is the one whose certificate an announced server may show. */
  readonly dialContext: () => DialContext & { readonly configuredHost: string };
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
  /** When the server last sent anything, by the monotonic clock. */
  heardAtMs = 0;
  #conn: ByteStream | undefined;
  #encrypted = false;
  #inClear = false;
  #isWebSocket = false;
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
    const { beforeDial, dialContext: currentContext, onDialFailure, onHangUp } = options as BusConnectionOptions;
    const { configuredHost, ...dialContext } = currentContext();
    this.#onHangUp = onHangUp;
    const signal = AbortSignal.any([this.#dialing.signal, dialContext.signal]);
    try {
      await untilAborted(beforeDial(), signal);
      const context = { ...dialContext, signal };
      this.#isWebSocket = isWebSocketUrl(server.src);
      const { conn, encrypted, greeting, inClear } = this.#isWebSocket
        ? await dialWebSocket(server.src, context)
        : await (server.gossiped ? dialAnnounced(server, configuredHost, context) : dial(server, context));
      if (this.#done || signal.aborted) {
        conn.close();
        throw signal.reason;
      }
      dialContext.onStep("nats");
      this.#conn = conn;
      this.#greeting = greeting;
      this.#encrypted = encrypted;
      this.#inClear = inClear;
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

  get isWebSocket(): boolean {
    return this.#isWebSocket;
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    const conn = this.#conn;
    if (conn === undefined) return;
    let problem: Error | undefined = new Error("the server violated the protocol");
    try {
      if (this.#greeting !== undefined) {
        // If TLS is required, never send a login to a host that was announced before the handshake.
        // By WebSocket, a cluster announces the ports behind its reverse proxy, without scheme or path.
        this.#options.ignoreClusterUpdates = this.#tlsRequired || this.#isWebSocket;
        yield this.#greeting;
        this.#options.ignoreClusterUpdates = this.#isWebSocket;
      }
      const buffer = new Uint8Array(READ_BUFFER_BYTES);
      while (!this.#done) {
        const count = await conn.read(buffer);
        if (count === null) break;
        this.heardAtMs = systemClock.monotonicMs();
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
        await writeAll(this.#conn, Buffer.concat(frames));
        // One read answers many requests. Let all their callers run, so that their next requests share a system call.
        await new Promise((resolve) => nextTick(resolve));
      }
    } catch {
      // The read loop sees the same failure and closes the connection.
    } finally {
      this.#writing = false;
    }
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
