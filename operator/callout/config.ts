/**
 * `callout.json` and the keys that it names. `docs/reference/configuration.md` describes each setting.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { type Decoded, object, oneOf, optional } from "../../contracts/core/codec.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { absolutePath } from "../../contracts/core/formats.ts";
import { described } from "../../contracts/core/schema.ts";
import { REGISTRY_SETTINGS_FILE, registrySettings, tokenSettings } from "../../fleet/logins/callout_settings.ts";
import { EncryptionKey, SigningKey } from "../../lib/bus/admin/callout_keys.ts";
import { natsSecretFiles, type NatsSettings, natsSettings } from "../../lib/bus/nats_settings.ts";
import { boundsDecoder } from "../../lib/config/bounds.ts";
import { ConfigError, readConfig, readSecretFile, requireSecrets } from "../../lib/config/read_config.ts";
import { LOG_LEVELS } from "../../lib/log.ts";
import { listenerSettings } from "../metrics/listener.ts";
import { type KeySet, readSavedKeys } from "./issuer_keys.ts";
import type { CalloutKeys } from "./login_protocol.ts";
import { Receipts } from "./receipts.ts";

/**
 * The auth callout drops a request that has been in its queue this long, in ms. NATS would time out before it got the
 * answer.
 */
const CALLOUT_REQUEST_AGE_MAX_MS = 7_500;
/**
 * The interval between fetches of the OpenID issuer's signing keys, in ms. A key that the issuer has withdrawn is
 * accepted until the next fetch.
 */
const ISSUER_KEYS_REFRESH_MS = 5 * 60_000;
/**
 * The minimum pause between fetches of the token issuer's keys, in ms. Anyone can trigger a fetch by sending a token
 * with an unknown key ID.
 */
const ISSUER_KEYS_GAP_MS = 2_000;

/** The auth callout's default time limits. The `bounds` setting in its configuration file can lower them. */
export const CALLOUT_BOUNDS = {
  requestAgeMaxMs: CALLOUT_REQUEST_AGE_MAX_MS,
  keysRefreshMs: ISSUER_KEYS_REFRESH_MS,
  keysGapMs: ISSUER_KEYS_GAP_MS,
};

export const calloutSettings = object({
  nats: natsSettings,
  signingKeyFile: described("The seed of the account key that the server knows as auth_callout.issuer.", absolutePath),
  encryptionKeyFile: described("The seed of the curve key that the server knows as auth_callout.xkey.", absolutePath),
  tokens: described("Admits devices with access tokens from an OpenID issuer.", optional(tokenSettings)),
  metrics: optional(listenerSettings),
  logLevel: described("The lowest level that is logged. Default info.", optional(oneOf(LOG_LEVELS))),
  bounds: optional(boundsDecoder(CALLOUT_BOUNDS)),
});

type CalloutSettings = Decoded<typeof calloutSettings>;

export interface CalloutConfig extends CalloutSettings {
  readonly bounds: typeof CALLOUT_BOUNDS;
  readonly keys: CalloutKeys;
  /** The content of `tokens.jwksFile`. */
  readonly savedKeySet: KeySet | null;
  /** What is needed to authenticate devices by their own keys. Null if that way of logging in is disabled. */
  readonly registry: {
    readonly nats: NatsSettings;
    readonly system?: NatsSettings | undefined;
    readonly receipts: Receipts;
  } | null;
}

/**
 * Loads `callout.json` and the keys that it names.
 *
 * @throws {ConfigError} listing every problem
 */
export async function loadCalloutConfig(path: string): Promise<CalloutConfig> {
  const settings = await readConfig(path, calloutSettings);
  const { encryptionKeyFile, nats, signingKeyFile, tokens } = settings;
  await requireSecrets(path, [
    ...natsSecretFiles(nats),
    { field: "signingKeyFile", path: signingKeyFile, check: (seed) => new SigningKey(seed) },
    { field: "encryptionKeyFile", path: encryptionKeyFile, check: (seed) => new EncryptionKey(seed) },
  ]);
  const registry = await loadRegistry(join(dirname(path), REGISTRY_SETTINGS_FILE));
  if (tokens === undefined && registry === null) {
    throw new ConfigError(path, [`tokens: is missing, and there is no ${REGISTRY_SETTINGS_FILE} beside this file`]);
  }
  return {
    ...settings,
    registry,
    bounds: { ...CALLOUT_BOUNDS, ...settings.bounds },
    keys: {
      signing: new SigningKey(await readSecretFile(signingKeyFile)),
      encryption: new EncryptionKey(await readSecretFile(encryptionKeyFile)),
    },
    savedKeySet: tokens === undefined ? null : await readSavedKeys(tokens).catch((error) => {
      throw new ConfigError(path, [`tokens.jwksFile: ${errorText(error)}`]);
    }),
  };
}

async function loadRegistry(path: string): Promise<CalloutConfig["registry"]> {
  if (!existsSync(path)) return null;
  const { nats, receiptKeyFile, system } = await readConfig(path, registrySettings);
  await requireSecrets(path, [
    ...natsSecretFiles(nats),
    ...system === undefined ? [] : natsSecretFiles(system, "system"),
    { field: "receiptKeyFile", path: receiptKeyFile, check: (secret) => new Receipts(secret) },
  ]);
  return { nats, system, receipts: new Receipts(await readSecretFile(receiptKeyFile)) };
}
