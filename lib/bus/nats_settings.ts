/**
 * How a program reaches NATS: the `nats` section of its configuration, and the connection options built from it. A
 * configuration never contains a secret, only the path of a file that does.
 *
 * @module
 */
import { type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import {
  accepts,
  type Decoded,
  decodeError,
  type Decoder,
  list,
  object,
  optional,
  refined,
} from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { absolutePath, shortText } from "../../contracts/core/formats.ts";
import type { Credential } from "../../contracts/membership/joining.ts";
import { NATS_CONNECT_TIMEOUT_MS, SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import { described } from "../../contracts/core/schema.ts";
import { serverUrl } from "../../contracts/devices/server_url.ts";
import {
  consumerNamePrefix,
  deliveryPrefix,
  HELP_DESK_INBOX_PREFIX,
  HELP_DESK_USER,
  inboxPrefix,
  READ_ONLY_DELIVERY_PREFIX,
} from "../../contracts/subjects.ts";
import type { BackoffOptions } from "../deadline.ts";
import type { DeviceKey } from "./device_key.ts";
import { readOnlyUser } from "./read_only.ts";

/** First interval between connection attempts, in ms. */
export const NATS_RECONNECT_MIN_MS = 500;
/** Longest backoff between connection attempts, in ms: an outage of hours must not become a stampede when it ends. */
export const NATS_RECONNECT_MAX_MS = 30_000;
/** The server's time to answer one request, in ms. Time that the answer spends in a queue is added: see `backlog.ts`. */
export const NATS_REQUEST_TIMEOUT_MS = 5_000;
/**
 * The ping interval, in ms. `keepalive.ts` expresses its times as multiples of it, and notices a half-dead link within
 * three intervals.
 */
export const NATS_PING_INTERVAL_MS = 20_000;
/** Unanswered pings after which a connection counts as dead. */
export const NATS_MAX_PINGS_OUT = 2;
/** A snapshot that makes no progress for this long is an error, in ms. */
export const SNAPSHOT_STALL_TIMEOUT_MS = 10_000;
/**
 * Interval between the server's heartbeats on an idle watch, in ms. Pings detect a dead connection; heartbeats detect a
 * lost consumer on a live connection, at the cost of one message per watch and device.
 */
export const WATCH_HEARTBEAT_MS = 30_000;
/**
 * How long a server may be without a leader before its clients look for another, in ms. An election takes 4 to 9 s. A
 * leader that has lost its quorum goes on answering for up to 20 s, and would attract the clients meanwhile.
 */
const LEADERLESS_MS = 20_000;
/** Maximum number of server URLs per configuration. */
export const NATS_SERVERS_MAX = 16;

const user = refined(shortText, (value, path) => {
  if (value === "") throw decodeError(path, `must be a user name of 1 to ${SHORT_TEXT_MAX_CHARS} characters`);
  return value;
});

const natsShape = described(
  "The NATS servers, and at most one login.",
  object({
    servers: described("The servers, which must all belong to one cluster.", list(serverUrl, NATS_SERVERS_MAX, 1)),
    user: described("The user to log in as. It needs passwordFile.", optional(user)),
    passwordFile: described("A file with the user's password.", optional(absolutePath)),
    tokenFile: described("A file with a token to log in with.", optional(absolutePath)),
    credentialsFile: described(
      "A NATS credentials file to log in with: a user's JWT and nkey seed.",
      optional(absolutePath),
    ),
    caFile: described(
      "CA certificates (PEM) in addition to the system's. Setting it makes TLS mandatory.",
      optional(absolutePath),
    ),
  }),
);

export type NatsSettings = Decoded<typeof natsShape>;

export const natsSettings: Decoder<NatsSettings> = refined(natsShape, (value, path) => {
  const { user, passwordFile, tokenFile, credentialsFile } = value;
  if ((user === undefined) !== (passwordFile === undefined)) {
    throw decodeError(`${path}.user`, "must be set together with passwordFile");
  }
  if ([user, tokenFile, credentialsFile].filter((login) => login !== undefined).length > 1) {
    throw decodeError(path, "has more than one login; use either user with passwordFile, tokenFile or credentialsFile");
  }
  return value;
});

export function natsAuth(settings: NatsSettings): BusAuth {
  const { user, passwordFile, tokenFile, credentialsFile } = settings;
  if (user !== undefined && passwordFile !== undefined) {
    return { kind: "password", user, password: { file: passwordFile } };
  }
  if (tokenFile !== undefined) return { kind: "token", token: { file: tokenFile } };
  if (credentialsFile !== undefined) return { kind: "credentials", credentials: { file: credentialsFile } };
  return { kind: "none" };
}

/** A file that must be accessible only to its owner and group. */
export interface SecretFile {
  /** The configuration field that names the file. */
  readonly field: string;
  readonly path: string;
}

/**
 * Lists the secret files that the settings name.
 *
 * @param field Path of the settings within the configuration
 */
export function natsSecretFiles(settings: NatsSettings, field = "nats"): SecretFile[] {
  return (["passwordFile", "tokenFile", "credentialsFile"] as const).flatMap((name) => {
    const path = settings[name];
    return path === undefined ? [] : [{ field: `${field}.${name}`, path }];
  });
}

/**
 * A secret, given directly or as a file. A file is reread for each connection, so the secret can be rotated in place.
 */
export type Secret = { readonly file: string } | { readonly value: string };

/** Hooks that let the supplier of a login prepare it before each attempt to connect, or skip that attempt. */
export interface LoginHooks {
  /** Awaited before each connection attempt, within its timeout. @throws {BusConnectError} to skip the attempt */
  beforeLogin(): Promise<void>;
  /** Called when the server has refused the login. */
  onRefusal(): void;
}

/** Supplies tokens that expire. */
export interface TokenSource extends LoginHooks {
  readonly token: string;
}

/** A device's own key, which the auth callout verifies. */
export interface KeyAuth {
  readonly kind: "key";
  readonly key: DeviceKey;
  readonly fleetId: string;
  readonly credential: Credential;
  readonly source?: LoginHooks;
}

export type BusAuth =
  | { readonly kind: "none" }
  | { readonly kind: "password"; readonly user: string; readonly password: Secret }
  | { readonly kind: "token"; readonly token: Secret }
  | { readonly kind: "token-source"; readonly source: TokenSource }
  | KeyAuth
  /** A NATS credentials file: a user JWT and its nkey seed. */
  | { readonly kind: "credentials"; readonly credentials: Secret };

/** The timeouts and intervals of a connection. Tests shorten the defaults. */
export interface BusBounds {
  readonly connectTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly reconnectMinMs: number;
  readonly reconnectMaxMs: number;
  readonly pingIntervalMs: number;
  readonly maxPingsOut: number;
  readonly snapshotStallMs: number;
  readonly watchHeartbeatMs: number;
  /**
   * How long a read waits for a cluster to elect a leader. The default of 0 suits programs that retry by themselves. If
   * it is set, the program also checks at connect time whether its server is cut off from the cluster, because it would
   * give up before `leaderlessMs` has passed.
   */
  readonly leaderWaitMs: number;
  readonly leaderlessMs: number;
}

/**
 * How a program finds out that its server is cut off from the cluster: it asks for the leader of a bucket, or, in the
 * system account, whether other servers answer.
 */
export type ServerCheck = BucketName | "peers";

/** How a server is reached: on its own port, or by WebSocket. */
export type Route = "nats" | "websocket";

/** The route that worked last, which is tried first. Each connection sets it. */
export interface LastRoute {
  route: Route;
}

export interface BusOptions {
  /** `nats://host:port`, `tls://host:port` or `wss://host:port/path`, all in the same cluster. */
  readonly servers: readonly string[];
  /** Name of the connection in the server's monitoring. */
  readonly name: string;
  readonly auth: BusAuth;
  /**
   * Set for a device: its inbox, consumer names and requests then stay within `devicePermissions`. Absent for a program
   * that may use all buckets.
   */
  readonly deviceId?: string;
  readonly tls?: {
    /** PEM roots, trusted in addition to the system's; reread for each connection. */
    readonly caFile?: string;
    /** Additional trusted roots, as PEM text. */
    readonly authorities?: readonly string[];
    /** Refuses a server without TLS. Default: true with a CA, or a `tls://` or `wss://` URL. */
    readonly required?: boolean;
  };
  /** Remembers the route that worked last. By default, each new bus starts with the route `nats`. */
  readonly lastRoute?: LastRoute;
  /**
   * How to check that a server reaches its cluster. The default is the bucket `resources`. Devices use another check.
   */
  readonly serverCheck?: ServerCheck;
  readonly bounds?: Partial<BusBounds>;
  /** Source of randomness in [0, 1) for pauses. Default `Math.random`. */
  readonly random?: () => number;
}

const DEFAULT_BOUNDS: BusBounds = {
  connectTimeoutMs: NATS_CONNECT_TIMEOUT_MS,
  requestTimeoutMs: NATS_REQUEST_TIMEOUT_MS,
  reconnectMinMs: NATS_RECONNECT_MIN_MS,
  reconnectMaxMs: NATS_RECONNECT_MAX_MS,
  pingIntervalMs: NATS_PING_INTERVAL_MS,
  maxPingsOut: NATS_MAX_PINGS_OUT,
  snapshotStallMs: SNAPSHOT_STALL_TIMEOUT_MS,
  watchHeartbeatMs: WATCH_HEARTBEAT_MS,
  leaderWaitMs: 0,
  leaderlessMs: LEADERLESS_MS,
};

/** The servers to dial, and the CAs to trust in addition to the system's. */
export interface Endpoints {
  readonly servers: readonly string[];
  readonly caFile: string | undefined;
  readonly authorities: readonly string[];
}

export function requiresTls({ authorities, caFile, servers }: Endpoints): boolean {
  return caFile !== undefined || authorities.length > 0 || servers.some((server) => !server.startsWith("nats:"));
}

/** {@link BusOptions} with defaults filled in and checked. */
export interface ResolvedBusOptions extends Endpoints {
  readonly name: string;
  readonly auth: BusAuth;
  readonly deviceId: string | undefined;
  readonly inboxPrefix: string;
  /** Prefix of the subjects that consumers deliver to. */
  readonly deliveryPrefix: string;
  readonly consumerNamePrefix: string;
  readonly tlsRequired: boolean;
  /** Whether the link is metered. `Bus.setMetered` sets it. */
  readonly isMetered: boolean;
  readonly lastRoute: LastRoute;
  readonly serverCheck: ServerCheck;
  readonly bounds: BusBounds;
  /** Delays between attempts to connect, reconnect or reopen a watch. */
  readonly backoff: Required<BackoffOptions>;
}

/** The inbox prefix of programs other than the agent. No device may subscribe below this prefix. */
export const PROGRAM_INBOX_PREFIX = "_INBOX_fleet";
const PROGRAM_CONSUMER_PREFIX = "fleet_";

/**
 * Validates the options and fills in their defaults.
 *
 * @throws {FleetError} `E_BUS_CONFIG` for an invalid URL, one with a login, or too few or too many servers
 */
export function resolveBusOptions(options: BusOptions): ResolvedBusOptions {
  const { servers, name, auth, deviceId, tls = {} } = options;
  if (servers.length === 0 || servers.length > NATS_SERVERS_MAX) {
    throw configError(`Cannot use ${servers.length} NATS servers: 1 to ${NATS_SERVERS_MAX} are allowed`);
  }
  for (const server of servers) {
    // The message omits the URL, which may contain a password.
    if (!accepts(serverUrl, server)) {
      throw configError("Cannot use a NATS server URL: expected nats://, tls:// or wss:// and a host, without a user");
    }
  }
  const bounds = { ...DEFAULT_BOUNDS, ...options.bounds };
  const isReadOnly = readOnlyUser(auth) !== undefined;
  const programDeliveries = isReadOnly ? READ_ONLY_DELIVERY_PREFIX : PROGRAM_INBOX_PREFIX;
  const isHelpDesk = auth.kind === "password" && auth.user === HELP_DESK_USER;
  const programInbox = isHelpDesk ? HELP_DESK_INBOX_PREFIX : PROGRAM_INBOX_PREFIX;
  const endpoints = { servers, caFile: tls.caFile, authorities: tls.authorities ?? [] };
  return {
    ...endpoints,
    name,
    auth,
    deviceId,
    inboxPrefix: deviceId === undefined ? programInbox : inboxPrefix(deviceId),
    deliveryPrefix: deviceId === undefined ? programDeliveries : deliveryPrefix(deviceId),
    consumerNamePrefix: deviceId === undefined ? PROGRAM_CONSUMER_PREFIX : consumerNamePrefix(deviceId),
    tlsRequired: tls.required ?? requiresTls(endpoints),
    isMetered: false,
    lastRoute: options.lastRoute ?? { route: "nats" },
    serverCheck: options.serverCheck ?? BUCKETS.resources,
    bounds,
    backoff: { minMs: bounds.reconnectMinMs, maxMs: bounds.reconnectMaxMs, random: options.random ?? Math.random },
  };
}

function configError(message: string): FleetError {
  return new FleetError(message, { code: "E_BUS_CONFIG", failureClass: "policy" });
}
