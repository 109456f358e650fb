/**
 * A program's access to NATS across reconnects, with bounded requests, typed errors and status events. Buckets and
 * readers are built on it.
 *
 * @module
 */
import type { Msg, NatsConnection, ServerInfo } from "@nats-io/nats-core";
import { type BucketName, BUCKETS, deviceKey } from "../../../contracts/buckets.ts";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { isWebSocketUrl } from "../../../contracts/devices/server_url.ts";
import { API_PREFIX, DEVICE_API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import { withDeadline } from "../../deadline.ts";
import { type ApiError, apiError, busError } from "../bus_error.ts";
import { errors } from "../nats_core.ts";
import { type Endpoints, requiresTls, type ResolvedBusOptions } from "../nats_settings.ts";
import type { BusStatus } from "../port.ts";
import { isAlwaysRefused, ReadOnlyError, readOnlyUser } from "../read_only.ts";
import type { ReconnectPace } from "../connection/reconnect_pace.ts";
import { type FirstConnection, Reconnector } from "../connection/reconnector.ts";
import type { OutgoingRequest } from "../connection/request_inbox.ts";

interface BusRequest extends OutgoingRequest {
  /** The action, for error messages: "read device-info/device-1". */
  readonly what: string;
  /** Whether the request is a write. A write that gets no answer has an unknown outcome. */
  readonly isWrite?: boolean;
  /** How long the server may take to answer. A slow link prolongs the wait. Defaults to `bounds.requestTimeoutMs`. */
  readonly timeoutMs?: number | undefined;
}

type ApiAnswer = Readonly<Record<string, unknown>> & { readonly error?: ApiError };

export class BusCore {
  /** The current options. {@link setEndpoints} replaces this object. */
  options: ResolvedBusOptions;
  /**
   * The buckets whose leader this login may not read from. The set is cleared at each disconnect, since permissions can
   * change.
   */
  readonly leaderReadsDenied = new Set<BucketName>();
  readonly #reconnector: Reconnector;
  readonly #lifetime = new AbortController();
  readonly #listeners = new Set<(status: BusStatus) => void>();
  #apiPrefix: string | null = null;

  constructor(first: FirstConnection, options: ResolvedBusOptions) {
    this.options = options;
    this.#reconnector = new Reconnector(first, this);
    this.onStatus(({ kind }) => kind === "disconnected" && this.leaderReadsDenied.clear());
    void this.#reconnector.run(this.closing);
    void this.#giveUpIfStranded();
  }

  /** Aborted by {@link close}; ends dials, watches and snapshots. */
  get closing(): AbortSignal {
    return this.#lifetime.signal;
  }

  /** The NATS package's connection. Each reconnect replaces it, and its subscriptions end with it. */
  get connection(): NatsConnection {
    return this.#reconnector.connection.nats;
  }

  get connected(): boolean {
    return this.#reconnector.connection.isOpen;
  }

  get isBacklogged(): boolean {
    return this.#reconnector.connection.isBacklogged;
  }

  get pace(): ReconnectPace {
    return this.#reconnector.pace;
  }

  /** What the server last said about itself, also during an outage. */
  get serverInfo(): ServerInfo | undefined {
    return this.#reconnector.connection.info;
  }

  /** Whether the server sent a nonce at the login. */
  get gotNonce(): boolean {
    return this.#reconnector.connection.gotNonce;
  }

  /** Whether the server belongs to a cluster, where buckets have leaders and replicas. */
  get clustered(): boolean {
    return Boolean(this.serverInfo?.cluster);
  }

  get loginInClear(): boolean {
    const { auth } = this.options;
    // An nkey login sends only a signature, which cannot be replayed.
    const sendsSecret = auth.kind === "password" || auth.kind === "token" || auth.kind === "token-source";
    return sendsSecret && this.connected && this.#reconnector.connection.transport.inClear;
  }

  get isWebSocket(): boolean {
    return isWebSocketUrl(this.#reconnector.connection.server.url);
  }

  setEndpoints(endpoints: Endpoints): void {
    const { authorities, caFile, servers } = endpoints;
    this.#reconnector.pool.configure(servers);
    const tlsRequired = this.options.tlsRequired || requiresTls(endpoints);
    this.options = { ...this.options, authorities, caFile, servers, tlsRequired };
  }

  onStatus(listener: (status: BusStatus) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  emit(status: BusStatus): void {
    if (this.closing.aborted) return;
    for (const listener of this.#listeners) listener(status);
  }

  /**
   * Closes the bus if its reconnect loop has stalled. The daemons start over when they see `closed`: the agent and the
   * auth callout exit, and the other programs open a new connection.
   */
  async #giveUpIfStranded(): Promise<void> {
    if (!await this.#reconnector.untilStranded(this.closing)) return;
    this.emit({ kind: "closed" });
    await this.close();
  }

  /**
   * Throws unless the bus is connected.
   *
   * @throws {FleetError} `E_BUS_CLOSED`, `E_BUS_UNREACHABLE`
   */
  requireConnected(what: string): void {
    if (this.closing.aborted) throw busError("E_BUS_CLOSED", `Cannot ${what}: the connection is closed`);
    if (!this.connected) throw busError("E_BUS_UNREACHABLE", `Cannot ${what}: not connected to NATS`);
  }

  /**
   * Calls a function of the NATS packages. While disconnected it sends nothing, so the caller knows that the call had
   * no effect. A lost connection fails the call at once.
   *
   * @throws {FleetError} one of the codes listed in `port.ts`
   */
  async call<T>(what: string, send: () => Promise<T>, isWrite = false): Promise<T> {
    this.requireConnected(what);
    try {
      return await this.#reconnector.connection.call(send);
    } catch (error) {
      throw this.#toBusError(error, what, isWrite);
    }
  }

  /** Sends a request and returns its answer. It fails as {@link call} does. */
  async request(request: BusRequest): Promise<Msg> {
    const { subject, what, isWrite = false, timeoutMs = this.options.bounds.requestTimeoutMs } = request;
    const viewer = readOnlyUser(this.options.auth);
    if (viewer !== undefined && isAlwaysRefused(subject)) throw new ReadOnlyError(what, viewer);
    this.requireConnected(what);
    this.expectAnswer();
    try {
      return await this.#reconnector.connection.request(request, timeoutMs);
    } catch (error) {
      throw this.#toBusError(error, what, isWrite);
    }
  }

  /** Announces a message that should be answered, so that a metered link is soon found dead if nothing comes. */
  expectAnswer(): void {
    this.#reconnector.keepalive.expectAnswer();
  }

  /** Sends a ping and returns at once. When the reply arrives, the keepalive counts it as a sign of life. */
  ping(): void {
    this.expectAnswer();
    void this.#reconnector.connection.ping();
  }

  /**
   * Waits until what the server has sent so far has arrived. A reader calls this after `timeoutMs` without a message,
   * because the messages that it expects may be queued behind others.
   */
  untilBacklogArrived(timeoutMs: number): Promise<void> {
    return this.#reconnector.connection.untilBacklogArrived(timeoutMs);
  }

  #toBusError(error: unknown, what: string, isWrite: boolean): FleetError {
    const failure = requestError(error, what, isWrite);
    const viewer = readOnlyUser(this.options.auth);
    return viewer !== undefined && failure.code === "E_BUS_AUTH" ? new ReadOnlyError(what, viewer) : failure;
  }

  /** Sends a request to one of the server's JSON APIs, and throws if the answer is an error. */
  async apiCall(subject: string, body: unknown, what: string, timeoutMs?: number): Promise<ApiAnswer> {
    const data = body === null ? "" : JSON.stringify(body);
    const answer = parseJsonAnswer(await this.request({ subject, what, data, timeoutMs }), what);
    if (answer.error) throw apiError(answer.error, what);
    return answer;
  }

  /** Reads the newest value or deletion from any replica; null if there is none. See {@link searchSubject}. */
  async directGet(bucket: BucketName, filter: string | undefined): Promise<{ message: Msg; revision: number } | null> {
    const what = `read ${bucket}/${filter ?? ">"}`;
    const message = await this.request({ subject: directGetSubject(await this.apiPrefix(), bucket, filter), what });
    const code = message.headers?.code ?? 0;
    if (code === 404) return null;
    if (code !== 0) throw busError("E_BUS_REJECTED", `Cannot ${what}: ${message.headers?.status}`);
    const revision = Number(message.headers?.get("Nats-Sequence"));
    if (Number.isSafeInteger(revision) && revision > 0) return { message, revision };
    throw busError("E_BUS_REJECTED", `Cannot ${what}: the answer has no revision`);
  }

  /**
   * The prefix of the JetStream API. The devices' account imports the API under its own prefix, but a development server
   * without accounts has only the standard one. A device finds out which by reading its own device info.
   */
  async apiPrefix(): Promise<string> {
    const { deviceId } = this.options;
    if (deviceId === undefined) return API_PREFIX;
    if (this.#apiPrefix !== null) return this.#apiPrefix;
    for (const prefix of [DEVICE_API_PREFIX, API_PREFIX]) {
      const subject = directGetSubject(prefix, BUCKETS.deviceInfo, deviceKey(deviceId));
      try {
        await this.request({ subject, what: "find the JetStream API" });
        this.#apiPrefix = prefix;
        return prefix;
      } catch (error) {
        if (!isFleetError(error, "E_BUS_NO_BUCKET") && !isFleetError(error, "E_BUS_AUTH")) throw error;
      }
    }
    // Neither prefix worked, probably because the bucket does not exist yet. Do not cache this guess, so that the next
    // call tries again.
    return DEVICE_API_PREFIX;
  }

  flush(timeoutMs: number): Promise<void> {
    const what = "flush to NATS";
    const flush = () => this.call(what, () => this.#reconnector.connection.flush());
    return withDeadline(timeoutMs, what, flush, { code: "E_BUS_TIMEOUT" });
  }

  async close(): Promise<void> {
    if (this.closing.aborted) return;
    if (this.connected) await this.flush(this.options.bounds.requestTimeoutMs).catch(() => {});
    this.#lifetime.abort(busError("E_BUS_CLOSED", "The connection to NATS is closed"));
    await this.connection.closed();
  }
}

/**
 * The subject that matches a key, a filter, or else the whole bucket. The server answers a bare `>` without searching
 * its keys.
 */
export function searchSubject(bucket: BucketName, filter: string | undefined): string {
  return filter === undefined ? ">" : keySubject(bucket, filter);
}

function directGetSubject(apiPrefix: string, bucket: BucketName, filter: string | undefined): string {
  return `${apiPrefix}.DIRECT.GET.${streamName(bucket)}.${searchSubject(bucket, filter)}`;
}

/**
 * Parses a server's answer.
 *
 * @throws {FleetError} `E_BUS_REJECTED` unless the message is a JSON object
 */
export function parseJsonAnswer(message: Msg, what: string): ApiAnswer {
  try {
    const answer = message.json<unknown>();
    if (typeof answer === "object" && answer !== null) return answer as ApiAnswer;
  } catch {
    // Invalid JSON is reported by the error below.
  }
  throw busError("E_BUS_REJECTED", `Cannot ${what}: the server's answer is not a JSON object`);
}

function isCausedBy(error: unknown, kind: new (...args: never[]) => Error): boolean {
  return error instanceof kind || (error instanceof Error && isCausedBy(error.cause, kind));
}

function requestError(error: unknown, what: string, isWrite: boolean): FleetError {
  if (error instanceof FleetError) return error;
  if (isCausedBy(error, errors.PermissionViolationError)) {
    return busError("E_BUS_AUTH", `Cannot ${what}: the server denied permission`, error);
  }
  if (isCausedBy(error, errors.NoRespondersError)) {
    return busError("E_BUS_NO_BUCKET", `Cannot ${what}: there is no such bucket, or no JetStream`, error);
  }
  // The NATS package checks a message's size before it sends anything.
  if (isCausedBy(error, errors.InvalidArgumentError)) {
    return busError("E_BUS_TOO_LARGE", `Cannot ${what}: the message exceeds the server's max_payload`, error);
  }
  if (isWrite) return busError("E_BUS_UNKNOWN_OUTCOME", `Cannot ${what}: no answer, so the outcome is unknown`, error);
  if (isCausedBy(error, errors.TimeoutError)) return busError("E_BUS_TIMEOUT", `Cannot ${what}: no answer`, error);
  return busError("E_BUS_UNREACHABLE", `Cannot ${what}: ${errorText(error)}`, error);
}
