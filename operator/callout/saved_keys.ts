/**
 * `tokens.jwksFile`: a copy of the issuer's keys, with which a callout can start while the issuer is down.
 *
 * @module
 */
import { dirname } from "node:path";
import { isFleetError } from "../../contracts/errors.ts";
import type { TokenSettings } from "../../fleet/callout_settings.ts";
import { MODE_WORLD_WRITABLE, readGuardedFile } from "../../lib/config/read_config.ts";
import { parseWrittenJson, writtenText } from "../../lib/config/written_text.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { ISSUER_RESPONSE_MAX_BYTES } from "../../lib/identity/issuer.ts";
import { type KeySet, keySet } from "./issuer_keys.ts";

/**
 * Null if there is no file yet, or it was saved for another issuer.
 *
 * @throws {Error} if the file is not a key set, so that a wrong path never gets overwritten
 */
export async function readSavedKeys({ issuer, jwksFile }: TokenSettings): Promise<KeySet | null> {
  if (jwksFile === undefined) return null;
  const guard = { what: "the key set", maxBytes: ISSUER_RESPONSE_MAX_BYTES, forbiddenMode: MODE_WORLD_WRITABLE };
  try {
    const { value } = parseWrittenJson(writtenText(await readGuardedFile(jwksFile, guard)));
    const saved = keySet(value);
    return ((value as { issuer?: unknown }).issuer ?? issuer) === issuer ? saved : null;
  } catch (error) {
    if (isFleetError(error, "E_FS_ENOENT")) return null;
    throw error;
  }
}

export async function saveKeys({ issuer, jwksFile }: TokenSettings, { keys }: KeySet): Promise<void> {
  if (jwksFile === undefined) return;
  await osFileSystem.makeDirectory(dirname(jwksFile), 0o755);
  const bytes = new TextEncoder().encode(JSON.stringify({ issuer, keys }));
  await replaceFile(osFileSystem, jwksFile, bytes, { mode: 0o644 });
}
