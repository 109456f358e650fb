/**
 * The records in the bucket `fleet-secrets`. A secret or registry login has one record for each group or device that it
 * is set for.
 *
 * @module
 */
import { decodeError, type Decoder, flag, integer, list, object, oneOf, optional, refined } from "../core/codec.ts";
import { canonicalDigest } from "../core/digest.ts";
import { detail, deviceId, groupName, instant, sha256Hex } from "../core/formats.ts";
import { type ChangeAuthor, changeAuthor } from "./history_records.ts";
import {
  registryHost,
  registryPassword,
  registryUser,
  SECRET_SCHEMA,
  secretBase64,
  secretName,
  secretVersion,
} from "../containers/secrets.ts";

/**
 * How many values a record keeps: the current value, and the earlier values that waiting devices get and that an undo
 * restores.
 */
export const SECRET_VERSIONS_MAX = 4;

/** Identifies the record of a secret or registry login. It has either `group` or `device`. */
export type SecretRef = {
  readonly type: "secret" | "login";
  /** The secret's name, or the registry of a login. */
  readonly name: string;
  readonly group?: string;
  readonly device?: string;
};

/** A stored value. A secret has `base64`, and a login has `username` and `password`. */
export type SecretValue = { readonly base64?: string; readonly username?: string; readonly password?: string };

/** When a record was changed, and by whom. */
export type SecretStamp = { readonly setAt: string; readonly author?: ChangeAuthor };

/** One version of a secret. `isRestored` means that an undo has made this version the current value again. */
export type SecretVersion = SecretStamp & { readonly version: string; readonly isRestored?: boolean };

/**
 * The record of a secret or a login. Versions are newest first. A deleted secret keeps its record, without versions, so
 * that a lost secret can be told from a deleted one.
 */
export type StoredSecret = SecretRef & {
  readonly schema: number;
  readonly versions: readonly (SecretVersion & {
    readonly value: SecretValue;
    /** Set if the value was the latest for over a day, before it was set again or restored at `setAt`. */
    readonly hasLasted?: boolean;
  })[];
  /** The random key from which new versions are derived. Earlier releases write none. */
  readonly versionKey?: string;
  /**
   * The version of the secret's first value, if an undo took that value back. Devices lose an undone value, whereas
   * they keep a deleted one.
   */
  readonly undone?: string;
  /** The deletion or undo that has left the secret without a value, and the versions that it had until then. */
  readonly removal?: SecretStamp & { readonly versions: readonly string[] };
};

const stamp = { setAt: instant, author: optional(changeAuthor) };

const version = object({
  version: secretVersion,
  ...stamp,
  isRestored: optional(flag),
  hasLasted: optional(flag),
  value: object({
    base64: optional(secretBase64),
    username: optional(registryUser),
    password: optional(registryPassword),
  }),
});

export const storedSecret: Decoder<StoredSecret> = refined(
  object({
    schema: integer(1, SECRET_SCHEMA),
    type: oneOf(["secret", "login"]),
    name: detail,
    group: optional(groupName),
    device: optional(deviceId),
    versions: list(version, SECRET_VERSIONS_MAX),
    versionKey: optional(sha256Hex),
    undone: optional(secretVersion),
    removal: optional(object({ ...stamp, versions: list(secretVersion, SECRET_VERSIONS_MAX) })),
  }),
  (secret) => {
    (secret.type === "secret" ? secretName : registryHost)(secret.name, "name");
    if ((secret.group === undefined) === (secret.device === undefined)) {
      throw decodeError("", "must have either group or device");
    }
    return secret;
  },
);

/**
 * The key of a record in `fleet-secrets`. It uses a digest, because the names of secrets, registries and groups may
 * have characters that keys do not allow.
 */
export function secretKey({ device = "", group = "", name, type }: SecretRef): string {
  return `${type}.${canonicalDigest({ name, group, device })}`;
}
