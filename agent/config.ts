/**
 * `agent.json`, the agent's configuration; `docs/reference/configuration.md` describes each setting. Secrets live in
 * separate files that only owner and group can open, never in the configuration, a URL or the command line.
 *
 * @module
 */
import { decodeError, type Decoder, flag, integer, object, oneOf, optional, refined } from "../contracts/core/codec.ts";
import { absolutePath, deviceId } from "../contracts/core/formats.ts";
import { fleetId } from "../contracts/membership/joining.ts";
import { HEARTBEAT_INTERVAL_MS, NATS_CONNECT_TIMEOUT_MS, NATS_RETRY_WINDOW_MS } from "../contracts/core/limits.ts";
import { type ManagedPaths, managedPaths } from "../contracts/core/managed_paths.ts";
import { described } from "../contracts/core/schema.ts";
import {
  NATS_PING_INTERVAL_MS,
  NATS_RECONNECT_MAX_MS,
  NATS_RECONNECT_MIN_MS,
  NATS_REQUEST_TIMEOUT_MS,
  natsSecretFiles,
  type NatsSettings,
  natsSettings,
  WATCH_HEARTBEAT_MS,
} from "../lib/bus/nats_settings.ts";
import { type Bounds, boundsDecoder } from "../lib/config/bounds.ts";
import { readConfig, requireSecrets } from "../lib/config/read_config.ts";
import { type IdentitySettings, identitySettings } from "../lib/identity/identity_settings.ts";
import { parseServiceKey } from "../lib/identity/token_request.ts";
import { LOG_LEVELS } from "../lib/log.ts";

/** How often the agent asks the updater for its state while an upgrade is in progress, in ms. */
export const UPDATER_POLL_ACTIVE_MS = 500;
/**
 * The slower interval at which the agent asks the updater for its state, in ms. It applies while a requested upgrade
 * waits to start. It also applies if the updater cannot notify the agent of changes.
 */
export const UPDATER_POLL_IDLE_MS = 5_000;
/** How often a startup step is retried while it waits for something outside the agent, such as NATS, in ms. */
export const STARTUP_RETRY_MS = 1_000;
/**
 * How often the agent checks whether a postponed upgrade request (an intent) can start, in ms. A change in the
 * updater's state triggers a check sooner.
 */
export const INTENT_RECHECK_MS = 15_000;
/**
 * How long the updater can be silent before the agent reports it unavailable, in ms. This leaves the updater time to
 * restart.
 */
export const UPDATER_AWAY_AFTER_MS = 15_000;
/** How often the agent rereads its device info document and the list of server addresses from NATS, in ms. */
export const STATUS_REREAD_MS = 30 * 60_000;
/**
 * If an agent loop hangs for this many ms, the agent stops pinging systemd's watchdog. The value exceeds every timeout
 * inside a loop.
 */
export const LOOP_STALL_MS = 2 * 60_000;
/** How often an idle loop must wake up, in ms, so that the watchdog does not mistake it for a hung one. */
export const LOOP_IDLE_MS = 90_000;
/** How long a graceful shutdown (a drain) waits for a change in progress, such as replacing a container, in ms. */
export const DRAIN_MUTATION_TIMEOUT_MS = 40_000;
/**
 * Interval between checks of the containers when nothing has changed, in ms. It is long because each check makes
 * systemd start Podman's API service.
 */
export const WORKLOAD_RESYNC_MS = 60_000;
/**
 * How long new containers must run for a change to succeed, in ms. A graceful shutdown of the agent waits for a change
 * in progress. So the shutdown can take this long, plus the time that a container takes to stop.
 */
