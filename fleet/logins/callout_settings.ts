/**
 * Settings for the auth callout, the service that checks device logins for NATS. They say which tokens admit a device,
 * and to which NATS account. `fleetctl nats init` must use the same definitions.
 *
 * @module
 */
import { type Decoded, decodeError, list, object, oneOf, optional, refined, text } from "../../contracts/core/codec.ts";
import { absolutePath } from "../../contracts/core/formats.ts";
import { described } from "../../contracts/core/schema.ts";
import { natsSettings } from "../../lib/bus/nats_settings.ts";
import { ZITADEL_DEVICE_ROLE, zitadelRolesClaim } from "../../lib/identity/identity_settings.ts";
import { IDENTITY_TEXT_MAX_CHARS, identityWord, issuerUrl } from "../../lib/identity/issuer.ts";

/** The NATS account that holds the buckets. */
export const FLEET_ACCOUNT = "FLEET";
/** The NATS account that devices use once they have logged in. */
export const DEVICES_ACCOUNT = "DEVICES";
/** A NATS account without any fleet data. A joining device connects to it to learn its id, or why it was refused. */
export const JOINING_ACCOUNT = "JOINING";

/**
 * The name of the file that holds {@link registrySettings}. It is separate from `callout.json`, because older versions
 * of the auth callout reject unknown settings in that file.
 */
export const REGISTRY_SETTINGS_FILE = "joining.json";

/**
 * The format of `joining.json`. The auth callout needs these settings to admit devices by their keys, and to refuse
 * revoked devices.
 */
export const registrySettings = object({
  nats: described("A login that may read and write the bucket device-logins.", natsSettings),
  receiptKeyFile: described(
    "A random secret, the same for all callouts, from which they derive the IDs and receipts of devices.",
    absolutePath,
  ),
  system: described(
    "A login to the system account, to close connections. Without it, revoked devices stay connected. " +
      "It must list every server of a cluster.",
    optional(natsSettings),
  ),
});

/**
 * The signature algorithms that a token may use. Asymmetric ones only: with a shared secret, whoever can verify a token
 * could also issue one.
 */
const ALGORITHMS = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"] as const;

/**
 * Claims that cannot authorize a device, because every user has them or can ask for them. For example, Zitadel puts any
 * requested project into `aud`.
 */
const UNPRIVILEGED_CLAIMS = ["aud", "iss"];

export const grantedClaimName = refined(identityWord, (name, path) => {
  if (!UNPRIVILEGED_CLAIMS.some((claim) => name === claim || `${name}/`.startsWith(`/${claim}/`))) return name;
  throw decodeError(path, `is "${name}", must be a claim that only an administrator can grant, such as a role`);
});

export const tokenSettings = object({
  issuer: described("Must equal the token's iss. HTTPS, except on loopback.", issuerUrl),
  audience: described("Must be in the token's aud. For Zitadel, the project's ID.", identityWord),
  deviceIdClaim: described(
    "The claim with the device ID, which users must not be able to change. Default device_id.",
    optional(identityWord),
  ),
  requiredClaim: described(
    "A claim that only an administrator can grant, such as a role.",
    object({
      name: described(
        "A top-level key, or a JSON Pointer such as /realm_access/roles. " +
          "For Zitadel, urn:zitadel:iam:org:project:PROJECT:roles.",
        grantedClaimName,
      ),
      value: described(
        "The claim must equal this value, list it, or have it as a key.",
        text({ what: "text", maxChars: IDENTITY_TEXT_MAX_CHARS }),
      ),
    }),
  ),
  algorithms: described(
    "The accepted signature algorithms. Default RS256.",
    optional(list(oneOf(ALGORITHMS), ALGORITHMS.length, 1)),
  ),
  jwksUrl: described("The issuer's key set. Default: from its discovery document.", optional(issuerUrl)),
  jwksFile: described(
    "Where the callout saves the issuer's keys, for a start while the issuer is unreachable.",
    optional(absolutePath),
  ),
  caFile: described("CA certificates (PEM) for the issuer, in addition to the system's.", optional(absolutePath)),
});

export type TokenSettings = Decoded<typeof tokenSettings>;

/**
 * Returns token settings for the identity provider Zitadel. They admit the service users (machine accounts) that have
 * the project's device role. The user ID serves as the device ID, because a user cannot change it.
 */
export function zitadelTokenSettings(issuer: string, projectId: string): TokenSettings {
  const requiredClaim = { name: zitadelRolesClaim(projectId), value: ZITADEL_DEVICE_ROLE };
  return { issuer, audience: projectId, deviceIdClaim: "sub", requiredClaim };
}
