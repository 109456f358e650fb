/**
 * `agent.json`, the agent's configuration; `docs/agent.md` describes each setting. Secrets live in separate files that
 * only owner and group can open, never in the configuration, a URL or the command line.
 *
 * @module
 */
import { decodeError, type Decoder, flag, integer, object, oneOf, optional, refined } from "../contracts/codec.ts";
import { absolutePath, deviceId } from "../contracts/formats.ts";
import {
  CONTAINER_LOG_MAX_BYTES,
  CONTAINER_LOG_MIN_BYTES,
  CONTAINER_PROVEN_MS,
  DRAIN_MUTATION_TIMEOUT_MS,
  FETCHED_IMAGES_MAX,
  HEARTBEAT_INTERVAL_MS,
  INTENT_RECHECK_MS,
  LOOP_STALL_MS,
  NATS_CONNECT_TIMEOUT_MS,
  NATS_PING_INTERVAL_MS,
  NATS_RECONNECT_MAX_MS,
  NATS_RECONNECT_MIN_MS,
  NATS_REQUEST_TIMEOUT_MS,
  NATS_RETRY_WINDOW_MS,
  STARTUP_RETRY_MS,
  STATUS_REREAD_MS,
  UNUSED_IMAGES_KEPT,
  UPDATER_AWAY_AFTER_MS,
  UPDATER_POLL_ACTIVE_MS,
  UPDATER_POLL_IDLE_MS,
  WATCH_HEARTBEAT_MS,
  WORKLOAD_RESYNC_MS,
  WORKLOAD_RETRY_MAX_MS,
  WORKLOAD_RETRY_MIN_MS,
} from "../contracts/limits.ts";
import { type ManagedPaths, managedPaths } from "../contracts/managed_paths.ts";
import { natsSecretFiles, type NatsSettings, natsSettings } from "../lib/bus/nats_settings.ts";
import { type Bounds, boundsDecoder } from "../lib/config/bounds.ts";
import { readConfig, requireSecrets } from "../lib/config/read_config.ts";
import { type IdentitySettings, identitySettings } from "../lib/identity/identity_settings.ts";
import { parseServiceKey } from "../lib/identity/service_key.ts";
import { LOG_LEVELS } from "../lib/log.ts";

const podman = object({
  enabled: flag,
  /** Defaults to the rootless socket of the agent's user, `/run/user/UID/podman/podman.sock`. */
  socket: optional(absolutePath),
  /** Size limit of each container's log, if Podman logs to a file. */
  logMaxBytes: optional(integer(CONTAINER_LOG_MIN_BYTES)),
  /** Private registry logins, as written by `podman login --authfile`. */
  registryAuthFile: optional(absolutePath),
  /** How many pulled images to keep after they fall out of use. */
  unusedImages: optional(integer(0, FETCHED_IMAGES_MAX)),
});

/** The compiled limits, which `bounds` may lower. */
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
  deviceId,
  nats: natsSettings,
  identity: optional(identitySettings),
  root: optional(absolutePath),
  /** Disabled by default; deployments then fail with `PodmanDisabled`. */
  podman: optional(podman),
  logLevel: optional(oneOf(LOG_LEVELS)),
  bounds: optional(boundsDecoder(DEFAULT_BOUNDS)),
});

interface PodmanSettings {
  /** Undefined for the default socket of the agent's user. */
  readonly socket: string | undefined;
  readonly logMaxBytes: number;
  readonly registryAuthFile: string | undefined;
  readonly unusedImages: number;
}

/** The configuration with its defaults filled in. */
export interface AgentConfig {
  readonly deviceId: string;
  readonly nats: NatsSettings;
  readonly identity?: IdentitySettings;
  /** Prefix of all managed paths; empty for none. */
  readonly root: string;
  readonly paths: ManagedPaths;
  /** Null when the agent manages no workloads. */
  readonly podman: PodmanSettings | null;
  readonly logLevel: (typeof LOG_LEVELS)[number];
  readonly bounds: AgentBounds;
}

const withOneLogin = refined(agentConfigShape, (value) => {
  const [other] = natsSecretFiles(value.nats);
  if (value.identity === undefined || other === undefined) return value;
  throw decodeError("identity", `is a second login; remove either it or ${other.field}`);
});

/** Decodes `agent.json` and applies the defaults. */
export const agentConfig: Decoder<AgentConfig> = refined(withOneLogin, (value) => ({
  deviceId: value.deviceId,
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
  logLevel: value.logLevel ?? "info",
  bounds: { ...DEFAULT_BOUNDS, ...value.bounds },
}));

/**
 * Loads the configuration and checks its secret files, so that a wrong mode gives a clear error at startup instead of a
 * failed login later.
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
