/**
 * One connection to one server, from its login to its end. It never reconnects: `reconnector.ts` opens the next one.
 *
 * @module
 */
import type { Msg, NatsConnection, ServerInfo } from "@nats-io/nats-core";
import { systemClock } from "../../deadline.ts";
import { Backlog, type SilenceLimit } from "./backlog.ts";
import { errors } from "../nats_core.ts";
import type { ResolvedBusOptions } from "../nats_settings.ts";
import { type OutgoingRequest, RequestInbox } from "./request_inbox.ts";
import type { PoolServer } from "./server_pool.ts";
import { Timeouts } from "./timeouts.ts";
import type { BusTransport } from "../transport/transport.ts";

/**
 * How many request timeouts a device waits on a link that has stalled. A retry would not help there, because it could
 * not overtake the first request.
 */
const DEVICE_TIMEOUTS = 5;
/**
 * How many request timeouts a device waits for an answer from a server that is not in a cluster and still answers
 * pings. Such a server loses no request. But when a whole fleet reconnects, it answers reads only after the handshakes,
 * so the wait must outlast the time over which the devices reconnect.
 */
const SINGLE_SERVER_TIMEOUTS = 12;

/**
 * How long a device waits for an answer from a server that answers its pings. In a cluster, the request may have gone
 * to a server that has died, and only a second request can reach another server.
 */
export function deviceAnswerMs(timeoutMs: number, info: Pick<ServerInfo, "cluster" | "jetstream"> | undefined): number {
  const isSingleServer = info?.jetstream === true && !info.cluster;
  return isSingleServer ? timeoutMs * SINGLE_SERVER_TIMEOUTS : timeoutMs;
}

export interface LoggedIn {
  readonly server: PoolServer;
  readonly transport: BusTransport;
  readonly nats: NatsConnection;
  /** Whether the server sent a nonce. This is stored separately, because later updates of `info` have no nonce. */
  readonly gotNonce: boolean;
}

export class Connection implements LoggedIn {
  readonly server: PoolServer;
  readonly transport: BusTransport;
  readonly nats: NatsConnection;
  readonly gotNonce: boolean;
  /** Resolves when the connection has ended, and every call in flight has failed. */
  readonly ended: Promise<void>;
  /** Receives the errors that the server reports. */
  onServerError: (error: Error) => void = () => {};
  /** Called when the server reports that nobody has received a request. */
  onNoResponders: () => void = () => {};
  readonly #openedAtMs = systemClock.monotonicMs();
  readonly #isDevice: boolean;
  readonly #inbox: RequestInbox;
  readonly #backlog: Backlog;
  readonly #timeouts = new Timeouts();
  /** The `reject` function of each call in flight. */
  readonly #pending = new Set<(error: Error) => void>();
  #info: ServerInfo | undefined;
  #announced: readonly string[] | undefined;
  #overdueRequests = 0;

