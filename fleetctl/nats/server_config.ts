/**
 * The complete configuration of one NATS server, as a pure function of the plan and the secrets.
 *
 * @module
 */
import { BUCKET_SPECS, bucketMaxBytes, type BucketSpec } from "../../contracts/buckets.ts";
import { CLUSTER_SYNC_INTERVAL_S, LOGIN_TIMEOUT_MS, NATS_CONTROL_LINE_BYTES } from "../../contracts/core/limits.ts";
import { HELP_DESK_USER } from "../../contracts/subjects.ts";
import { helpDeskPermissions } from "../../fleet/requests/help_desk_login.ts";
import {
  ACCOUNTS,
  EVICTOR_PERMISSIONS,
  EVICTOR_USER,
  fleetAccounts,
  type FleetUsers,
  namedUsers,
  NONCE_USER,
  operatorPermissions,
  REGISTRY_USER,
  registryPermissions,
  type ServerAccount,
  type ServerUser,
  USERS,
} from "./accounts.ts";
import { address, hasCallout, type Plan, serverName } from "./plan.ts";

/** `max_connections` is never set below this number, which is the NATS server's default. */
const SERVER_CONNECTIONS_MIN = 65_536;
/**
 * The server's storage limits are this many times what the buckets reserve, so that a later version can add buckets.
 */
const SERVER_STORAGE_FACTOR = 2;
/**
 * How long NATS waits on a write to a slow client before disconnecting it, in s. The default of 10 s is too short: the
 * largest deployment takes 35 s to send at 32 kbit/s, and longer during an image pull. Tests through a local proxy do
 * not show this, because the proxy buffers the whole message.
 */
const WRITE_DEADLINE_S = 300;

export interface ServerSecrets {
  readonly passwords: Readonly<Record<keyof typeof USERS, string>>;
  /**
   * The passwords of two NATS users of the auth callout. The callout accesses join tokens and device keys as
   * `registry`, and disconnects revoked devices as `evictor`. Both are undefined if the fleet does not use an auth
   * callout.
   */
  readonly registry: string | undefined;
  readonly evictor: string | undefined;
  /** The password with which the team's dashboard asks for logs and restarts, if it may. */
  readonly helpDesk?: string | undefined;
  readonly admins: readonly ServerUser[];
  readonly viewers?: readonly ServerUser[];
  readonly devices: FleetUsers["devices"];
  /** The public signing key (`issuer`) and public encryption key (`xkey`) of the auth callout. */
  readonly callout: { readonly issuer: string; readonly xkey: string };
}

export type ServerConfig = ReturnType<typeof serverConfig>;

/**
 * Builds the configuration of one NATS server.
 *
 * @param index The server's position in the plan
 */
