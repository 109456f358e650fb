/**
 * The device's health as heartbeats report it: disk space, memory, heat, clock skew, restarts and expiring credentials.
 *
 * File and disk sizes are read synchronously. That is fast, because the kernel has them cached, whereas each
 * asynchronous call would wake two threads.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { X509Certificate } from "node:crypto";
import { defined } from "../../contracts/core/defined.ts";
import type { Heartbeat } from "../../contracts/devices/device.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { MOUNT_PATH_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { MachineReadings } from "../../contracts/devices/machine_health.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import type { Endpoints } from "../../lib/bus/nats_settings.ts";
import { readGuardedFile, SECRET_FILE_MAX_BYTES } from "../../lib/config/read_config.ts";
import { decodeWrittenText } from "../../lib/config/written_text.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { CA_BUNDLE_MAX_BYTES, certificatesIn } from "../../lib/http/trusted_authorities.ts";
import { parseServiceKey } from "../../lib/identity/token_request.ts";
import type { AgentConfig } from "../config.ts";
import { readDiskSpace, STEP_ROOM } from "../podman/disk/disk_space.ts";

/**
 * The maximum number of entries scanned in the binaries directory. A limit is needed because the directory is never
 * pruned. Further entries are missing from the reported size.
 */
export const BINARIES_LISTED_MAX = 4_096;

export type Vitals = Heartbeat["vitals"];

interface VitalsSource {
  /** The folder that stands for `/`. Empty on a real device. */
  readonly root: string;
  readonly paths: ManagedPaths;
  /** Podman's storage folder, if that has a file system of its own. */
  readonly podmanFolder?: string | undefined;
  /** Device clock minus server clock, in ms; null while unknown. */
  readonly clockSkewMs: number | null;
  readonly restarts: number | undefined;
  readonly credentialsExpireAt: string | undefined;
  /** Whether the NATS login crosses the network unencrypted. */
  readonly loginInClear: boolean;
  readonly machine?: MachineReadings & Pick<Vitals, "diskPct" | "diskUse">;
  /** The machine's uptime, in ms. Null if the device is a container, whose kernel would report the host's uptime. */
  readonly uptimeMs?: number | null;
}

/** File systems that stop upgrades or logging when they fill up. */
const MOUNT_POINTS = ["/usr", "/var", "/boot", "/boot/firmware"];

/**
 * Bytes available to an unprivileged process on the file system of a path; 0 if its inodes have run out, null if
 * unknown.
 */
export function freeBytes(path: string): number | null {
  const free = readDiskSpace(path)?.free;
  if (free === undefined) return null;
  return free.inodes <= STEP_ROOM.inodes ? 0 : free.bytes;
}

/** Turns a folder's path into a name that a heartbeat accepts as a mount point. */
function asMountPoint(folder: string): string {
  return folder.replaceAll(/[^\w./-]/g, "_").slice(0, MOUNT_PATH_MAX_CHARS);
}

/** The total size of the files in the directory of agent binaries. Null if the directory cannot be read. */
export function binariesBytes(directory: string): number | null {
  let bytes = 0;
  let listed = 0;
  try {
    for (const { name, isFile } of Deno.readDirSync(directory)) {
      if (++listed > BINARIES_LISTED_MAX) break;
      if (isFile) bytes += Deno.lstatSync(`${directory}/${name}`).size;
    }
    return bytes;
  } catch {
    // The listing can fail if a binary is replaced meanwhile. Report no size, and measure again for the next heartbeat.
    return null;
  }
}

/**
 * Describes a problem with the agent's state disk, or returns null. Many file systems turn read-only after an error;
 * opening the lock file for writing detects that without writing anything.
 */
export async function diskProblem(
  fs: Pick<FileSystem, "openExisting">,
  { agentLock, agentStateDirectory }: Pick<ManagedPaths, "agentLock" | "agentStateDirectory">,
): Promise<string | null> {
  try {
    await (await fs.openExisting(agentLock))?.close();
    return null;
  } catch (error) {
    if (isFleetError(error, "E_FS_EROFS")) {
      return `${agentStateDirectory} is on a read-only disk: upgrades cannot start`;
    }
    if (isFleetError(error, "E_FS_EIO")) return `${agentStateDirectory} cannot be read: the disk is failing`;
    return null;
  }
}

