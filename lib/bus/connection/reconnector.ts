/**
 * Keeps a program connected. This loop is the only owner of reconnecting: it waits for the connection to end, then pauses
 * and tries one server after another until a login succeeds. In a cluster it also leaves a server that is cut off. It keeps
 * time by the monotonic clock only.
 *
 * The NATS package's own loop times its attempts by the wall clock, which steps on a device without a battery for it.
 *
 * @module
 */
import type { Authenticator } from "@nats-io/nats-core";
import { errorText } from "../../../contracts/core/errors.ts";
import { onAbort, pause } from "../../async.ts";
import { systemClock } from "../../deadline.ts";
import { attemptConnection, causeOfEnd, causeOfFailure, isLoginRefusal } from "./attempt.ts";
import { BusConnectError, CONNECT_STEPS } from "../bus_error.ts";
import type { Connection } from "./connection.ts";
import { Keepalive } from "./keepalive.ts";
import type { ResolvedBusOptions } from "../nats_settings.ts";
import type { BusStatus } from "../port.ts";
import { type EndCause, ReconnectPace } from "./reconnect_pace.ts";
import { untilStranded } from "./safety_net.ts";
import { addressOf, type ServerPool } from "./server_pool.ts";
import { watchServer } from "./server_search.ts";

/** The reason with which the keepalive ends a connection. */
export const SILENT_SERVER = "the server has gone silent";

/** The first connection, with the server pool and the authenticator that reconnects go on using. */
export interface FirstConnection {
  readonly connection: Connection;
  readonly pool: ServerPool;
  readonly authenticate: Authenticator;
}

interface Owner {
  /**
   * The connection options. They are read again for each attempt to connect, because the servers and CAs can change.
   */
  readonly options: ResolvedBusOptions;
  emit(status: BusStatus): void;
}

export class Reconnector {
  readonly pace: ReconnectPace;
  readonly pool: ServerPool;
  readonly keepalive: Keepalive;
  readonly authenticate: Authenticator;
  readonly #owner: Owner;
  #connection: Connection;
  #attemptedAtMs = 0;

  constructor({ authenticate, connection, pool }: FirstConnection, owner: Owner) {
    this.pace = new ReconnectPace(owner.options);
    this.pool = pool;
    this.#owner = owner;
    this.authenticate = authenticate;
    this.#connection = connection;
    const link = {
      isConnected: () => this.#connection.isOpen,
      heardAtMs: () => this.#connection.heardAtMs(),
      isMetered: () => owner.options.isMetered,
      ping: () => void this.#connection.ping(),
      drop: () => this.#connection.transport.end(SILENT_SERVER),
    };
    this.keepalive = new Keepalive(link, owner.options.bounds, systemClock);
  }

  get options(): ResolvedBusOptions {
    return this.#owner.options;
  }

  /** The open connection, or else the last one. */
  get connection(): Connection {
    return this.#connection;
  }

  /** Runs until the signal aborts, which also ends the connection. */
  async run(signal: AbortSignal): Promise<void> {
    using _ = onAbort(signal, () => this.#connection.transport.end());
    void this.keepalive.run(signal);
    while (true) {
      const connection = await this.#untilEnded(signal) ?? await this.#connectAgain(signal);
      if (connection === null || signal.aborted) return connection?.transport.end();
      this.#connection = connection;
      this.#owner.emit({ kind: "connected", server: addressOf(connection.server) });
    }
  }

  /**
   * Watches for a defect in {@link run}. Resolves with true if the reconnect loop has stalled, and with false when the
   * signal aborts.
   */
  untilStranded(signal: AbortSignal): Promise<boolean> {
    // An attempt takes at most one timeout per step. A server that the cluster has announced may be dialed twice, and
    // the login hooks and the login add a step each.
    const longestAttemptMs = (2 * CONNECT_STEPS.length + 2) * this.#owner.options.bounds.connectTimeoutMs;
    const watched = {
      activeAtMs: () => Math.max(this.#attemptedAtMs, this.#connection.transport.heardAtMs),
      longestRestMs: () => Math.max(longestAttemptMs, this.keepalive.longestSilenceMs) + this.pace.longestPauseMs,
    };
    return untilStranded(watched, systemClock, signal);
  }

  /**
   * Waits for the connection to end. If its server is cut off from the cluster, this ends the connection and returns a
   * connection to a working server. Otherwise it returns null.
   */
  async #untilEnded(signal: AbortSignal): Promise<Connection | null> {
    const connection = this.#connection;
    this.pool.onConnected(connection.server);
    connection.onServerError = (error) => this.#report(error);
    const successor = connection.info?.cluster ? await this.#watchServer(connection) : null;
    if (successor !== null) {
      const message = `Leaving NATS server ${connection.info?.server_name}: it is cut off from its cluster`;
      if (connection.isOpen) this.#owner.emit({ kind: "error", message });
      connection.transport.end();
    }
    await connection.ended;
    if (signal.aborted) return successor;
    this.keepalive.onDisconnected();
    this.pace.onDisconnected(connection.workedForMs);
    this.pool.announce(connection.server, connection.announced);
    if (this.pace.isGood(connection.workedForMs)) this.pool.startRound(connection.server);
    this.#owner.emit({ kind: "disconnected" });
    // Whatever used the old connection must see the outage before the next connection takes over.
    if (successor !== null) await pause(systemClock, 0, signal);
    return successor;
  }

  #watchServer(connection: Connection): Promise<Connection | null> {
    const ended = new AbortController();
    void connection.ended.then(() => ended.abort("the connection has ended"));
    return watchServer(connection, this, this.pace, ended.signal);
  }

  async #endCause(): Promise<EndCause> {
    const cause = causeOfEnd(await this.#connection.nats.closed());
    const { auth } = this.options;
    if (cause === "refused" && "source" in auth) auth.source?.onRefusal();
    return cause;
  }

  /** Tries one server after another until a login succeeds. Returns null once the signal has aborted. */
  async #connectAgain(signal: AbortSignal): Promise<Connection | null> {
    if (signal.aborted) return null;
    let cause = await this.#endCause();
    while (true) {
      await pause(systemClock, this.pace.reconnectMs(cause, this.pool.size), signal);
      if (signal.aborted) return null;
      const { options } = this.#owner;
      const timeoutMs = options.bounds.connectTimeoutMs;
      const attempt = { options, authenticate: this.authenticate, timeoutMs, isTimeoutPerStep: true, signal };
      this.#attemptedAtMs = systemClock.monotonicMs();
      this.#owner.emit({ kind: "reconnecting" });
      try {
        return await attemptConnection(this.pool.next(), attempt);
      } catch (error) {
        if (!(error instanceof BusConnectError)) throw error;
        cause = causeOfFailure(error, systemClock.monotonicMs() - this.#attemptedAtMs, timeoutMs);
        this.#report(isLoginRefusal(error.cause) ? error.cause : error);
      }
    }
  }

  #report(error: unknown): void {
    this.#owner.emit({ kind: isLoginRefusal(error) ? "auth-error" : "error", message: errorText(error) });
  }
}
