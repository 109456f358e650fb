/**
 * The records of the `device-logins` bucket: join tokens, their refusals, the keys of devices, and revoked device ids. The
 * callout, the operator and `fleetctl` all write them, each time by compare-and-set.
 *
 * The record of a key that has been admitted is never deleted, so that a revoked key stays out.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import {
  decodeBytes,
  type Decoded,
  decodeError,
  type Decoder,
  flag,
  integer,
  map,
  object,
  oneOf,
  optional,
  refined,
} from "../../contracts/core/codec.ts";
import { deviceId, groups, instant, labels, sha256Hex, shortText } from "../../contracts/core/formats.ts";
import { inventory } from "../../contracts/devices/inventory.ts";
import { fleetId, publicKey, tokenId } from "../../contracts/membership/joining.ts";
import { DEVICE_ID_MAX_CHARS, FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import type { BusEntry, KvBucket } from "../../lib/bus/port.ts";

/** Length of the random part of a device id: 60 bits. */
export const ID_SUFFIX_CHARS = 12;

/** What the ids of a token's devices start with. */
export const idPrefix = refined(deviceId, (prefix, path) => {
  const maxChars = DEVICE_ID_MAX_CHARS - ID_SUFFIX_CHARS - 1;
  if (prefix.length > maxChars) throw decodeError(path, `has ${prefix.length} characters, at most ${maxChars}`);
  return prefix;
});

const tokenRecord = object({
  fleetId,
  secretSha256: sha256Hex,
  prefix: idPrefix,
  groups,
  labels,
  uses: integer(1, FLEET_SIZE_MAX),
  used: integer(0),
  /**
   * The key that used the token most recently. The key's own record may still be missing, because storing it takes a
   * second write.
   */
  lastKey: optional(publicKey),
  requiresApproval: flag,
  /** Set by a restore, which may have undone the token's revocation or some of its uses. */
  unconfirmed: optional(flag),
  createdAt: instant,
  expiresAt: optional(instant),
  revokedAt: optional(instant),
});
export type TokenRecord = Decoded<typeof tokenRecord>;

const keyRecord = object({
  fleetId,
  deviceId,
  tokenId,
  /**
   * The states `waiting` (a new device) and `returning` (a device that joined before the server lost its key) both need
   * approval. A `joined` key may log in. It becomes `admitted` once its Device exists, so that a Device that is deleted
   * later is not created again with its groups.
   */
  state: oneOf(["waiting", "returning", "joined", "admitted", "revoked"]),
  since: instant,
  /**
   * The address that the device first connected from, which may be a proxy. Absent for a WebSocket, whose client can
   * claim any address.
   */
  address: optional(shortText),
  /** What the device says about itself. It is kept only until the approval, because callouts cache every record. */
  inventory: optional(inventory),
  /**
   * The device id that this key had before it took over another device's id. The device may still present the receipt
   * that proves that it joined under the former id.
   */
  formerId: optional(deviceId),
  /**
   * When another key took over this key's name. This key then stays `revoked` permanently, but the name is not revoked.
   */
  replacedAt: optional(instant),
});
export type KeyRecord = Decoded<typeof keyRecord>;

/** Keeps a device out, whether it has a key or an issuer's token. */
const revocationRecord = object({
  revokedAt: instant,
  reason: optional(shortText),
  /**
   * The result of a callout's last attempt to disconnect the device. `done`: the device has no connection on any
   * server. `partial`: it has none on the servers that answered. `password`: it is connected with a password, which the
   * server checks without a callout.
   */
  eviction: optional(oneOf(["done", "partial", "password"])),
});
export type RevocationRecord = Decoded<typeof revocationRecord>;
export type Eviction = NonNullable<RevocationRecord["eviction"]>;

/**
 * The maximum number of refused devices that are recorded per join token. Without a limit, anyone who has the token
 * could fill the bucket by generating keys.
 */
export const REFUSED_KEYS_MAX = 100;
/** How many characters of a public key tell refused devices apart. */
export const REFUSED_KEY_CHARS = 10;

/**
 * When each device was last refused because the token had expired or was used up, by the last characters of its key.
 */
