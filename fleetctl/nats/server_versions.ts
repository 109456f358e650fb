/**
 * The version of nats-server that a release ships, and the warning about a server without security fixes.
 *
 * `build/tools/nats_server.sh` reads the two constants from this file's text. Check both before each release
 * (docs/development/releasing.md).
 *
 * @module
 */
import { isOlderVersion } from "../../lib/bus/nats_core.ts";

/** The version in a release folder. */
export const PINNED_SERVER_VERSION = "2.15.3";
/** The oldest version that has every security fix that we know of, and whose line its makers still patch. */
export const OLDEST_PATCHED_VERSION = "2.14.3";

/** Warns of a server that lacks security fixes. Undefined for a patched server. */
export function unpatchedWarning(version: string, hasWebSocket: boolean): string | undefined {
  if (!isOlderVersion(version, OLDEST_PATCHED_VERSION)) return undefined;
  const risk = hasWebSocket ? ", so anyone who reaches its WebSocket port may be able to stop it without a login" : "";
  return `nats-server ${version} is unpatched${risk}; upgrade it to ${OLDEST_PATCHED_VERSION} or newer`;
}
