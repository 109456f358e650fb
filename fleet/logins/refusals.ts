/**
 * Counts the devices that a token turns away because it has expired or is used up. Only a client that has proved the
 * token's secret is counted, and a token has one record of limited size, so nobody can fill the bucket in this way.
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

/** How long a refusal counts, in ms. A device that is switched on asks again within an hour. */
export const REFUSAL_COUNTS_MS = 3 * 3_600_000;
/** The minimum time between two writes that record a refusal of the same device, in ms. */
const RENEW_AFTER_MS = 30 * 60_000;

/** The age of a timestamp. It is an absolute value, because setting a clock back puts timestamps in the future. */
const ageMs = (at: string, nowMs: number) => Math.abs(nowMs - Date.parse(at));

function recentRefusals(record: RefusalsRecord | undefined, nowMs: number): Map<string, string> {
  return new Map(Object.entries(record?.keys ?? {}).filter(([, at]) => ageMs(at, nowMs) < REFUSAL_COUNTS_MS));
}

/** The record after one more refusal, or null if that is not worth a write. */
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
 * Records that a token has refused a device. If another callout writes first, the device is counted when it next asks.
 */
export async function recordRefusal(bucket: KvBucket, tokenId: string, key: string, nowMs: number): Promise<void> {
  const stored = await REFUSALS.get(bucket, tokenId);
  const record = withRefusal(stored?.record, key, nowMs);
  if (record !== null) await REFUSALS.write(bucket, tokenId, record, stored?.revision);
}

/** How many devices would join if the token were extended, up to {@link REFUSED_KEYS_MAX}. */
export function refusedCount(token: TokenRecord, record: RefusalsRecord | undefined, nowMs: number): number {
  const refusal = tokenRefusal(token, nowMs);
  return refusal === "TokenExpired" || refusal === "TokenUsedUp" ? recentRefusals(record, nowMs).size : 0;
}