export const CONTAINER_PROVEN_MS = 5_000;
/** Initial delay before retrying a failed container, in ms. */
export const WORKLOAD_RETRY_MIN_MS = 2_000;
/** Maximum delay before retrying a failed container, in ms. */
export const WORKLOAD_RETRY_MAX_MS = 5 * 60_000;
/** Maximum size of a container's log file, in bytes: a few days of output from a quiet program. */
export const CONTAINER_LOG_MAX_BYTES = 10 * 1_024 * 1_024;
/** Smallest configurable container log size, in bytes: enough for an error and its stack trace. */
const CONTAINER_LOG_MIN_BYTES = 64 * 1_024;
/** Number of unused images pulled by the agent that are kept for rollback. */
export const UNUSED_IMAGES_KEPT = 2;
/** Maximum number of pulled images that the agent keeps track of. */
export const FETCHED_IMAGES_MAX = 1_024;

const podman = object({
  enabled: described("Whether the agent runs deployments.", flag),
  socket: described(
    "Podman's socket. Default: that of the agent's user, /run/user/UID/podman/podman.sock.",
    optional(absolutePath),
  ),
  logMaxBytes: described(
    `The size limit of each container's log. Default ${CONTAINER_LOG_MAX_BYTES}. ` +
      "If logs.enabled is false, journald's limits normally apply instead.",
    optional(integer(CONTAINER_LOG_MIN_BYTES)),
  ),
  registryAuthFile: described(
    "Logins to private registries, as 'podman login --authfile' writes them. Only its owner and group may have access.",
    optional(absolutePath),
  ),
  unusedImages: described(
    `How many pulled images to keep after they fall out of use. Default ${UNUSED_IMAGES_KEPT}.`,
    optional(integer(0, FETCHED_IMAGES_MAX)),
  ),
});

/** The default timeouts and limits. The `bounds` setting in `agent.json` can lower them. */
export const DEFAULT_BOUNDS = {
  natsConnectTimeoutMs: NATS_CONNECT_TIMEOUT_MS,
  natsRetryWindowMs: NATS_RETRY_WINDOW_MS,
  natsRequestTimeoutMs: NATS_REQUEST_TIMEOUT_MS,
  natsReconnectMinMs: NATS_RECONNECT_MIN_MS,
  natsReconnectMaxMs: NATS_RECONNECT_MAX_MS,
  natsPingIntervalMs: NATS_PING_INTERVAL_MS,
  natsWatchHeartbeatMs: WATCH_HEARTBEAT_MS,
  heartbeatIntervalMs: HEARTBEAT_INTERVAL_MS,
  updaterPollActiveMs: UPDATER_POLL_ACTIVE_MS,
  updaterPollIdleMs: UPDATER_POLL_IDLE_MS,
  updaterAwayAfterMs: UPDATER_AWAY_AFTER_MS,
  startupRetryMs: STARTUP_RETRY_MS,
  intentRecheckMs: INTENT_RECHECK_MS,
  statusRereadMs: STATUS_REREAD_MS,
  drainMutationTimeoutMs: DRAIN_MUTATION_TIMEOUT_MS,
  loopStallMs: LOOP_STALL_MS,
  workloadResyncMs: WORKLOAD_RESYNC_MS,
  workloadRetryMinMs: WORKLOAD_RETRY_MIN_MS,
  workloadRetryMaxMs: WORKLOAD_RETRY_MAX_MS,
  containerProvenMs: CONTAINER_PROVEN_MS,
};

export type AgentBounds = Bounds<typeof DEFAULT_BOUNDS>;

/** Backoff after a failed NATS operation. */
export const NATS_RETRY = { minMs: NATS_RECONNECT_MIN_MS, maxMs: NATS_RECONNECT_MAX_MS };

const agentConfigShape = object({
  deviceId: described("The device's name in the fleet. Required, unless the device joins.", optional(deviceId)),
  join: described(
    "Joins with a token, instead of deviceId and a login.",
    optional(object({ fleetId: described("The fleet to join.", fleetId) })),
  ),
  nats: natsSettings,
  identity: described("Logs in with an access token from an OpenID issuer.", optional(identitySettings)),
  root: described(
    "A prefix of all managed paths, for simulating several devices on one machine.",
    optional(absolutePath),
  ),
  podman: described("Without this section, deployments fail with PodmanDisabled.", optional(podman)),
  logs: described(
    "Access to the device's logs.",
    optional(object({ enabled: described("Whether 'fleetctl logs' may read this device. By default it may.", flag) })),
  ),
  logLevel: described("The lowest level that is logged. Default info.", optional(oneOf(LOG_LEVELS))),
  bounds: optional(boundsDecoder(DEFAULT_BOUNDS)),
});

