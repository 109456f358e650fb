/**
 * The document with which an administrator gives all devices new server addresses, a further CA, or both.
 *
 * Its generation only rises, so a restored backup does not move devices back. Nothing is withdrawn by a timer: a person
 * withdraws the old settings, after looking at how many devices have moved.
 *
 * One document serves the whole fleet, so a device that joins later from an old image finds it too. It needs no waves,
 * since each device tests it for itself. Devices poll it, because any device could forge a notice that goes to all.
 *
 * @module
 */
import {
  type Decoded,
  decodeError,
  flag,
  integer,
  list,
  object,
  oneOf,
  optional,
  refined,
  text,
} from "../core/codec.ts";
import { sha256Hex } from "../core/digest.ts";
import { instant } from "../core/formats.ts";
import { described } from "../core/schema.ts";
import { serverUrl } from "./server_url.ts";

/**
 * Maximum number of new addresses in a migration. It is half of `NATS_SERVERS_MAX`, so that the earlier addresses fit
 * too.
 */
const MOVE_SERVERS_MAX = 8;
/** Maximum number of CAs in a migration: enough for a root, its successor and their intermediates. */
export const MOVE_AUTHORITIES_MAX = 4;
/**
 * Maximum number of CAs that a device adopts. It covers four migrations, because only a withdrawal drops the earlier
 * CAs.
 */
export const ADOPTED_AUTHORITIES_MAX = 4 * MOVE_AUTHORITIES_MAX;

/** Decodes a server URL that uses TLS. A migration must not make a device send its login unencrypted. */
const securedUrl = refined(serverUrl, (url, path) => {
  if (!/^(?:tls|wss):/.test(url)) throw decodeError(path, "must begin with tls:// or wss://");
  return url;
});

export const certificate = text({
  what: "a PEM certificate",
  maxChars: 6_000,
  pattern: /^-----BEGIN CERTIFICATE-----\n[^-]+\n-----END CERTIFICATE-----\n$/,
});

export const serverMove = object({
  schema: oneOf([1]),
  generation: described(
    "The previous one plus one, or the clock in ms if that is more. A device ignores a lower one, as from a " +
      "backup.",
    integer(1),
  ),
  servers: described(
    "The new addresses, which begin with 'tls://' or 'wss://'.",
    optional(list(securedUrl, MOVE_SERVERS_MAX, 1)),
  ),
  authorities: described("The additional CAs.", optional(list(certificate, MOVE_AUTHORITIES_MAX, 1))),
  withdraw: described(
    "Whether these settings replace the device's earlier settings, rather than being tried before them.",
    optional(flag),
  ),
  updatedAt: described("When it was written.", instant),
});
export type ServerMove = Decoded<typeof serverMove>;

const DIGEST_CHARS = 16;

/** A short digest that identifies a PEM certificate, regardless of its line endings. */
export function authorityDigest(pem: string): string {
  return sha256Hex(pem.replace(/\s/g, "")).slice(0, DIGEST_CHARS);
}

/** The CAs that a device trusts for NATS after its server migrations, besides those of its system. */
export const serverTrust = object({
  /** Whether the device still trusts the CA file that it was installed with. */
  caFile: flag,
  /** The {@link authorityDigest} of each CA that it has adopted. */
  authorities: list(
    text({ what: "a CA's digest", maxChars: DIGEST_CHARS, pattern: /^[0-9a-f]+$/ }),
    ADOPTED_AUTHORITIES_MAX,
  ),
});
export type ServerTrust = Decoded<typeof serverTrust>;
