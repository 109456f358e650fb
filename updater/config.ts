/**
 * `updater.json`, the updater's configuration.
 *
 * @module
 */
import { type Decoded, flag, object, oneOf, optional, text } from "../contracts/codec.ts";
import { absolutePath, deviceId } from "../contracts/formats.ts";
import {
  ACCOUNT_NAME_MAX_CHARS,
  APT_DOWNLOAD_TIMEOUT_MS,
  APT_FETCH_RETRY_MS,
  APT_LOCK_TIMEOUT_MS,
  APT_REFRESH_TIMEOUT_MS,
  APT_UPGRADE_TIMEOUT_MS,
  HTTPS_CONNECT_TIMEOUT_MS,
  HTTPS_REQUEST_TIMEOUT_MS,
  PROBE_TIMEOUT_MS,
  REBOOT_RETRY_MS,
  REBOOT_RETRY_WINDOW_MS,
  ROLLBACK_RETRY_MAX_MS,
  ROLLBACK_RETRY_MIN_MS,
  SERVICE_RESTART_DELAY_MS,
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
  SOCKET_READ_TIMEOUT_MS,
} from "../contracts/limits.ts";
import { boundsDecoder } from "../lib/config/bounds.ts";

const accountName = text({
  what: "a user or group name",
  maxChars: ACCOUNT_NAME_MAX_CHARS,
  pattern: /^[a-z_][a-z0-9_-]*$/,
});

/** The compiled limits, which `bounds` may lower. */
export const DEFAULT_BOUNDS = {
  connectTimeoutMs: HTTPS_CONNECT_TIMEOUT_MS,
  requestTimeoutMs: HTTPS_REQUEST_TIMEOUT_MS,
  probeTimeoutMs: PROBE_TIMEOUT_MS,
  stopTimeoutMs: SERVICE_STOP_TIMEOUT_MS,
  startTimeoutMs: SERVICE_START_TIMEOUT_MS,
  restartDelayMs: SERVICE_RESTART_DELAY_MS,
  rollbackRetryMinMs: ROLLBACK_RETRY_MIN_MS,
  rollbackRetryMaxMs: ROLLBACK_RETRY_MAX_MS,
  socketReadTimeoutMs: SOCKET_READ_TIMEOUT_MS,
  aptRefreshTimeoutMs: APT_REFRESH_TIMEOUT_MS,
  aptFetchRetryMs: APT_FETCH_RETRY_MS,
  aptDownloadTimeoutMs: APT_DOWNLOAD_TIMEOUT_MS,
  aptUpgradeTimeoutMs: APT_UPGRADE_TIMEOUT_MS,
  aptLockTimeoutMs: APT_LOCK_TIMEOUT_MS,
  rebootRetryWindowMs: REBOOT_RETRY_WINDOW_MS,
  rebootRetryMs: REBOOT_RETRY_MS,
};

const bounds = boundsDecoder(DEFAULT_BOUNDS);
/** Lowered bounds, in ms. */
export type UpdaterBounds = Decoded<typeof bounds>;

export const updaterConfig = object({
  /** The one device whose attempts are accepted. */
  deviceId,
  /** `systemd`: units on a device. `process`: the updater supervises the agent itself. */
  services: object({ kind: oneOf(["systemd", "process"]) }),
  /**
   * The user that runs the agent and the self-test under `process`; defaults to the updater's. Under `systemd`, the
   * unit sets the user.
   */
  agentUser: optional(accountName),
  /** The group that may connect to the socket; defaults to the updater's. */
  socketGroup: optional(accountName),
  tls: optional(object({
    /** Certificates (PEM) to trust in addition to the system's. */
    caFile: optional(absolutePath),
  })),
  oci: optional(object({
    /** Whether to follow a registry's blob redirects, over https only and without credentials. */
    followBlobRedirects: optional(flag),
  })),
  bounds: optional(bounds),
});
export type UpdaterConfig = Decoded<typeof updaterConfig>;