interface PodmanSettings {
  /** The path of Podman's socket. Undefined for the default socket of the agent's user. */
  readonly socket: string | undefined;
  readonly logMaxBytes: number;
  readonly registryAuthFile: string | undefined;
  readonly unusedImages: number;
}

/** The configuration with its defaults filled in. */
export interface AgentConfig {
  /**
   * The device's id. If the device uses a join token, the id is empty until the agent has read it from disk or received
   * it from the server.
   */
  readonly deviceId: string;
  /** Set if the device joins with a token, and logs in with its own key. */
  readonly join?: { readonly fleetId: string };
  readonly nats: NatsSettings;
  readonly identity?: IdentitySettings;
  /** Prefix of the paths of all files and directories that Harmony Fleet manages on the device; empty for none. */
  readonly root: string;
  readonly paths: ManagedPaths;
  /** The Podman settings. Null when the agent manages no workloads. */
  readonly podman: PodmanSettings | null;
  readonly logs: { readonly enabled: boolean };
  readonly logLevel: (typeof LOG_LEVELS)[number];
  readonly bounds: AgentBounds;
}

const withOneLogin = refined(agentConfigShape, (value) => {
  const [other] = natsSecretFiles(value.nats);
  if (value.join === undefined && value.deviceId === undefined) throw decodeError("deviceId", "is missing");
  const besideJoin = value.deviceId !== undefined ? "deviceId" : value.identity ? "identity" : other?.field;
  if (value.join !== undefined && besideJoin !== undefined) {
    throw decodeError("join", `gives the device its id and its login; remove either it or ${besideJoin}`);
  }
  if (value.identity === undefined || other === undefined) return value;
  throw decodeError("identity", `is a second login; remove either it or ${other.field}`);
});

/** Decodes `agent.json` and applies the defaults. */
export const agentConfig: Decoder<AgentConfig> = refined(withOneLogin, (value) => ({
  deviceId: value.deviceId ?? "",
  ...(value.join && { join: value.join }),
  nats: value.nats,
  ...(value.identity && { identity: value.identity }),
  root: value.root ?? "",
  paths: managedPaths(value.root),
  podman: value.podman?.enabled === true
    ? {
      socket: value.podman.socket,
      logMaxBytes: value.podman.logMaxBytes ?? CONTAINER_LOG_MAX_BYTES,
      registryAuthFile: value.podman.registryAuthFile,
      unusedImages: value.podman.unusedImages ?? UNUSED_IMAGES_KEPT,
    }
    : null,
  logs: value.logs ?? { enabled: true },
  logLevel: value.logLevel ?? "info",
  bounds: { ...DEFAULT_BOUNDS, ...value.bounds },
}));

/**
 * Loads the configuration and checks its secret files, so that wrong file permissions give a clear error at startup
 * instead of a failed login later.
 *
 * @param onUnknown Receives a line per unknown setting. These are not errors: after a rollback, the older agent must
 * accept a configuration written for the newer one
 * @throws {ConfigError} with every problem; of class `environment` if a file is missing or unreadable
 */
export async function loadConfig(path: string, onUnknown: (line: string) => void): Promise<AgentConfig> {
  const config = await readConfig(path, agentConfig, { onUnknown });
  const key = config.identity && { field: "identity.keyFile", path: config.identity.keyFile, check: parseServiceKey };
  await requireSecrets(path, key === undefined ? natsSecretFiles(config.nats) : [key]);
  return config;
}