  constructor({ gotNonce, nats, server, transport }: LoggedIn, options: ResolvedBusOptions) {
    this.server = server;
    this.transport = transport;
    this.nats = nats;
    this.gotNonce = gotNonce;
    this.#isDevice = options.deviceId !== undefined;
    this.#inbox = new RequestInbox(nats, options.inboxPrefix);
    this.#backlog = new Backlog(this, systemClock);
    this.#info = nats.info;
    this.ended = transport.ended.then(() => this.#onEnd());
    void this.#followErrors();
  }

  get isOpen(): boolean {
    return this.transport.isOpen;
  }

  get isBacklogged(): boolean {
    return this.#overdueRequests > 0;
  }

  /**
   * What the server last said about itself. It is kept here, because the NATS package forgets it when the connection
   * ends.
   */
  get info(): ServerInfo | undefined {
    return this.nats.info ?? this.#info;
  }

  /**
   * The addresses that the server last announced for its cluster. Undefined if it has not said yet: a cluster announces its
   * servers only after the login, so a short connection may not have heard of them.
   */
  get announced(): readonly string[] | undefined {
    this.#noteAnnouncement();
    return this.#announced;
  }

  /** The time from the login until the server last sent anything. The silence before a timeout does not count. */
  get workedForMs(): number {
    return this.transport.heardAtMs - this.#openedAtMs;
  }

  /**
   * When the server last sent anything. While a device may still be uploading a large message, this returns the
   * estimated end of the upload instead, so that the upload does not count as silence.
   */
  heardAtMs(): number {
    const { heardAtMs, uploadsUntilMs } = this.transport;
    return this.#isDevice ? Math.max(heardAtMs, uploadsUntilMs) : heardAtMs;
  }

  /** Sends a ping. Resolves at the server's reply, or when the connection ends. */
  async ping(): Promise<void> {
    await this.call(() => this.flush()).catch(() => {});
  }

  /** Resolves when everything that has been sent has reached the server. */
  async flush(): Promise<void> {
    const flushed = this.nats.flush();
    const { uploadsUntilMs } = this.transport;
    await flushed;
    // The upload has finished, so the estimate of its end is dropped and the server's silence counts again. The
    // estimate stays if another large message has followed.
    if (this.transport.uploadsUntilMs === uploadsUntilMs) this.transport.uploadsUntilMs = 0;
  }

  /**
   * Calls a function of the NATS packages. A lost connection fails the call at once, whereas the packages would wait
   * for their timeout.
   */
  async call<T>(send: () => Promise<T>): Promise<T> {
    if (!this.isOpen) throw connectionLostError();
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    this.#pending.add(reject);
    try {
      send().then(resolve, reject);
      return await promise;
    } finally {
      this.#noteAnnouncement();
      this.#pending.delete(reject);
    }
  }

  /**
   * Sends a request and returns its answer. It fails when the connection ends, or when the timeout has passed and the
   * answer is not merely late: see `backlog.ts`.
   */
  async request(request: OutgoingRequest, timeoutMs: number): Promise<Msg> {
    if (!this.isOpen) throw connectionLostError();
    const outcome = Promise.withResolvers<Msg>();
    const forget = this.#inbox.send(request, outcome);
    let overdue: AbortController | undefined;
    const firstPingMs = timeoutMs / 2;
    const onOverdue = async () => {
      overdue = new AbortController();
      this.#overdueRequests++;
      const answerMs = this.#isDevice ? deviceAnswerMs(timeoutMs, this.info) : timeoutMs;
      await this.#backlog.untilLost(answerMs - firstPingMs, this.#silenceLimit(timeoutMs, firstPingMs), overdue.signal);
      this.#overdueRequests--;
      outcome.reject(new errors.TimeoutError());
    };
    this.#pending.add(outcome.reject);
    this.#timeouts.set(onOverdue, firstPingMs);
    try {
      return await outcome.promise;
    } catch (error) {
      if (error instanceof errors.NoRespondersError) this.onNoResponders();
      throw error;
    } finally {
      this.#noteAnnouncement();
      overdue?.abort("the request has ended");
      forget();
      this.#timeouts.clear(onOverdue);
      this.#pending.delete(outcome.reject);
    }
  }

  /** Waits until what the server has sent so far has arrived, or it has been silent for longer than `timeoutMs` allows. */
  async untilBacklogArrived(timeoutMs: number): Promise<void> {
    await this.#backlog.untilArrived(this.#silenceLimit(timeoutMs, timeoutMs));
  }

  /**
   * Remembers the addresses that the server has announced for its cluster. A server that is cut off announces only
   * itself, just when the client needs the others, so that announcement is ignored. The NATS package keeps only the
   * latest announcement, which is why this runs after every call.
   */
  #noteAnnouncement(): void {
    const { info } = this;
    if (info === undefined) return;
    const { cluster, connect_urls: addresses = [] } = info;
    if (!cluster || addresses.length > 1) this.#announced = addresses;
  }

  #silenceLimit(timeoutMs: number, waitedMs: number): SilenceLimit {
    const silenceMs = this.#isDevice ? timeoutMs * DEVICE_TIMEOUTS : timeoutMs;
    return { sinceMs: systemClock.monotonicMs() - waitedMs, silenceMs };
  }

  async #followErrors(): Promise<void> {
    for await (const status of this.nats.status()) {
      if (status.type !== "error") continue;
      const { error } = status;
      const isDenial = error instanceof errors.PermissionViolationError && error.operation === "publish";
      if (isDenial) this.#inbox.onPublishDenied(error.subject, error);
      this.onServerError(error);
    }
  }

  #onEnd(): void {
    this.#info = this.info;
    const error = connectionLostError();
    for (const reject of this.#pending) reject(error);
  }
}

function connectionLostError(): Error {
  return new Error("the connection was lost");
}
