/**
 * Connects to NATS: once, or again and again within a window; once connected, it reconnects for ever.
 *
 * @module
 */
import { compare, NatsConnectionImpl, parseSemVer, ProtocolHandler, TimeoutError } from "@nats-io/nats-core/internal";
import { errorText } from "../../contracts/errors.ts";
import { NATS_SERVER_VERSION_MIN } from "../../contracts/limits.ts";
import { READINESS_STEPS } from "../../contracts/readiness.ts";
import { backoffMs, type Clock, systemClock } from "../deadline.ts";
import { createAuthenticator } from "./authenticator.ts";
import { BusCore } from "./bus_core.ts";
import { BusConnectError, isLoginRefusal } from "./bus_error.ts";
import { NatsBus } from "./nats_bus.ts";
import { type BusOptions, resolveBusOptions, type ResolvedBusOptions } from "./nats_settings.ts";
import { type BusConnectionOptions, type DialContext, installTransport } from "./transport.ts";

/** A failed attempt, for STATUS and the log. */
export interface FailedAttempt {
  readonly error: BusConnectError;
  /** Counts from 1. */
  readonly attempt: number;
  /** Pause before the next one, in ms; null when the window leaves no time for it. */
  readonly retryInMs: number | null;
}

/** How long {@link connectBusWithin} tries: the last try begins at the end of the window, and takes no longer than another. */
export interface ConnectWindow {
  /** In ms. */
  readonly windowMs: number;
  /** Called after each failed attempt; must not throw. */
  readonly onAttempt?: (failed: FailedAttempt) => void;
  /** Ends it early; the call then throws the signal's reason. */
  readonly signal?: AbortSignal;
  /** Default {@link systemClock}. */
  readonly clock?: Clock;
}

/**
 * Tries every server once, in random order, each for at most the connect timeout (`Fleet agent upgrades, Limits`: 15 s).
 *
 * @param options Servers and credentials
 * @param signal Ends the attempt; the call then throws its reason
 * @throws {BusConnectError} of the server that came furthest
 * @throws {FleetError} `E_BUS_CONFIG` for options that no server makes right
 */
export async function connectBus(options: BusOptions, signal?: AbortSignal): Promise<NatsBus> {
  return new NatsBus(await connectCore(resolveBusOptions(options), signal, Number.POSITIVE_INFINITY, systemClock));
}

/**
 * Tries again and again until a window ends, with jittered pauses (`Fleet agent upgrades, Limits`: 3 min).
 *
 * @param options Servers and credentials
 * @param window How long, and whom to tell
 * @throws {BusConnectError} of the last attempt that the window's end did not cut short
 * @throws {FleetError} `E_BUS_CONFIG` for options that no server makes right
 */
export async function connectBusWithin(options: BusOptions, window: ConnectWindow): Promise<NatsBus> {
  const { windowMs, onAttempt, signal, clock = systemClock } = window;
  const resolved = resolveBusOptions(options);
  const { connectTimeoutMs, reconnectMinMs: minMs, reconnectMaxMs: maxMs } = resolved.bounds;
  const endMs = clock.monotonicMs() + windowMs;
  let told: BusConnectError | undefined;
  let isLast = false;
  for (let attempt = 1;; attempt++) {
    try {
      return new NatsBus(await connectCore(resolved, signal, isLast ? endMs + connectTimeoutMs : endMs, clock));
    } catch (error) {
      if (!(error instanceof BusConnectError)) throw error;
      const leftMs = endMs - clock.monotonicMs();
      // What the window cut short says only that it did: a login that was refused before that is what matters.
      told = leftMs <= 0 && !isLast ? told ?? error : error;
      if (leftMs <= 0 || isLast) {
        onAttempt?.({ error: told, attempt, retryInMs: null });
        throw told;
      }
      const pauseMs = backoffMs(attempt - 1, { minMs, maxMs, random: resolved.random });
      isLast = pauseMs >= leftMs;
      const retryInMs = Math.min(pauseMs, leftMs);
      onAttempt?.({ error: told, attempt, retryInMs });
      await clock.sleep(retryInMs, signal);
    }
  }
}

/**
 * Tries every server once, in random order.
 *
 * @param options Servers and credentials
 * @param signal Ends it; the call then throws its reason
 * @param endMs When it must be over, on the clock's monotonic scale
 * @param clock Measures it
 * @throws {BusConnectError} of the server that came furthest
 */
export async function connectCore(
  options: ResolvedBusOptions,
  signal: AbortSignal | undefined,
  endMs: number,
  clock: Clock,
): Promise<BusCore> {
  let furthest: BusConnectError | undefined;
  for (const [index, server] of shuffled(options.servers, options.random).entries()) {
    // Short of time each server has its share: the first one may be the one that does not answer.
    const shareMs = Math.ceil((endMs - clock.monotonicMs()) / (options.servers.length - index));
    const timeoutMs = Math.min(options.bounds.connectTimeoutMs, shareMs);
    if (furthest !== undefined && timeoutMs <= 0) break;
    try {
      return await connectTo(server, options, Math.max(1, timeoutMs), signal);
    } catch (error) {
      signal?.throwIfAborted();
      if (!(error instanceof BusConnectError)) throw error;
      if (furthest === undefined || stepIndex(error) >= stepIndex(furthest)) furthest = error;
    }
  }
  throw furthest;
}

function stepIndex(error: BusConnectError): number {
  return READINESS_STEPS.indexOf(error.step);
}

