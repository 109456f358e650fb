/**
 * Reads `support.json`, in which root allows remote commands and forwarded ports. It is not part of `agent.json`, so
 * that a Debian package can bring it.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { flag, object, optional } from "../../contracts/core/codec.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { allowedPorts, type SupportPermissions } from "../../contracts/support/permissions.ts";
import { ConfigError, readConfig } from "../../lib/config/read_config.ts";

export const PERMISSIONS_FILE = "/etc/harmony-fleet/support.json";

/** `build-settings.sh` makes the same checks without Deno, and a test compares the two. */
export const permissionsFile = object({ exec: optional(flag), ports: optional(allowedPorts) });

/**
 * Reads what the device below `root` allows. A missing or unusable file allows nothing. An unknown key makes the file
 * unusable, because it might be a restriction that only a later agent understands.
 */
export async function readPermissions(root: string): Promise<SupportPermissions> {
  const nothing = { exec: false, ports: [] };
  if (!existsSync(root + PERMISSIONS_FILE)) return nothing;
  try {
    return { ...nothing, ...await readConfig(root + PERMISSIONS_FILE, permissionsFile) };
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return { ...nothing, problem: bounded(`${PERMISSIONS_FILE}: ${error.problems[0]}`, 200) };
  }
}
