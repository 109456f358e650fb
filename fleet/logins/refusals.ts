/**
 * Counts the devices that could not join because their join token was expired or used up. An attacker cannot use
 * this to fill the storage: only clients that know the token's secret are counted, and each token has one record of
 * limited size.
 *
 * @module
 */
import type { KvBucket } from "../../lib/bus/port.ts";
import {
  REFUSALS,
  type RefusalsRecord,
  REFUSED_KEY_CHARS,
  REFUSED_KEYS_MAX,
  type TokenRecord,
  tokenRefusal,
} from "./records.ts";

/**
 * How long a device whose join token was refused still counts as waiting to join, in ms. A running device retries
 * within an hour, so it stays in the count.
 */
export const REFUSAL_COUNTS_MS = 3 * 3_600_000;
/** The minimum time between two writes that record a refusal of the same device, in ms. */
const RENEW_AFTER_MS = 30 * 60_000;

/** The age of a timestamp. It is an absolute value, because setting a clock back puts timestamps in the future. */
const ageMs = (at: string, nowMs: number) => Math.abs(nowMs - Date.parse(at));

function recentRefusals(record: RefusalsRecord | undefined, nowMs: number): Map<string, string> {
  return new Map(Object.entries(record?.keys ?? {}).filter(([, at]) => ageMs(at, nowMs) < REFUSAL_COUNTS_MS));
}

/**
 * Adds a device's key to the record of refused devices. Returns null if there is nothing to write, because the record
 * is full or the key was added recently.
 */
export function withRefusal(record: RefusalsRecord | undefined, key: string, nowMs: number): RefusalsRecord | null {
  const keys = recentRefusals(record, nowMs);
  const name = key.slice(-REFUSED_KEY_CHARS);
  const lastAt = keys.get(name);
  if (lastAt === undefined && keys.size >= REFUSED_KEYS_MAX) return null;
  if (lastAt !== undefined && ageMs(lastAt, nowMs) < RENEW_AFTER_MS) return null;
  keys.set(name, new Date(nowMs).toISOString());
  return { keys: Object.fromEntries(keys) };
}

/**
 * Records that a device could not join with a join token. If a concurrent write wins, this one is dropped, and
 * the device is recorded when it next tries to join.
 */
export async function recordRefusal(bucket: KvBucket, tokenId: string, key: string, nowMs: number): Promise<void> {
  const stored = await REFUSALS.get(bucket, tokenId);
  const record = withRefusal(stored?.record, key, nowMs);
  if (record !== null) await REFUSALS.write(bucket, tokenId, record, stored?.revision);
}

/**
 * How many devices recently failed to join because this join token is expired or used up. They would join if the
 * token were extended. The count stops at {@link REFUSED_KEYS_MAX}.
 */
export function refusedCount(token: TokenRecord, record: RefusalsRecord | undefined, nowMs: number): number {
  const refusal = tokenRefusal(token, nowMs);
  return refusal === "TokenExpired" || refusal === "TokenUsedUp" ? recentRefusals(record, nowMs).size : 0;
}