function shuffled<T>(items: readonly T[], random: () => number): T[] {
  return items.map((item) => ({ item, order: random() })).sort((a, b) => a.order - b.order).map(({ item }) => item);
}

async function connectTo(
  server: string,
  options: ResolvedBusOptions,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<BusCore> {
  signal?.throwIfAborted();
  installTransport();
  const lifetime = new AbortController();
  const onAbort = () => lifetime.abort(signal?.reason);
  signal?.addEventListener("abort", onAbort, { once: true });
  const { caFile, tlsRequired } = options;
  const context: DialContext = { signal: lifetime.signal, caFile, tlsRequired, step: "dns" };
  const pace = new ReconnectPace(options);
  try {
    const connection = newConnection(connectionOptions(server, options, timeoutMs, context, pace, () => {
      // The library hears of a refused login, but waits for its timeout when the server just hangs up.
      const { connectError, lastError } = connection.protocol;
      connectError?.(lastError ?? new Error("the server closed the connection"));
    }));
    await connection.protocol.dialLoop();
    await refuseOldServer(connection);
    // One server per attempt tells which step failed; all of them serve to reconnect.
    addServers(connection, options.servers);
    connection.options.timeout = options.bounds.connectTimeoutMs;
    const core = new BusCore(connection, options, lifetime);
    pace.begin(core);
    return core;
  } catch (error) {
    lifetime.abort();
    throw connectError(error, context, timeoutMs);
  } finally {
    signal?.removeEventListener("abort", onAbort);
  }
}

/** What the library's `connect` makes, before it dials: its handler is needed while it does. */
function newConnection(options: BusConnectionOptions): NatsConnectionImpl {
  const connection: NatsConnectionImpl = Reflect.construct(NatsConnectionImpl, [options]);
  connection.protocol = new ProtocolHandler(connection.options, connection);
  return connection;
}

/** Adds the configured servers to those that the first one has announced. */
function addServers(connection: NatsConnectionImpl, configured: readonly string[]): void {
  const { servers } = connection.protocol;
  const announced = servers.getServers().filter(({ gossiped }) => gossiped);
  connection.setServers([...configured]);
  for (const server of announced) if (servers.find(server) === undefined) servers.addServer(server.listen, true);
}

function connectionOptions(
  server: string,
  options: ResolvedBusOptions,
  timeoutMs: number,
  dialContext: DialContext,
  pace: ReconnectPace,
  onEnded: () => void,
): BusConnectionOptions {
  const { bounds } = options;
  return {
    servers: [server],
    name: options.name,
    authenticator: createAuthenticator(options.auth),
    inboxPrefix: options.inboxPrefix,
    timeout: timeoutMs,
    pingInterval: bounds.pingIntervalMs,
    maxPingOut: bounds.maxPingsOut,
    // Two refused logins in a row end a connection of this library unless it is told otherwise.
    ignoreAuthErrorAbort: true,
    maxReconnectAttempts: -1,
    // Pauses come from the handler, which alone can delay the first try after a loss as well.
    reconnectDelayHandler: () => 0,
    reconnectToServer: (servers) => ({ server: first(servers), delay: pace.nextPauseMs() }),
    noAsyncTraces: true,
    resolve: false,
    dialContext,
    onDialFailure: (error) => pace.dialFailed(error),
    onEnded,
  };
}

function first<T>(items: readonly T[]): T {
  const [item] = items;
  if (item === undefined) throw new Error("Cannot reconnect: no server is left");
  return item;
}

/** Pauses between the library's own attempts to reconnect: none before the first connection, then jittered. */
class ReconnectPace {
  readonly #options: ResolvedBusOptions;
  #core: BusCore | undefined;
  #failures = 0;

  constructor(options: ResolvedBusOptions) {
    this.#options = options;
  }

  /** From the first connection on. */
  begin(core: BusCore): void {
    this.#core = core;
    core.onStatus((status) => {
      if (status.kind === "connected") this.#failures = 0;
    });
  }

  nextPauseMs(): number {
    if (this.#core === undefined) return 0;
    const { bounds: { reconnectMinMs: minMs, reconnectMaxMs: maxMs }, random } = this.#options;
    return backoffMs(this.#failures++, { minMs, maxMs, random });
  }

  dialFailed(error: unknown): void {
    this.#core?.emit({ kind: "error", message: errorText(error) });
  }
}

async function refuseOldServer(connection: NatsConnectionImpl): Promise<void> {
  const version = connection.info?.version ?? "0.0.0";
  if (compare(parseSemVer(version), parseSemVer(NATS_SERVER_VERSION_MIN)) >= 0) return;
  await connection.close();
  throw new BusConnectError("nats", `Cannot use NATS server ${version}: want ${NATS_SERVER_VERSION_MIN} or newer`, {
    code: "E_BUS_SERVER_TOO_OLD",
  });
}

function connectError(error: unknown, context: DialContext, timeoutMs: number): unknown {
  if (error instanceof BusConnectError) return error;
  if (isLoginRefusal(error)) {
    return new BusConnectError("nats", `Cannot log in to NATS: ${errorText(error)}`, {
      code: "E_BUS_AUTH",
      cause: error,
    });
  }
  const why = error instanceof TimeoutError ? `no answer within ${timeoutMs} ms` : errorText(error);
  return new BusConnectError(context.step, `Cannot connect to NATS: ${why}`, { cause: error });
}
