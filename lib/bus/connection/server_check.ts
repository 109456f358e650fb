/**
 * Asks a server of a cluster whether it can reach the other servers. A server that is cut off from the others still
 * accepts logins and answers pings, so each login sends a request that it is permitted to send, and that needs the rest
 * of the cluster.
 *
 * A timeout is no reason to leave the server, because it may come from a slow link or an overloaded cluster, which more
 * handshakes would only harm. The price is that a device waits until the server has closed a route that went silent.
 *
 * @module
 */
import { type BucketName, BUCKETS, deviceKey } from "../../../contracts/buckets.ts";
import { API_PREFIX, CONNZ_SUBJECT, keySubject, streamName } from "../../../contracts/subjects.ts";
import { type ApiError, NO_LEADER_CODES } from "../bus_error.ts";
import type { Connection } from "./connection.ts";
import { errors, headers } from "../nats_core.ts";
import type { ResolvedBusOptions } from "../nats_settings.ts";

/**
 * The result of checking a server. `leaderless`: the server says that it reaches no leader, which is also true during
 * an election. `unknown`: there was no answer, as on a slow link or from an overloaded cluster. `denied`: this login
 * may not ask.
 */
export type ServerState = "working" | "leaderless" | "unknown" | "denied";

interface Answer {
  readonly error?: ApiError;
  readonly cluster?: { readonly leader?: string };
}

/** Checks whether the connection's server reaches its cluster. It never throws, and changes nothing on the server. */
export async function checkServer(connection: Connection, options: ResolvedBusOptions): Promise<ServerState> {
  const { bounds: { requestTimeoutMs }, deviceId, serverCheck } = options;
  try {
    if (deviceId !== undefined) return stateOf(await sendRefusedWrite(connection, deviceId, requestTimeoutMs));
    if (serverCheck === "peers") return await hasPeer(connection, requestTimeoutMs) ? "working" : "leaderless";
    return stateOf(await askAboutBucket(connection, serverCheck, requestTimeoutMs));
  } catch (error) {
    if (error instanceof errors.NoRespondersError) return "leaderless";
    return error instanceof errors.PermissionViolationError ? "denied" : "unknown";
  }
}

/**
 * Interprets the answer to a check. An error that is not about the leader, such as a missing bucket, comes from a
 * leader and so proves that the server reaches one.
 */
function stateOf({ cluster, error }: Answer): ServerState {
  if (error !== undefined) return NO_LEADER_CODES.has(error.err_code ?? 0) ? "leaderless" : "working";
  return cluster !== undefined && !cluster.leader ? "leaderless" : "working";
}

/**
 * Checks for a leader with the permissions of a device. Any replica answers a device's reads, but only a leader
 * receives its writes. This write expects a stream that does not exist, so the leader refuses it without storing or
 * replicating anything.
 */
async function sendRefusedWrite(connection: Connection, deviceId: string, timeoutMs: number): Promise<Answer> {
  const expectation = headers();
  expectation.set("Nats-Expected-Stream", "none");
  const subject = keySubject(BUCKETS.deviceHeartbeat, deviceKey(deviceId));
  return (await connection.request({ subject, headers: expectation }, timeoutMs)).json();
}

async function askAboutBucket(connection: Connection, bucket: BucketName, timeoutMs: number): Promise<Answer> {
  return (await connection.request({ subject: `${API_PREFIX}.STREAM.INFO.${streamName(bucket)}` }, timeoutMs)).json();
}

/**
 * Whether at least two servers of the cluster answer a request about their connections. The request names one
 * connection id, so that the servers need not list all connections.
 */
function hasPeer(connection: Connection, timeoutMs: number): Promise<boolean> {
  return connection.call(async () => {
    const until = { strategy: "count", maxMessages: 2, maxWait: timeoutMs } as const;
    const answers = await connection.nats.requestMany(CONNZ_SUBJECT, JSON.stringify({ cid: 1 }), until);
    return (await Array.fromAsync(answers)).length === 2;
  });
}
