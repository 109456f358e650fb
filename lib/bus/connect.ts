/**
 * Connects to NATS, once or with retries. An established connection reconnects forever.
 *
 * @module
 */
import { errorText } from "../../contracts/errors.ts";
import { NATS_SERVER_VERSION_MIN } from "../../contracts/limits.ts";
import { isWebSocketUrl } from "../../contracts/server_url.ts";
import { onAbort } from "../async.ts";
import { type Clock, systemClock } from "../deadline.ts";
import { createAuthenticator } from "./authenticator.ts";
import { BusCore, isLoginRefusal } from "./bus_core.ts";
import { BusConnectError, CONNECT_STEPS, type ConnectStep } from "./bus_error.ts";
import { hostOf } from "./dial.ts";
import { Keepalive } from "./keepalive.ts";
import { NatsBus } from "./nats_bus.ts";
import { errors, isOlderVersion, NatsClient } from "./nats_core.ts";
import { type BusBounds, type BusOptions, resolveBusOptions, type ResolvedBusOptions } from "./nats_settings.ts";
import { type EndCause, ReconnectPace } from "./reconnect_pace.ts";
import { ServerOrder } from "./server_order.ts";
import { type BusConnectionOptions, BusTransport } from "./transport.ts";

/** The longest delay of a timer, in ms. The package cannot turn its pings off. */
const NEVER_MS = 2 ** 31 - 1;

/** A failed attempt, for STATUS and the log. */
export interface FailedAttempt {
  readonly error: BusConnectError;
  /** Counts from 1. */
  readonly attempt: number;
  /** Null after the last attempt. */
  readonly retryInMs: number | null;
}

export interface ConnectWindow {
  /** The last attempt starts when this time is up, and may take one more connect timeout. */
  readonly windowMs: number;
  /** Called after each failed attempt; must not throw. */
  readonly onAttempt?: (failed: FailedAttempt) => void;
  /** Aborts the call, which then throws the signal's reason. */
  readonly signal?: AbortSignal;
  readonly clock?: Clock;
}

/**
 * Tries every server once, each for at most the connect timeout.
 *
 * @param signal Aborts the call, which then throws the signal's reason
 * @throws {BusConnectError} from the attempt that got furthest
 * @throws {FleetError} `E_BUS_CONFIG` for invalid options
 */
export async function connectBus(options: BusOptions, signal?: AbortSignal): Promise<NatsBus> {
  return await connectToAny(resolveBusOptions(options), signal, Number.POSITIVE_INFINITY, systemClock);
}

/**
 * Retries with jittered backoff until the window ends.
 *
 * @throws {BusConnectError} from the last attempt that the end of the window did not cut short
 * @throws {FleetError} `E_BUS_CONFIG` for invalid options
 */
export async function connectBusWithin(options: BusOptions, window: ConnectWindow): Promise<NatsBus> {
  const { windowMs, onAttempt, signal, clock = systemClock } = window;
  const resolved = resolveBusOptions(options);
  const pace = new ReconnectPace(resolved);
  const endMs = clock.monotonicMs() + windowMs;
  let reported: BusConnectError | undefined;
  let isLast = false;
  for (let attempt = 1;; attempt++) {
    const startedMs = clock.monotonicMs();
    try {
      return await connectToAny(resolved, signal, isLast ? endMs + resolved.bounds.connectTimeoutMs : endMs, clock);
    } catch (error) {
      if (!(error instanceof BusConnectError)) throw error;
      const leftMs = endMs - clock.monotonicMs();
      // An attempt that was cut short only reports a timeout. The error before it, such as a refused login, says more.
      reported = leftMs <= 0 && !isLast ? reported ?? error : error;
      if (leftMs <= 0 || isLast) {
        onAttempt?.({ error: reported, attempt, retryInMs: null });
        throw reported;
      }
      const cause = endCause(error.cause, error.step, clock.monotonicMs() - startedMs, resolved.bounds);
      const retryInMs = Math.min(pace.retryMs(cause), leftMs);
      isLast = retryInMs === leftMs;
      onAttempt?.({ error: reported, attempt, retryInMs });
      await clock.sleep(retryInMs, signal);
    }
  }
}

/** @param endMs Deadline on the monotonic clock */
async function connectToAny(
  options: ResolvedBusOptions,
  signal: AbortSignal | undefined,
  endMs: number,
  clock: Clock,
): Promise<NatsBus> {
  const progress = (error: BusConnectError) => CONNECT_STEPS.indexOf(error.step);
  let furthest: BusConnectError | undefined;
  const servers = new ServerOrder(options.lastRoute).shuffled(options.servers, options.backoff.random);
  for (const [index, server] of servers.entries()) {
    // When time is short, each server gets a share, so an unresponsive one cannot use it all up.
    const shareMs = Math.ceil((endMs - clock.monotonicMs()) / (options.servers.length - index));
    const timeoutMs = Math.min(options.bounds.connectTimeoutMs, shareMs);
    if (furthest !== undefined && timeoutMs <= 0) break;
    try {
      return await connectTo(server, options, Math.max(1, timeoutMs), signal);
    } catch (error) {
      signal?.throwIfAborted();
      if (!(error instanceof BusConnectError)) throw error;
      if (furthest === undefined || progress(error) >= progress(furthest)) furthest = error;
    }
  }
  throw furthest;
}

