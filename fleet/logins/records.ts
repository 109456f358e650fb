/**
 * The records in the NATS bucket `device-logins`: join tokens, refused attempts to join, devices' public keys and
 * revoked device IDs. `fleet-callout`, `fleet-operator` and `fleetctl` all write them, so writes use compare-and-set.
 *
 * Once a device has been admitted to the fleet, its key's record is never deleted. Otherwise a revoked key could
 * rejoin.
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

/** Validates a join token's ID prefix. A device that joins with the token gets the ID `<prefix>-<random part>`. */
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
   * The public key of the last device that used this token. A separate write adds that key to {@link KEYS}, so it might
   * not be there yet.
   */
  lastKey: optional(publicKey),
  requiresApproval: flag,
  /**
   * Set by a restore from backup, because the token might have been revoked or used after the backup was made. Until a
   * user confirms the token, devices that join with it need approval.
   */
  unconfirmed: optional(flag),
  createdAt: instant,
  expiresAt: optional(instant),
  revokedAt: optional(instant),
});
export type TokenRecord = Decoded<typeof tokenRecord>;

export const keyRecord = object({
  fleetId,
  deviceId,
  tokenId,
  /**
   * The device's progress in joining the fleet:
   * - `waiting`: it is new and needs approval.
   * - `returning`: it joined earlier, but the server lost its key, so it needs approval.
   * - `joined`: it is allowed to log in.
   * - `admitted`: its Device resource has been created. If a user later deletes the Device, this state keeps it from
   *   coming back with its groups.
   */
  state: oneOf(["waiting", "returning", "joined", "admitted", "revoked"]),
  since: instant,
  /**
   * The address that the device first connected from, which may be a proxy. Absent for a WebSocket, whose client can
   * claim any address.
   */
  address: optional(shortText),
  /**
   * The device's description of itself. It is dropped once the device is approved, because the auth callout keeps all
   * these records in memory.
   */
  inventory: optional(inventory),
  /**
   * The device's ID before it took over the ID of another device. It is kept because the device can still present the
   * receipt that it got when it joined, which names the old ID.
   */
  formerId: optional(deviceId),
  /**
   * When another key took over this key's device ID. This key is revoked for good, but the ID stays valid for the other
   * key.
   */
  replacedAt: optional(instant),
});
export type KeyRecord = Decoded<typeof keyRecord>;

/** Bars a device from logging in, with either its own key or an issuer's token. */
export const revocationRecord = object({
  revokedAt: instant,
  reason: optional(shortText),
  /**
   * The result of the last attempt to disconnect the revoked device from NATS:
   * - `done`: it is not connected to any server.
   * - `partial`: some servers did not answer, and it is not connected to the others.
   * - `password`: it is still connected, because it uses a password, which is not checked against revocations.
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
/** The length of the key suffix that identifies a refused device. The rest of its public key is not stored. */
export const REFUSED_KEY_CHARS = 10;

/**
 * The devices that tried to join with an expired or used-up token. Maps the end of each device's public key to the time
 * of its last refusal.
 */
const refusalsRecord = object({ keys: map(shortText, instant, REFUSED_KEYS_MAX) });
export type RefusalsRecord = Decoded<typeof refusalsRecord>;

export interface Stored<T> {
  readonly name: string;
  readonly record: T;
  readonly revision: number;
}

/** Reads and writes one kind of login record, such as join tokens. Each is stored under the key `<kind>.<name>`. */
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

  /**
   * Decodes a record from the bucket. Returns null if it is malformed, so that a damaged key or token lets nobody in.
   */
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

  /**
   * Updates the record if it is still at `revision`. If `revision` is omitted, creates a new record.
   *
   * @returns false if the write conflicts with what is stored
   */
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

/**
 * The key filter with which the auth callout (`fleet-callout`) watches all records. No other program uses it, so a
 * watch with this filter shows that the service is running.
 */
export const CALLOUT_FILTER = "*.*";

/** The auth callout (`fleet-callout`) regularly writes `{}` to this key to show that it is working. */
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

/** Returns why a join token admits no more devices, or null if it still admits them. */
export function tokenRefusal(token: TokenRecord, nowMs: number) {
  if (token.revokedAt !== undefined) return "TokenRevoked";
  if (token.expiresAt !== undefined && Date.parse(token.expiresAt) <= nowMs) return "TokenExpired";
  return token.used >= token.uses ? "TokenUsedUp" : null;
}