/** Gathers the vitals for a heartbeat. Whatever cannot be read is omitted, so that the heartbeat is still sent. */
export function gatherVitals(source: VitalsSource): Vitals {
  const { clockSkewMs, credentialsExpireAt, loginInClear, machine, paths, restarts, root, uptimeMs = null } = source;
  const free: Record<string, number> = {};
  const folders = new Map(MOUNT_POINTS.map((mountPoint) => [mountPoint, root + mountPoint]));
  if (source.podmanFolder !== undefined) folders.set(asMountPoint(source.podmanFolder), source.podmanFolder);
  for (const [mountPoint, folder] of folders) {
    const bytes = freeBytes(folder);
    if (bytes !== null) free[mountPoint] = bytes;
  }
  return defined({
    freeBytes: free,
    binariesBytes: binariesBytes(paths.binariesDirectory) ?? undefined,
    clockSkewMs: clockSkewMs === null ? undefined : Math.round(clockSkewMs),
    restarts,
    credentialsExpireAt,
    rssBytes: Deno.memoryUsage().rss,
    loginInClear: loginInClear || undefined,
    upS: uptimeMs === null ? undefined : Math.round(uptimeMs / 1_000),
    ...machine,
  });
}

/**
 * Matches a JWT and captures its payload. A match can begin only at the start of a word. Without that rule, searching a
 * long text without a dot would take quadratic time.
 */
const JWT_REGEXP = /(?<![A-Za-z0-9_-])[A-Za-z0-9_-]+\.([A-Za-z0-9_-]+)\.[A-Za-z0-9_-]+/;

/** Earliest expiry of the certificates in a PEM text, in ms since the epoch; null if there are none. */
export function certificatesExpireMs(pem: string): number | null {
  const ends = certificatesIn(pem).flatMap((block) => {
    try {
      return [new X509Certificate(block).validToDate.getTime()];
    } catch {
      return [];
    }
  });
  return ends.length === 0 ? null : Math.min(...ends);
}

/** Expiry of the first JWT in a token or credentials file, in ms since the epoch; null if there is none. */
export function tokenExpiresMs(text: string): number | null {
  const payload = JWT_REGEXP.exec(text)?.[1];
  if (payload === undefined) return null;
  try {
    const claims: unknown = JSON.parse(Buffer.from(payload, "base64url").toString());
    if (typeof claims !== "object" || claims === null || !("exp" in claims)) return null;
    const { exp } = claims;
    return typeof exp === "number" && Number.isFinite(exp) && exp > 0 ? exp * 1_000 : null;
  } catch {
    return null;
  }
}

async function expiryOf(
  path: string | undefined,
  maxBytes: number,
  read: (text: string) => number | null,
): Promise<number[]> {
  if (path === undefined) return [];
  try {
    const bytes = await readGuardedFile(path, { what: "the file", maxBytes, forbiddenMode: 0 });
    const endMs = read(decodeWrittenText(bytes));
    return endMs === null ? [] : [endMs];
  } catch {
    // Ignore an unreadable or invalid file here, because the agent reports it when it connects.
    return [];
  }
}

/**
 * The earliest expiry among the device's certificates and credentials. Heartbeats report it, to give weeks of warning
 * before the device is locked out.
 *
 * @param lockoutMs When the access token expires. Omit it if the token can be renewed
 * @param trust The CAs trusted for NATS. They can differ from the configured ones after a move to another server
 */
export async function credentialsExpireAt(
  { identity, nats }: Pick<AgentConfig, "identity" | "nats">,
  lockoutMs?: number | null,
  trust: Pick<Endpoints, "authorities" | "caFile"> = { authorities: [], caFile: nats.caFile },
): Promise<string | undefined> {
  const ends = [
    ...await expiryOf(trust.caFile, CA_BUNDLE_MAX_BYTES, certificatesExpireMs),
    certificatesExpireMs(trust.authorities.join("")) ?? Infinity,
    ...await expiryOf(nats.tokenFile, SECRET_FILE_MAX_BYTES, tokenExpiresMs),
    ...await expiryOf(nats.credentialsFile, SECRET_FILE_MAX_BYTES, tokenExpiresMs),
    ...await expiryOf(identity?.caFile, CA_BUNDLE_MAX_BYTES, certificatesExpireMs),
    ...await expiryOf(identity?.keyFile, SECRET_FILE_MAX_BYTES, (json) => parseServiceKey(json).expiresMs),
    lockoutMs ?? Infinity,
  ];
  const endMs = Math.min(...ends);
  // Years after 9999 do not fit the timestamp format.
  return Number.isFinite(endMs) && endMs < 253_402_300_800_000 ? new Date(endMs).toISOString() : undefined;
}
