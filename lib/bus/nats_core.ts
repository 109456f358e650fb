/**
 * The only importer of `@nats-io/nats-core/internal`, which any release of the package may change. `nats_core_test.ts`
 * checks what we rely on. Other files see the package's public types only.
 *
 * The package speaks the protocol on one stream that is already open. It never dials, reconnects or pings.
 *
 * @module
 */
import type { ConnectionOptions, NatsConnection, Server } from "@nats-io/nats-core";
import {
  compare,
  NatsConnectionImpl,
  parseSemVer,
  setTransportFactory,
  type Transport,
} from "@nats-io/nats-core/internal";
import { TIMER_MAX_MS } from "../deadline.ts";

export {
  createInbox,
  errors,
  headers,
  jwtAuthenticator,
  nkeys,
  tokenAuthenticator,
  usernamePasswordAuthenticator,
} from "@nats-io/nats-core";

/** An open stream to a server. It yields what the server sends, starting with the greeting. */
export interface ProtocolStream extends AsyncIterable<Uint8Array> {
  /** Resolves when either side has ended the stream. */
  readonly ended: Promise<unknown>;
  readonly isOpen: boolean;
  readonly isEncrypted: boolean;
  send(frame: Uint8Array): void;
  end(): void;
}

export type LoginOptions = Pick<ConnectionOptions, "authenticator" | "inboxPrefix" | "name">;

/**
 * Connection options that also carry the stream to use. The NATS package creates its transport without arguments, so
 * the options are how the transport gets the stream.
 */
interface StreamOptions extends ConnectionOptions {
  readonly stream: ProtocolStream;
}

class StreamTransport implements Transport {
  readonly lang = "harmony-fleet";
  readonly version = "1";
  #stream!: ProtocolStream;
  readonly #closed = Promise.withResolvers<void>();

  async connect(_server: Server, options: ConnectionOptions): Promise<void> {
    this.#stream = (options as StreamOptions).stream;
    void this.#stream.ended.then(() => this.#closed.resolve());
  }

  get isClosed(): boolean {
    return !this.#stream.isOpen;
  }

  isEncrypted(): boolean {
    return this.#stream.isEncrypted;
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    yield* this.#stream;
  }

  send(frame: Uint8Array): void {
    this.#stream.send(frame);
  }

  closed(): Promise<void> {
    return this.#closed.promise;
  }

  async close(): Promise<void> {
    this.#stream.end();
  }

  disconnect(): void {
    this.#stream.end();
  }

  discard(): void {
    this.#stream.end();
  }
}

/**
 * Logs in on a stream. There is no timeout: end the stream to give up. The package closes the connection when the stream
 * ends.
 *
 * @throws the server's refusal, or a `ConnectionError` if the stream ends without one
 */
export async function logIn(stream: ProtocolStream, login: LoginOptions): Promise<NatsConnection> {
  // The package has no option for the transport. Each new connection takes the one that was set last in the process.
  setTransportFactory({ factory: () => new StreamTransport() });
  const options: StreamOptions = {
    ...login,
    stream,
    reconnect: false,
    resolve: false,
    // After a failed login, the package must not try the servers that this one has announced. `ignoreClusterUpdates`
    // would prevent that too, but it also hides the announcements from us.
    waitOnFirstConnect: () => false,
    noAsyncTraces: true,
    timeout: TIMER_MAX_MS,
  };
  const connection = await NatsConnectionImpl.connect(options);
  // Cancel the NATS package's own pings, which no option turns off. They would end a slow link while a large message is
  // still arriving.
  (connection as NatsConnectionImpl).protocol.heartbeats.cancel();
  return connection;
}

/** Compares server versions. A pre-release counts as its release. */
export function isOlderVersion(version: string, than: string): boolean {
  return compare(parseSemVer(version), parseSemVer(than)) < 0;
}
