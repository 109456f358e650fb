/**
 * Finds and closes the connections of other clients, with a login to the system account.
 *
 * @module
 */
import { CONNZ_SUBJECT } from "../../../contracts/subjects.ts";
import { type BusCore, parseJsonAnswer } from "../messaging/bus_core.ts";
import { apiError } from "../bus_error.ts";

export const kickSubject = (serverId: string) => `$SYS.REQ.SERVER.${serverId}.KICK`;

/** How long to wait for the servers' answers, in ms. A silent server delays the result by this much. */
const ANSWERS_WAIT_MS = 1_500;
const CLUSTER_SERVERS_MIN = 3;

export interface ClientConnection {
  readonly serverId: string;
  readonly cid: number;
  /** Whether the auth callout admitted this client. False if the user is in the server's own configuration. */
  readonly isFromCallout: boolean;
}

export interface Connections {
  readonly found: readonly ClientConnection[];
  /** Whether every server has answered. */
  readonly isComplete: boolean;
}

interface Connz {
  readonly server_id: string;
  readonly connections: readonly { readonly cid: number; readonly issuer_key?: string }[];
}

/**
 * Asks all servers for the open connections of one user.
 *
 * @param user A password's user, or the `name` that a callout gave the login
 */
export function findConnections(core: BusCore, account: string, user: string): Promise<Connections> {
  const what = `find the connections of ${user}`;
  const servers = core.clustered ? Math.max(CLUSTER_SERVERS_MIN, core.options.servers.length) : 1;
  return core.call(what, async () => {
    const request = JSON.stringify({ auth: true, acc: account, user });
    const until = { strategy: "count", maxMessages: servers, maxWait: ANSWERS_WAIT_MS } as const;
    const messages = await Array.fromAsync(await core.connection.requestMany(CONNZ_SUBJECT, request, until));
    const found = messages.flatMap((message) => {
      const { data, error } = parseJsonAnswer(message, what);
      if (error) throw apiError(error, what);
      const { connections, server_id: serverId } = data as Connz;
      return connections.map(({ cid, issuer_key }) => ({ serverId, cid, isFromCallout: issuer_key !== undefined }));
    });
    return { found, isComplete: messages.length === servers };
  });
}

/**
 * Asks a server to close a client's connection. The answer is ignored, because it is an error if the client has already
 * left. Call {@link findConnections} again to see whether the client is gone.
 */
export async function kick(core: BusCore, { cid, serverId }: ClientConnection): Promise<void> {
  const data = JSON.stringify({ cid });
  await core.request({ subject: kickSubject(serverId), what: "close a connection", data, timeoutMs: ANSWERS_WAIT_MS });
}
