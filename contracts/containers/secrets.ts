/**
 * The parts of a deployment that differ from device to device: delivered secrets, registry logins, and labels.
 *
 * A device's desired-state entry refers to each secret and login by a version. The operator writes the value to the
 * device's key in `device-secrets` before it writes the entry. It deletes the value once none of the device's entries
 * refers to it, or the device has left the group that the value was set for.
 *
 * @module
 */
import { type Decoder, integer, map, object, optional, text } from "../core/codec.ts";
import { canonicalDigest } from "../core/digest.ts";
import { labels } from "../core/formats.ts";
import { DEPLOYMENT_CONTAINERS_MAX, IMAGE_MAX_CHARS, SECRET_NAME_MAX_CHARS, SECRETS_MAX } from "../core/limits.ts";

/** Schema version of the documents in `device-secrets` and `fleet-secrets`. */
export const SECRET_SCHEMA = 1;
/**
 * The schema version that a desired-state entry with `values` needs. Only agents that understand this version get
 * secrets and logins.
 */
export const VALUES_ENTRY_SCHEMA = 4;
/** Maximum size of a secret's value, in bytes: a private key with its chain fits several times. */
export const SECRET_VALUE_MAX_BYTES = 32 * 1_024;
/** Maximum length of a registry's password, in characters. Some registries take a whole key file as the password. */
const PASSWORD_MAX_CHARS = 16 * 1_024;
/** Length of a secret's version and of a {@link valuesDigest}, in hexadecimal digits. */
export const SECRET_VERSION_CHARS = 16;

/** Decodes the name of a secret. */
export const secretName: Decoder<string> = text({
  what: "the name of a secret (letters, digits and . _ -)",
  maxChars: SECRET_NAME_MAX_CHARS,
  pattern: /^[A-Za-z0-9][A-Za-z0-9_.-]*$/,
});

/** Decodes a registry's host and optional port, as written in an image reference. */
export const registryHost: Decoder<string> = text({
  what: "a registry as images name it, such as registry.example or registry.example:5000",
  maxChars: IMAGE_MAX_CHARS,
  pattern: /^[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?(?::[0-9]{1,5})?$/,
});

/** Returns the registry of an image reference. Every valid reference begins with one. */
export function registryOf(image: string): string {
  return image.slice(0, image.indexOf("/"));
}

/**
 * Decodes the version of a secret. A version reveals nothing about the value, and is never reused for another value of
 * any secret.
 */
export const secretVersion: Decoder<string> = text({
  what: "a version of a secret",
  maxChars: SECRET_VERSION_CHARS,
  pattern: /^[0-9a-f]+$/,
});

/** Decodes the `values` of a desired-state entry: the device's labels and the versions of its secrets. */
export const deviceValues: Decoder<DeviceValues> = object({
  labels: optional(labels),
  secrets: optional(map(secretName, secretVersion, DEPLOYMENT_CONTAINERS_MAX * SECRETS_MAX)),
});
/** The labels and secrets that a deployment gets on one device. Changing one recreates the containers that use it. */
export type DeviceValues = {
  /** The device's labels that the workload names. One that the device lacks is absent. */
  readonly labels?: Record<string, string>;
  /** The version of each delivered secret, by name. A secret that is absent must have been made on the device. */
  readonly secrets?: Record<string, string>;
};

/**
 * Decodes the `logins` of a desired-state entry: the version of each registry's login. Changing a login restarts no
 * container.
 */
export const registryLogins: Decoder<Record<string, string>> = map(
  registryHost,
  secretVersion,
  DEPLOYMENT_CONTAINERS_MAX,
);

/**
 * A short digest of the secrets and labels in a desired-state entry, or undefined if it has none. A status repeats the
 * digest to say which entry it is about, because an entry keeps its generation when only these values change.
 */
export function valuesDigest(values: DeviceValues | undefined): string | undefined {
  return values && canonicalDigest(values).slice(0, SECRET_VERSION_CHARS);
}

/** Key of a secret or a login in `device-secrets`. */
export function deviceSecretKey(deviceId: string, version: string): string {
  return `${deviceId}.${version}`;
}

/** Decodes the bytes of a secret. */
export const secretBase64: Decoder<string> = text({
  what: "base64",
  maxChars: Math.ceil(SECRET_VALUE_MAX_BYTES / 3) * 4,
  pattern: /^[A-Za-z0-9+/]+={0,2}$/,
});

/** Decodes the user of a registry. Basic authentication has no way to write a colon in a user name. */
export const registryUser: Decoder<string> = text({
  what: "a user name without colons and control characters",
  maxChars: 256,
  // deno-lint-ignore no-control-regex -- control characters are what it refuses
  pattern: /^[^\u0000-\u001f\u007f:]*$/,
});
/** Decodes the password of a registry. */
export const registryPassword: Decoder<string> = text({ what: "a password", maxChars: PASSWORD_MAX_CHARS });

/** Decodes a secret in `device-secrets`. */
export const deliveredSecret: Decoder<DeliveredSecret> = object({ schema: integer(1), base64: secretBase64 });
/** The value of a secret. */
type DeliveredSecret = { readonly schema: number; readonly base64: string };

/** Decodes a registry login in `device-secrets`. */
export const deliveredLogin: Decoder<DeliveredLogin> = object({
  schema: integer(1),
  username: registryUser,
  password: registryPassword,
});
/** The login to a registry. */
type DeliveredLogin = { readonly schema: number; readonly username: string; readonly password: string };
