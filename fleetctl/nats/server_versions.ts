/**
 * The version of nats-server that a release ships, and the warning about a server without security fixes.
 *
 * `build/tools/nats_server.sh` reads the two exported constants from this file's text. Check both before each release
 * (docs/development/releasing.md).
 *
 * @module
 */
import { isOlderVersion } from "../../lib/bus/nats_core.ts";

/** The version in a release folder. */
export const PINNED_SERVER_VERSION = "2.15.3";
/**
 * For each line that its makers still patch, the oldest version with every security fix that can concern us. The
 * oldest line comes first.
 */
export const OLDEST_PATCHED_VERSIONS = ["2.14.10", "2.15.3"] as const;

/** From this version on, no known fault lets a client without a login stop the server through its WebSocket port. */
const WEBSOCKET_FIX_VERSION = "2.14.3";

/** Whether a server has the security fixes of its line. A line that is newer than all known ones has them. */
export function isPatched(version: string): boolean {
  const ofSameLine = OLDEST_PATCHED_VERSIONS.find((patched) => lineOf(patched) === lineOf(version));
  return !isOlderVersion(version, ofSameLine ?? OLDEST_PATCHED_VERSIONS[0]);
}

/** Warns of a server that lacks security fixes. Undefined for a patched server. */
export function unpatchedWarning(version: string, hasWebSocket: boolean): string | undefined {
  if (isPatched(version)) return undefined;
  const isExposed = hasWebSocket && isOlderVersion(version, WEBSOCKET_FIX_VERSION);
  const risk = isExposed ? ", so anyone who reaches its WebSocket port may be able to stop it without a login" : "";
  const upgrades = OLDEST_PATCHED_VERSIONS.filter((patched) => isOlderVersion(version, patched));
  return `nats-server ${version} is unpatched${risk}; upgrade it to ${upgrades.join(", or to ")} or newer`;
}

/** The major and minor version, such as `2.15`. */
function lineOf(version: string): string {
  return version.split(".", 2).join(".");
}
