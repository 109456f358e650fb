/**
 * The only importer of `@nats-io/nats-core/internal`, which any release of the package may change. `nats_core_test.ts`
 * checks what we rely on. Other files see the package's public types only.
 *
 * @module
 */
import type { ConnectionOptions, Msg, MsgHdrs, NatsConnection } from "@nats-io/nats-core";
import {
  compare,
  DataBuffer,
  Kind,
  NatsConnectionImpl,
  Parser,
  parseSemVer,
  ProtocolHandler,
  setTransportFactory,
  State,
  type Transport,
} from "@nats-io/nats-core/internal";
import { isWebSocketUrl } from "../../contracts/server_url.ts";
import { messageAt } from "./message_frames.ts";

export type { Transport };

// These are public, but the public entry point is CommonJS: importing it too would add 4.7 kB to the agent.
export {
  createInbox,
  errors,
  headers,
  jwtAuthenticator,
  nkeys,
  tokenAuthenticator,
  usernamePasswordAuthenticator,
} from "@nats-io/nats-core/internal";

const LINE_FEED = 0x0a;
/** The longest part of a line that waits for its end. It covers the first line of any message. */
const BEGUN_MAX_BYTES = 1_024;

/** Takes whole messages at once, and leaves the rest to the package, a line at a time. */
export class WholeMessageParser extends Parser {
  /** The start of a line whose end has not arrived. The package would copy the rest a byte at a time. */
  #begun: Uint8Array | undefined;

  override parse(arrived: Uint8Array): void {
    const bytes = this.#begun === undefined ? arrived : DataBuffer.concat(this.#begun, arrived);
    this.#begun = undefined;
    for (let at = 0; at < bytes.length;) {
      const msg = this.state === State.OP_START ? messageAt(bytes, at) : null;
      const end = msg?.end ?? (bytes.indexOf(LINE_FEED, at) + 1 || bytes.length);
      const isBegun = this.state === State.OP_START && bytes[end - 1] !== LINE_FEED && end - at <= BEGUN_MAX_BYTES;
      if (msg !== null) this.dispatcher.push({ kind: Kind.MSG, msg, data: msg.data });
      else if (isBegun) this.#begun = bytes.subarray(at);
      else super.parse(bytes.subarray(at, end));
      at = end;
    }
  }
}

class Protocol extends ProtocolHandler {
  /** The package calls this before each connection, and creates its parser here. */
  override resetOutbound(): void {
    super.resetOutbound();
    this.parser = new WholeMessageParser(this);
  }
}

/** A connection over a custom transport. Unlike the result of the package's `connect()`, it exists while it dials. */
export class NatsClient {
  readonly #connection: NatsConnectionImpl;
  #requests = 0;

  /** @param factory Becomes the transport of every connection in the process: the package has no narrower setting */
  constructor(options: ConnectionOptions, factory: () => Transport) {
    setTransportFactory({ factory });
    this.#connection = Reflect.construct(NatsConnectionImpl, [options]);
    this.#connection.protocol = new Protocol(this.#connection.options, this.#connection);
  }

  get connection(): NatsConnection {
    // The package is not compiled with `exactOptionalPropertyTypes`.
    return this.#connection as NatsConnection;
  }

  get connected(): boolean {
    return !this.#connection.isClosed() && this.#connection.protocol.connected;
  }

  get transport(): Transport {
    return this.#connection.protocol.transport;
  }

  /**
   * Sends a request without a timeout. The package's `request()` costs three times as much, because it starts a timer and
   * builds an error even for a request that succeeds.
   *
   * @returns a function that forgets the request, which the caller must call whatever the outcome
   */
  request(
    { subject, data, headers }: { subject: string; data?: Uint8Array | string; headers?: MsgHdrs | undefined },
    onAnswer: (error: Error | null, message: Msg) => void,
  ): () => void {
    const { protocol } = this.#connection;
    const token = (this.#requests++).toString(36);
    const cancel = () => protocol.muxSubscriptions.cancel(request);
    const request = { token, requestSubject: subject, received: 0, resolver: onAnswer, cancel };
    protocol.request(request);
    const reply = protocol.muxSubscriptions.baseInbox + token;
    try {
      this.#connection.publish(subject, data, headers === undefined ? { reply } : { reply, headers });
    } catch (error) {
      cancel();
      throw error;
    }
    return cancel;
  }

  /** Connects and logs in. */
  dial(): Promise<void> {
    return this.#connection.protocol.dialLoop();
  }

  /** Fails a pending login. When a server hangs up without answering one, the package waits for its timeout. */
  abortLogin(): void {
    const { connectError, lastError } = this.#connection.protocol;
    connectError?.(lastError ?? new Error("the server closed the connection"));
  }

  /** The server's last error since the previous call. Status events would tell too late for the next attempt. */
  takeServerError(): Error | undefined {
    const { protocol } = this.#connection;
    const { lastError } = protocol;
    delete protocol.lastError;
    return lastError;
  }

  /** Replaces the servers for reconnecting, announced ones too. An open connection stays. */
  setServers(urls: readonly string[]): void {
    const { servers } = this.#connection.protocol;
    const current = servers.getCurrentServer().src;
    // The package tells servers apart by host and port. It would merge wss://host/a with wss://host/b and tls://host.
    servers.clear();
    servers.setServers([...urls]);
    for (const server of servers.getServers()) {
      if (isWebSocketUrl(server.src)) server.listen = server.src;
      if (server.src === current) servers.setCurrent(server);
    }
  }

  /** Sets the servers and the timeout for reconnecting. Servers that the cluster has announced stay in the pool. */
  configureReconnect(configured: readonly string[], timeoutMs: number): void {
    const { servers } = this.#connection.protocol;
    const announced = servers.getServers().filter(({ gossiped }) => gossiped);
    this.setServers(configured);
    for (const server of announced) if (servers.find(server) === undefined) servers.addServer(server.listen, true);
    this.#connection.options.timeout = timeoutMs;
  }
}

/** Compares server versions. A pre-release counts as its release. */
export function isOlderVersion(version: string, than: string): boolean {
  return compare(parseSemVer(version), parseSemVer(than)) < 0;
}
