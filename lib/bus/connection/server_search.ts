/**
 * Finds a working server for a client whose own server is cut off from its cluster.
 *
 * A client cannot tell such a server from a cluster without a quorum, where no server would do better. So it keeps its
 * connection until a second connection has proven that another server works.
 *
 * @module
 */
import type { Authenticator } from "@nats-io/nats-core";
import { onAbort, pause, WakeUp } from "../../async.ts";
import { systemClock } from "../../deadline.ts";
import { attemptConnection, isLoginRefusal } from "./attempt.ts";
import { BusConnectError } from "../bus_error.ts";
import type { Connection } from "./connection.ts";
import type { ResolvedBusOptions } from "../nats_settings.ts";
import type { ReconnectPace } from "./reconnect_pace.ts";
import { checkServer } from "./server_check.ts";
import type { ServerPool } from "./server_pool.ts";

/** How many times per `leaderlessMs` a program checks that its server has a leader. By default that is every 5 s. */
const CHECKS_PER_WAIT = 4;

interface Client {
  /**
   * The connection options. They are read again for each attempt to connect, because the servers and CAs can change.
   */
  readonly options: ResolvedBusOptions;
  readonly pool: ServerPool;
  readonly authenticate: Authenticator;
}

/**
 * Watches a connection to a cluster until its server has been without a leader for longer than an election takes, and
 * another server works.
 *
 * @param signal Must abort when the connection ends
 * @returns the connection to that other server; null once the signal has aborted, or if the login may not check
 */
export async function watchServer(
  current: Connection,
  client: Client,
  pace: ReconnectPace,
  signal: AbortSignal,
): Promise<Connection | null> {
  const { bounds: { leaderlessMs }, deviceId } = client.options;
  const noResponders = new WakeUp(systemClock);
  current.onNoResponders = () => noResponders.wake();
  while (!signal.aborted) {
    if (deviceId === undefined) {
      // Programs other than the agent poll their server, because some send no request for hours, and they are few.
      await pause(systemClock, leaderlessMs / CHECKS_PER_WAIT, signal);
      const state = await checkServer(current, client.options);
      if (state === "denied") return null;
      if (state !== "leaderless") continue;
    } else {
      // Devices are too many to poll. A device waits until a heartbeat or another request finds no responder.
      await noResponders.untilWoken(signal);
    }
    for (let searches = 0;; searches++) {
      await pause(systemClock, pace.searchMs(leaderlessMs, searches), signal);
      if (await checkServer(current, client.options) !== "leaderless") break;
      const found = await findWorkingServer(current, client, signal);
      if (found !== null) return found;
    }
    // Discard the wake-up from requests that failed during the loop above, so that they do not trigger another check.
    await noResponders.pause(0, signal);
  }
  return null;
}

/**
 * Switches to a working server at once if the current server has no leader. This is for commands, which cannot wait for
 * an election first.
 *
 * @returns the connection to use
 */
export async function leaveIfCutOff(
  current: Connection,
  client: Client,
  signal: AbortSignal | undefined,
): Promise<Connection> {
  if (!current.info?.cluster || await checkServer(current, client.options) !== "leaderless") return current;
  const found = await findWorkingServer(current, client, signal);
  if (found !== null) current.transport.end();
  return found ?? current;
}

/**
 * Tries the other servers until one accepts or refuses the login. Stopping there means that a cluster without a quorum
 * sees at most one login for each search. The next search begins with another server.
 *
 * @returns a connection to that server if it works, or else null
 */
async function findWorkingServer(
  current: Connection,
  client: Client,
  signal: AbortSignal | undefined,
): Promise<Connection | null> {
  const { authenticate, options, pool } = client;
  const timeoutMs = options.bounds.connectTimeoutMs;
  // Several addresses can lead to one server, and one address, such as that of a load balancer, to several servers.
  const avoidedServerId = current.info?.server_id;
  pool.announce(current.server, current.announced);
  pool.startRound(current.server);
  for (let left = pool.size; left > 0 && !signal?.aborted; left--) {
    try {
      const attempt = {
        options,
        authenticate,
        timeoutMs,
        isTimeoutPerStep: options.deviceId !== undefined,
        avoidedServerId,
        signal,
      };
      return await keepIfWorking(await attemptConnection(pool.next(), attempt), options, signal);
    } catch (error) {
      if (!(error instanceof BusConnectError)) throw error;
      if (isLoginRefusal(error.cause)) break;
    }
  }
  return null;
}

async function keepIfWorking(
  connection: Connection,
  options: ResolvedBusOptions,
  signal: AbortSignal | undefined,
): Promise<Connection | null> {
  using _ = onAbort(signal, () => connection.transport.end());
  if (await checkServer(connection, options) === "working") return connection;
  connection.transport.end();
  return null;
}
