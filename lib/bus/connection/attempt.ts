/**
 * One attempt to connect to one server and log in. First connections and reconnects both use it.
 *
 * @module
 */
import type { Authenticator, NatsConnection } from "@nats-io/nats-core";
import { errorText } from "../../../contracts/core/errors.ts";
import { NATS_SERVER_VERSION_MIN } from "../../../contracts/core/limits.ts";
import { isWebSocketUrl } from "../../../contracts/devices/server_url.ts";
import { onAbort, untilAborted } from "../../async.ts";
import { BusConnectError, type ConnectStep, SERVER_FULL_REGEXP, ServerFullError } from "../bus_error.ts";
import { Connection } from "./connection.ts";
import {
  dial,
  dialAnnounced,
  type DialContext,
  type Dialed,
  dialTargetOf,
  dialWebSocket,
  hostOf,
} from "../transport/dial.ts";
import { errors, isOlderVersion, logIn } from "../nats_core.ts";
import type { ResolvedBusOptions } from "../nats_settings.ts";
import type { EndCause } from "./reconnect_pace.ts";
import type { PoolServer } from "./server_pool.ts";
import { BusTransport } from "../transport/transport.ts";

interface AttemptOptions {
  readonly options: ResolvedBusOptions;
  readonly authenticate: Authenticator;
  readonly timeoutMs: number;
  /**
   * Whether each step of connecting gets the whole timeout. Aborting an attempt that is making progress would waste the
   * handshake that a slow link or an overloaded server has just completed.
   */
  readonly isTimeoutPerStep?: boolean;
  /** The id of a server to avoid. Connecting fails if the server's greeting has this id. */
  readonly avoidedServerId?: string | undefined;
  readonly signal: AbortSignal | undefined;
}

/**
 * Dials one server and logs in.
 *
 * @returns a connection that may already have ended again
 * @throws {BusConnectError} with the step that failed, also if the signal aborts
 */
export async function attemptConnection(server: PoolServer, attempt: AttemptOptions): Promise<Connection> {
  const { avoidedServerId, isTimeoutPerStep = false, options, timeoutMs } = attempt;
  const hooks = "source" in options.auth ? options.auth.source : undefined;
  const ending = new AbortController();
  const { signal } = ending;
  using _ = onAbort(attempt.signal, () => ending.abort(attempt.signal?.reason));
  const startTimer = () => setTimeout(() => ending.abort(new errors.TimeoutError()), timeoutMs);
  let timer = startTimer();
  let step: ConnectStep = "nats";
  const onStep = (next: ConnectStep) => {
    step = next;
    if (!isTimeoutPerStep) return;
    clearTimeout(timer);
    timer = startTimer();
  };
  try {
    if (hooks !== undefined) await untilAborted(hooks.beforeLogin(), signal);
    const { authorities, caFile, tlsRequired } = options;
    const dialed = await dialServer(server, { authorities, avoidedServerId, caFile, tlsRequired, onStep, signal });
    onStep("nats");
    return await logInTo(server, new BusTransport(dialed), attempt, signal);
  } catch (error) {
    if (isLoginRefusal(error)) hooks?.onRefusal();
    throw connectError(signal.aborted ? signal.reason : error, server, step, timeoutMs);
  } finally {
    clearTimeout(timer);
  }
}

/** Opens a connection to one server, without logging in. */
export function dialServer({ announcedBy, url }: PoolServer, context: DialContext): Promise<Dialed> {
  if (isWebSocketUrl(url)) return dialWebSocket(url, context);
  if (announcedBy === undefined) return dial(dialTargetOf(url), context);
  return dialAnnounced(dialTargetOf(url), hostOf(announcedBy), context);
}

async function logInTo(
  server: PoolServer,
  transport: BusTransport,
  { authenticate, options }: AttemptOptions,
  signal: AbortSignal,
): Promise<Connection> {
  using _ = onAbort(signal, () => transport.end());
  let gotNonce = false;
  const authenticator: Authenticator = (nonce) => {
    gotNonce = Boolean(nonce);
    return authenticate(nonce);
  };
  try {
    const nats = await logIn(transport, { authenticator, inboxPrefix: options.inboxPrefix, name: options.name });
    refuseOldServer(nats);
    return new Connection({ server, transport, nats, gotNonce }, options);
  } catch (error) {
    transport.end();
    // If the connection ends without a message from the server, the NATS package always says "connection refused". The
    // transport knows the real reason.
    throw error instanceof errors.ConnectionError ? new Error(await transport.ended) : error;
  }
}

function refuseOldServer({ info }: NatsConnection): void {
  // There is no `info` if the connection has ended already.
  if (info === undefined || !isOlderVersion(info.version, NATS_SERVER_VERSION_MIN)) return;
  const message = `Cannot use NATS server ${info.version}: ${NATS_SERVER_VERSION_MIN} or newer is required`;
  throw new BusConnectError("nats", message, { code: "E_BUS_SERVER_TOO_OLD" });
}

function connectError(cause: unknown, server: PoolServer, step: ConnectStep, timeoutMs: number): BusConnectError {
  if (cause instanceof ServerFullError || SERVER_FULL_REGEXP.test(errorText(cause))) {
    return new ServerFullError(new URL(server.url).host);
  }
  if (cause instanceof BusConnectError) return cause;
  if (isLoginRefusal(cause)) {
    return new BusConnectError("nats", `Cannot log in to NATS: ${errorText(cause)}`, { code: "E_BUS_AUTH", cause });
  }
  const hops: Partial<Record<ConnectStep, string>> = {
    proxy: " from the proxy",
    websocket: " to the WebSocket upgrade",
  };
  const isTimeout = cause instanceof errors.TimeoutError;
  const why = isTimeout ? `no answer${hops[step] ?? ""} within ${timeoutMs} ms` : errorText(cause);
  return new BusConnectError(step, `Cannot connect to NATS: ${why}`, { cause });
}

export function isLoginRefusal(error: unknown): boolean {
  return error instanceof errors.AuthorizationError || error instanceof errors.UserAuthenticationExpiredError;
}

/**
 * Classifies why a connection has ended.
 *
 * @param error The last error that the server sent on the connection, if any
 */
export function causeOfEnd(error: unknown): EndCause {
  if (error instanceof errors.UserAuthenticationExpiredError) return "expired";
  return isLoginRefusal(error) ? "refused" : "other";
}

export function causeOfFailure({ cause, step }: BusConnectError, tookMs: number, timeoutMs: number): EndCause {
  if (isLoginRefusal(cause)) return causeOfEnd(cause);
  // An attempt counts as stalled after only half the timeout, because the server's own timeouts end a stalled attempt
  // before the client's timeout does.
  return ["tls", "websocket", "nats"].includes(step) && tookMs > timeoutMs / 2 ? "stalled" : "other";
}