/** Dials a single server, so that a failure can name its step. Reconnects then use all of them. */
async function connectTo(
  server: string,
  options: ResolvedBusOptions,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<NatsBus> {
  signal?.throwIfAborted();
  const { bounds } = options;
  const order = new ServerOrder(options.lastRoute);
  const lifetime = new AbortController();
  using _ = onAbort(signal, () => lifetime.abort(signal?.reason));
  const tokens = "source" in options.auth ? options.auth.source : undefined;
  let step: ConnectStep = "nats";
  let dialed = server;
  let dialedMs = 0;
  let core: BusCore | undefined;
  let gotNonce = false;
  try {
    const authenticate = createAuthenticator(options.auth);
    const connectionOptions: BusConnectionOptions = {
      servers: [server],
      name: options.name,
      authenticator: (nonce) => {
        gotNonce = Boolean(nonce);
        return authenticate(nonce);
      },
      inboxPrefix: options.inboxPrefix,
      timeout: timeoutMs,
      pingInterval: options.deviceId === undefined ? bounds.pingIntervalMs : NEVER_MS,
      maxPingOut: bounds.maxPingsOut,
      // By default the package gives up after two refused logins in a row.
      ignoreAuthErrorAbort: true,
      maxReconnectAttempts: -1,
      // Only `reconnectToServer` can also delay the first attempt, which keeps a fleet from reconnecting all at once.
      reconnectDelayHandler: () => 0,
      reconnectToServer: (servers) => {
        const next = order.next(servers);
        if (next === undefined) throw new Error("Cannot reconnect: no server is left");
        dialed = next.src;
        const cause = endCause(client.takeServerError(), step, systemClock.monotonicMs() - dialedMs, bounds);
        if (cause === "refused") tokens?.onRefusal();
        return { server: next, delay: core?.pace.reconnectMs(cause, servers.length) ?? 0 };
      },
      noAsyncTraces: true,
      // The transport resolves names.
      resolve: false,
      dialContext: () => {
        const { authorities, caFile, servers, tlsRequired } = core?.options ?? options;
        const configured = [server, ...servers].find((url) => servers.includes(url) && !isWebSocketUrl(url));
        const onStep = (next: ConnectStep) => step = next;
        return {
          signal: lifetime.signal,
          authorities,
          caFile,
          tlsRequired,
          onStep,
          configuredHost: hostOf(configured ?? server),
        };
      },
      beforeDial: async () => {
        dialedMs = systemClock.monotonicMs();
        await tokens?.beforeLogin();
      },
      onDialFailure: (error) => core?.emit({ kind: "error", message: errorText(error) }),
      onHangUp: () => client.abortLogin(),
    };
    const client = new NatsClient(connectionOptions, newTransport);
    await client.dial();
    await refuseOldServer(client);
    client.configureReconnect(options.servers, bounds.connectTimeoutMs);
    core = new BusCore(client, options, lifetime);
    order.onConnected(server);
    core.onStatus(({ kind }) => kind === "connected" && order.onConnected(dialed));
    core.gotNonce = gotNonce;
    if (options.deviceId !== undefined) keepDeviceAlive(client, core);
    return new NatsBus(core);
  } catch (error) {
    lifetime.abort();
    if (isLoginRefusal(error)) tokens?.onRefusal();
    throw connectError(error, step, timeoutMs);
  }
}

function keepDeviceAlive(client: NatsClient, core: BusCore): void {
  const closed = new AbortController();
  void client.connection.closed().then(() => closed.abort());
  // While the package reconnects, its transport is that of the next attempt.
  let transport = client.transport as BusTransport;
  const link = {
    isConnected: () => client.connected && client.transport === transport,
    heardAtMs: () => transport.heardAtMs,
    isMetered: () => core.options.isMetered,
    ping: () => void client.connection.flush().catch(() => {}),
    drop: () => transport.disconnect(),
  };
  const keepalive = core.keepalive = new Keepalive(link, core.options.bounds, systemClock);
  core.onStatus(({ kind }) => {
    if (kind === "connected") transport = client.transport as BusTransport;
    if (kind === "disconnected") keepalive.onDisconnected();
  });
  void keepalive.run(closed.signal);
}

function endCause(error: unknown, step: ConnectStep, tookMs: number, bounds: BusBounds): EndCause {
  if (error instanceof errors.UserAuthenticationExpiredError) return "expired";
  if (isLoginRefusal(error)) return "refused";
  // Half, because the server's own timeouts end such an attempt before ours does.
  return ["tls", "websocket", "nats"].includes(step) && tookMs > bounds.connectTimeoutMs / 2 ? "stalled" : "other";
}

function newTransport(): BusTransport {
  return new BusTransport();
}

async function refuseOldServer({ connection }: NatsClient): Promise<void> {
  const version = connection.info?.version ?? "0.0.0";
  if (!isOlderVersion(version, NATS_SERVER_VERSION_MIN)) return;
  await connection.close();
  const message = `Cannot use NATS server ${version}: ${NATS_SERVER_VERSION_MIN} or newer is required`;
  throw new BusConnectError("nats", message, { code: "E_BUS_SERVER_TOO_OLD" });
}

function connectError(cause: unknown, step: ConnectStep, timeoutMs: number): BusConnectError {
  if (cause instanceof BusConnectError) return cause;
  if (isLoginRefusal(cause)) {
    return new BusConnectError("nats", `Cannot log in to NATS: ${errorText(cause)}`, { code: "E_BUS_AUTH", cause });
  }
  const hop = step === "proxy" ? " from the proxy" : step === "websocket" ? " to the WebSocket upgrade" : "";
  const why = cause instanceof errors.TimeoutError ? `no answer${hop} within ${timeoutMs} ms` : errorText(cause);
  return new BusConnectError(step, `Cannot connect to NATS: ${why}`, { cause });
}
