/**
 * `updater.json`, the updater's configuration, and the ids of the user and group that it names.
 *
 * @module
 */
import { type Decoded, flag, object, oneOf, optional, text } from "../contracts/core/codec.ts";
import { FleetError } from "../contracts/core/errors.ts";
import { absolutePath, deviceId } from "../contracts/core/formats.ts";
import {
  HTTPS_CONNECT_TIMEOUT_MS,
  HTTPS_REQUEST_TIMEOUT_MS,
  PROBE_TIMEOUT_MS,
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
  SOCKET_READ_TIMEOUT_MS,
} from "../contracts/core/limits.ts";
import { described } from "../contracts/core/schema.ts";
import { boundsDecoder } from "../lib/config/bounds.ts";
import type { AgentUser } from "./services/agent_command.ts";
import { SERVICE_RESTART_DELAY_MS } from "./services/service_manager.ts";

/** Initial delay before retrying a rollback after an environment fault, in ms. */
export const ROLLBACK_RETRY_MIN_MS = 5_000;
/** Maximum delay before retrying a rollback after an environment fault, in ms. */
export const ROLLBACK_RETRY_MAX_MS = 5 * 60_000;
/** Maximum length of a user or group name, in characters, as in Linux's account tools. */
export const ACCOUNT_NAME_MAX_CHARS = 32;
/** Timeout for one try at refreshing the package index, in ms. The next try resumes it. */
export const APT_REFRESH_TIMEOUT_MS = 15 * 60_000;
/** Timeout for one try at downloading the archives, in ms: 1 GiB at 150 KiB/s. The next try resumes it. */
export const APT_DOWNLOAD_TIMEOUT_MS = 2 * 3_600_000;
/** Timeout for unpacking and configuring, in ms: ten times what a release upgrade takes on an SD card. */
export const APT_UPGRADE_TIMEOUT_MS = 3 * 3_600_000;
/** How long to wait for an apt or dpkg lock, in ms: apt's timers hold it right after boot. */
export const APT_LOCK_TIMEOUT_MS = 20 * 60_000;
/**
 * Interval between fetch retries, in ms. A locked package index is also retried at this interval, because apt does not
 * wait for that lock.
 */
export const APT_FETCH_RETRY_MS = 20_000;
/** How long a refused reboot is retried, in ms: an inhibitor held for longer is unlikely to be released. */
export const REBOOT_RETRY_WINDOW_MS = 10 * 60_000;
/** Interval between retries of a refused reboot, in ms. */
export const REBOOT_RETRY_MS = 20_000;

const accountName = text({
  what: "a user or group name",
  maxChars: ACCOUNT_NAME_MAX_CHARS,
  pattern: /^[a-z_][a-z0-9_-]*$/,
});

/** The built-in timeouts and delays. The `bounds` setting in `updater.json` can lower them. */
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
/** Overrides from `updater.json` that lower the default timeouts and delays, in ms. */
export type UpdaterBounds = Decoded<typeof bounds>;

export const updaterConfig = object({
  deviceId: described(
    "The one device whose attempts are accepted. A device that joins leaves this check to its agent.",
    optional(deviceId),
  ),
  services: described(
    "What starts and stops the agent.",
    object({
      kind: described(
        "Use systemd on a device. With process, the updater supervises the agent itself and needs no root.",
        oneOf(["systemd", "process"]),
      ),
    }),
  ),
  agentUser: described(
    "With services.kind process, the user that runs the agent and its self-test. Default: the updater's.",
    optional(accountName),
  ),
  socketGroup: described(
    "The group that may connect to the socket, and so request upgrades. Default: the updater's.",
    optional(accountName),
  ),
  tls: described(
    "TLS for downloads of artifacts.",
    optional(object({
      caFile: described(
        "CA certificates (PEM) in addition to the system's, read for each download.",
        optional(absolutePath),
      ),
    })),
  ),
  oci: described(
    "Downloads from OCI registries.",
    optional(object({
      followBlobRedirects: described(
        "Whether to follow redirects for a blob, over HTTPS and without credentials. Default true.",
        optional(flag),
      ),
    })),
  ),
  bounds: optional(bounds),
});
export type UpdaterConfig = Decoded<typeof updaterConfig>;

/**
 * Looks up the ids of the agent's user and the socket's group. It reads `/etc/passwd` and `/etc/group`, because the
 * runtime has no call for such a lookup.
 *
 * @throws {FleetError} `E_NO_ACCOUNT`
 */
export async function resolveAccounts(
  { agentUser, socketGroup }: UpdaterConfig,
): Promise<{ user: AgentUser | undefined; socketGid: number | undefined }> {
  const user = agentUser === undefined
    ? undefined
    : { ...userIds(await Deno.readTextFile("/etc/passwd"), agentUser), name: agentUser };
  const socketGid = socketGroup === undefined ? undefined : groupId(await Deno.readTextFile("/etc/group"), socketGroup);
  return { user, socketGid };
}

export function userIds(passwd: string, name: string): { uid: number; gid: number } {
  const fields = fieldsOf(passwd, name);
  const uid = idOf(fields?.[2]);
  const gid = idOf(fields?.[3]);
  if (uid === undefined || gid === undefined) throw unknownAccount("user", name);
  return { uid, gid };
}

export function groupId(group: string, name: string): number {
  const gid = idOf(fieldsOf(group, name)?.[2]);
  if (gid === undefined) throw unknownAccount("group", name);
  return gid;
}

function fieldsOf(table: string, name: string): string[] | undefined {
  return table.split("\n").map((line) => line.split(":")).find(([first]) => first === name);
}

function idOf(value: string | undefined): number | undefined {
  return value !== undefined && /^[0-9]{1,10}$/.test(value) ? Number(value) : undefined;
}

function unknownAccount(what: string, name: string): FleetError {
  return new FleetError(`Cannot find the ${what} ${name}: run install.sh, or fix updater.json`, {
    code: "E_NO_ACCOUNT",
    failureClass: "environment",
  });
}
