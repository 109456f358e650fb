/**
 * Loads `callout.json` and the keys that it names.
 *
 * @module
 */
import { errorText } from "../../contracts/errors.ts";
import { ISSUER_RESPONSE_MAX_BYTES } from "../../contracts/limits.ts";
import { CALLOUT_BOUNDS, type CalloutSettings, calloutSettings } from "../../fleet/identity/callout_settings.ts";
import { EncryptionKey, SigningKey } from "../../lib/bus/callout_keys.ts";
import { natsSecretFiles } from "../../lib/bus/nats_settings.ts";
import {
  ConfigError,
  MODE_WORLD_WRITABLE,
  readConfig,
  readGuardedFile,
  readSecretFile,
  requireSecrets,
} from "../../lib/config/read_config.ts";
import { parseWrittenJson, writtenText } from "../../lib/config/written_text.ts";
import { type KeySet, keySet } from "./issuer_keys.ts";
import type { CalloutKeys } from "./login_protocol.ts";

export interface CalloutConfig extends CalloutSettings {
  readonly bounds: typeof CALLOUT_BOUNDS;
  readonly keys: CalloutKeys;
  /** The content of `tokens.jwksFile`. */
  readonly savedKeySet: KeySet | null;
}

/** @throws {ConfigError} listing every problem */
export async function loadCalloutConfig(path: string): Promise<CalloutConfig> {
  const settings = await readConfig(path, calloutSettings);
  const { encryptionKeyFile, nats, signingKeyFile, tokens: { jwksFile } } = settings;
  await requireSecrets(path, [
    ...natsSecretFiles(nats),
    { field: "signingKeyFile", path: signingKeyFile, check: (seed) => new SigningKey(seed) },
    { field: "encryptionKeyFile", path: encryptionKeyFile, check: (seed) => new EncryptionKey(seed) },
  ]);
  return {
    ...settings,
    bounds: { ...CALLOUT_BOUNDS, ...settings.bounds },
    keys: {
      signing: new SigningKey(await readSecretFile(signingKeyFile)),
      encryption: new EncryptionKey(await readSecretFile(encryptionKeyFile)),
    },
    savedKeySet: jwksFile === undefined ? null : await readKeySet(path, jwksFile),
  };
}

async function readKeySet(configPath: string, path: string): Promise<KeySet> {
  try {
    const guard = { what: "the key set", maxBytes: ISSUER_RESPONSE_MAX_BYTES, forbiddenMode: MODE_WORLD_WRITABLE };
    return keySet(parseWrittenJson(writtenText(await readGuardedFile(path, guard))).value);
  } catch (error) {
    throw new ConfigError(configPath, [`tokens.jwksFile: ${errorText(error)}`]);
  }
}