export function serverConfig(plan: Plan, secrets: ServerSecrets, index: number) {
  const name = serverName(index);
  const file = (base: string) => `${plan.targetDir}/${name}/${base}`;
  const [host = "", listen = ""] = [plan.host[index], plan.listen[index] ?? plan.listen[0]];
  const clustered = plan.host.length > 1;
  const timeout = LOGIN_TIMEOUT_MS / 1_000;
  const tls = { cert_file: file("cert.pem"), key_file: file("key.pem"), timeout };
  const accounts = allAccounts(secrets);
  // NATS checks the passwords of these users itself. It passes every other login to the auth callout, even if the
  // password is correct.
  const auth_users = Object.values(accounts).flatMap(({ users }) => namedUsers(users).map(({ user }) => user));
  return {
    server_name: name,
    listen: address(listen, plan.port),
    // Allow two connections per device: during an agent upgrade, the new agent opens a second one to test itself.
    max_connections: Math.max(SERVER_CONNECTIONS_MIN, 2 * plan.fleetSize),
    max_control_line: NATS_CONTROL_LINE_BYTES,
    // `ping_interval` is left out on purpose, and so keeps its default of two minutes. The ping is about half of a
    // metered device's traffic at rest, but it keeps the carrier's NAT from dropping the connection.
    write_deadline: `${WRITE_DEADLINE_S}s`,
    tls,
    // The WebSocket listener uses TLS even behind a reverse proxy, so that no login crosses a network unencrypted. It
    // is not restricted to devices, because `fleetctl` and a remote `fleet-operator` might need it too.
    ...(plan.websocketPort !== undefined &&
      { websocket: { listen: address(listen, plan.websocketPort), tls, handshake_timeout: `${timeout}s` } }),
    jetstream: {
      store_dir: `${plan.dataDir}/${name}`,
      max_file_store: storageBytes("file", plan.fleetSize),
      max_memory_store: storageBytes("memory", plan.fleetSize),
      sync_interval: clustered ? `${CLUSTER_SYNC_INTERVAL_S}s` : "always",
    },
    ...(clustered && {
      // Announce only one address. By default, a server announces all of its addresses. If it were then cut off from
      // the cluster, clients would mistake that list for the list of all servers, and forget the others.
      client_advertise: address(host, plan.port),
      cluster: {
        name: "fleet",
        listen: address(listen, plan.routePort),
        advertise: address(host, plan.routePort),
        routes: plan.host.toSpliced(index, 1).map((other) => `nats://${address(other, plan.routePort)}`),
        // Any peer with a certificate from the cluster's CA is accepted without a password. That is safe because this
        // CA signs certificates only for the cluster's own servers.
        tls: {
          cert_file: file("node-cert.pem"),
          key_file: file("node-key.pem"),
          ca_file: file("node-ca.pem"),
          verify: true,
          timeout,
        },
      },
    }),
    authorization: {
      timeout,
      ...(hasCallout(plan) && { auth_callout: { ...secrets.callout, account: ACCOUNTS.callout, auth_users } }),
    },
    system_account: ACCOUNTS.system,
    accounts,
  };
}

function allAccounts(
  { passwords, registry, evictor, helpDesk, admins, viewers = [], devices }: ServerSecrets,
): Record<string, ServerAccount> {
  const login = (role: keyof typeof USERS) => ({ user: USERS[role], password: passwords[role] });
  const registryUsers = registry === undefined
    ? []
    : [{ user: REGISTRY_USER, password: registry, permissions: registryPermissions() }];
  const evictors = evictor === undefined
    ? []
    : [{ user: EVICTOR_USER, password: evictor, permissions: EVICTOR_PERMISSIONS }];
  const helpDesks = helpDesk === undefined
    ? []
    : [{ user: HELP_DESK_USER, password: helpDesk, permissions: helpDeskPermissions() }];
  return {
    [ACCOUNTS.system]: { users: [login("system"), ...evictors] },
    [ACCOUNTS.callout]: { users: [login("callout")] },
    ...(registry !== undefined && { [ACCOUNTS.joining]: { users: [NONCE_USER] } }),
    ...fleetAccounts({
      programs: [
        ...admins,
        { ...login("operator"), permissions: operatorPermissions() },
        ...registryUsers,
        ...helpDesks,
      ],
      viewers: [login("dashboard"), ...viewers],
      devices,
    }),
  };
}

function storageBytes(storage: BucketSpec["storage"], fleetSize: number): number {
  const buckets = BUCKET_SPECS.filter((bucket) => bucket.storage === storage);
  return SERVER_STORAGE_FACTOR * buckets.reduce((sum, bucket) => sum + bucketMaxBytes(bucket, fleetSize), 0);
}

/** Renders a configuration as the text of `nats.conf`, whose format is a superset of JSON. */
export function configText(config: object): string {
  const settings = Object.entries(config).map(([name, value]) => `${name}: ${JSON.stringify(value, null, 2)}\n`);
  return `# Written by "fleetctl nats init", which overwrites any changes. Contains passwords.\n${settings.join("")}`;
}

/**
 * Reads one setting from a `nats.conf` that {@link configText} generated. Undefined if the setting is missing, or has
 * been edited into something other than JSON.
 */
export function settingIn<Name extends keyof ServerConfig>(text: string, name: Name): ServerConfig[Name] | undefined {
  const [, json = ""] = new RegExp(`^${name}: ({\\s[^]*?^}|.*)`, "m").exec(text) ?? [];
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}