const refusalsRecord = object({ keys: map(shortText, instant, REFUSED_KEYS_MAX) });
export type RefusalsRecord = Decoded<typeof refusalsRecord>;

export interface Stored<T> {
  readonly name: string;
  readonly record: T;
  readonly revision: number;
}

/** The records of one kind, each under the key `<kind>.<name>`. */
export class Records<T> {
  readonly filter: string;
  readonly #prefix: string;
  readonly #decoder: Decoder<T>;

  constructor(kind: string, decoder: Decoder<T>) {
    this.#prefix = `${kind}.`;
    this.filter = `${kind}.*`;
    this.#decoder = decoder;
  }

  key(name: string): string {
    return this.#prefix + name;
  }

  includes(key: string): boolean {
    return key.startsWith(this.#prefix);
  }

  nameOf(key: string): string {
    return key.slice(this.#prefix.length);
  }

  /** Decodes an entry. Null for a malformed record, which admits nobody. */
  decode({ key, revision, value }: BusEntry): Stored<T> | null {
    try {
      const record = decodeBytes(this.#decoder, value, documentMaxBytes(BUCKETS.logins));
      return { name: this.nameOf(key), record, revision };
    } catch {
      return null;
    }
  }

  async get(bucket: KvBucket, name: string): Promise<Stored<T> | null> {
    const entry = await bucket.get(this.key(name));
    return entry && this.decode(entry);
  }

  async list(bucket: KvBucket): Promise<Stored<T>[]> {
    const found = new Map<string, Stored<T> | null>();
    await bucket.snapshot(this.filter, (entry) => found.set(entry.key, this.decode(entry)));
    return found.values().filter((stored) => stored !== null).toArray();
  }

  /** Writes the record if it is still at `revision` or, without one, if there is none. @returns whether it did */
  async write(bucket: KvBucket, name: string, record: T, revision?: number): Promise<boolean> {
    const [key, value] = [this.key(name), new TextEncoder().encode(JSON.stringify(this.#decoder(record, "")))];
    return (await (revision === undefined ? bucket.create(key, value) : bucket.update(key, value, revision))).ok;
  }

  /**
   * Applies `change` to a record, and tries again after each conflict.
   *
   * @returns the new record, or null if there is none to change
   */
  async change(bucket: KvBucket, name: string, change: (record: T) => T): Promise<T | null> {
    while (true) {
      const stored = await this.get(bucket, name);
      if (stored === null) return null;
      const changed = change(stored.record);
      if (changed === stored.record || await this.write(bucket, name, changed, stored.revision)) return changed;
    }
  }
}

/** The join tokens, by token id. */
export const TOKENS = new Records("token", tokenRecord);
/** The devices' keys, by public key. */
export const KEYS = new Records("key", keyRecord);
/** The revocations, by device id. */
export const REVOCATIONS = new Records("revoked", revocationRecord);

/** The devices that each token has refused, by token id. */
export const REFUSALS = new Records("refused", refusalsRecord);

/** What a callout watches: all records. Nobody else uses this filter, so such a watch shows that a callout runs. */
export const CALLOUT_FILTER = "*.*";

/** Every callout that answers logins writes this key again and again. Its value is an empty object. */
export const CALLOUT_HEARTBEAT_KEY = "callout.heartbeat";
export const CALLOUT_HEARTBEAT_MS = 15_000;

/** Hashes a join token for storage. A token is 256 random bits, so a fast hash is enough. */
export function tokenDigest(token: string): string {
  return createHash("sha256").update(token).digest("hex");
}

export function admittedAs(deviceId: string, { inventory: _, ...record }: KeyRecord): KeyRecord {
  return { ...record, deviceId, state: "admitted" };
}

export function needsApproval({ state }: KeyRecord): boolean {
  return state === "waiting" || state === "returning";
}

/** Why a token lets no further device join, or null. */
export function tokenRefusal(token: TokenRecord, nowMs: number) {
  if (token.revokedAt !== undefined) return "TokenRevoked";
  if (token.expiresAt !== undefined && Date.parse(token.expiresAt) <= nowMs) return "TokenExpired";
  return token.used >= token.uses ? "TokenUsedUp" : null;
}
