/**
 * Finds and closes the connections of other clients, with a login to the system account.
 *
 * @module
 */
import { CONNZ_SUBJECT } from "../../../contracts/subjects.ts";
import { type BusCore, parseJsonAnswer } from "../messaging/bus_core.ts";
import { apiError } from "../bus_error.ts";

export const kickSubject = (serverId: string) => `$SYS.REQ.SERVER.${serverId}.KICK`;

/** How long a silent server holds up the answers of the others, in ms. */
const ANSWERS_WAIT_MS = 1_500;
const CLUSTER_SERVERS_MIN = 3;

export interface ClientConnection {
  readonly serverId: string;
  readonly cid: number;
  /** False if the server's own configuration has the user. */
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

/** @param user A password's user, or the `name` that a callout gave the login */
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

/** Ignores the answer, which is an error if the client has left already. Look again to see whether it is gone. */
export async function kick(core: BusCore, { cid, serverId }: ClientConnection): Promise<void> {
  const data = JSON.stringify({ cid });
  await core.request({ subject: kickSubject(serverId), what: "close a connection", data, timeoutMs: ANSWERS_WAIT_MS });
}
