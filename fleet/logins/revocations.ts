/**
 * Revokes devices, lifts revocations, and keeps them across a restore. The auth callouts enforce them.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { type Eviction, type KeyRecord, KEYS, type RevocationRecord, REVOCATIONS, type Stored } from "./records.ts";

const EVICTION_POLL_MS = 100;

/**
 * The `reason` of a temporary revocation, which only disconnects a device while its id is transferred to another key. A
 * separate field would not work: older versions of the auth callout drop unknown fields when they update the record.
 */
export const HANDOVER_REASON = "its name passes to a new key";

/** When a device was revoked. Undefined for a revocation that only serves a handover. */
export function revokedSince(record: RevocationRecord | undefined): string | undefined {
  return record?.reason === HANDOVER_REASON ? undefined : record?.revokedAt;
}

/**
 * Revokes a device. Revoking it again keeps the time of the first revocation, and makes the callouts report again.
 *
 * @param keys The device's keys
 */
export async function revokeDevice(
  bucket: KvBucket,
  deviceId: string,
  keys: readonly Stored<KeyRecord>[],
  { reason, revokedAt }: Pick<RevocationRecord, "reason" | "revokedAt">,
): Promise<RevocationRecord> {
  const renewRevocation = ({ eviction: _, ...stored }: RevocationRecord) =>
    revokedSince(stored) === undefined ? defined({ reason, revokedAt }) : { ...stored, ...defined({ reason }) };
  const entry = await bucket.get(REVOCATIONS.key(deviceId));
  // A malformed revocation decodes to null, and is overwritten.
  const earlier = entry && REVOCATIONS.decode(entry);
  const record = earlier === null ? defined({ reason, revokedAt }) : renewRevocation(earlier.record);
  const isWritten = await REVOCATIONS.write(bucket, deviceId, record, entry?.revision);
  if (!isWritten) return await revokeDevice(bucket, deviceId, keys, defined({ reason, revokedAt }));
  // Revoke the keys that are not admitted yet, so that they no longer show as waiting for approval. An admitted key is
  // left unchanged, so that it works again after `unrevoke`.
  for (const { name } of keys) {
    await KEYS.change(bucket, name, (key) => key.state === "admitted" ? key : { ...key, state: "revoked" });
  }
  return record;
}

/**
 * Waits for a callout to report whether a revoked device has been disconnected. Undefined if no callout has reported by
 * `endMs` of the monotonic clock.
 */
export async function awaitEviction(
  bucket: KvBucket,
  deviceId: string,
  endMs: number,
  signal: AbortSignal,
): Promise<Eviction | undefined> {
  while (true) {
    const eviction = (await REVOCATIONS.get(bucket, deviceId))?.record.eviction;
    if (eviction !== undefined || systemClock.monotonicMs() >= endMs) return eviction;
    await systemClock.sleep(EVICTION_POLL_MS, signal);
  }
}

/**
 * Lifts a device's revocation. A key that had not been admitted waits for approval again. A key that was replaced stays
 * revoked.
 */
export async function liftRevocation(
  bucket: KvBucket,
  deviceId: string,
  keys: readonly Stored<KeyRecord>[],
): Promise<void> {
  const isLifted = ({ replacedAt, state }: KeyRecord) => state === "revoked" && replacedAt === undefined;
  for (const { name } of keys) {
    await KEYS.change(bucket, name, (key) => isLifted(key) ? { ...key, state: "waiting" } : key);
  }
  await bucket.delete(REVOCATIONS.key(deviceId));
}

/** Carries revocations over into a restored bucket. @returns the devices whose revocations it lacked */
export async function keepRevocations(
  bucket: KvBucket,
  revocations: readonly Stored<RevocationRecord>[],
): Promise<string[]> {
  const kept: string[] = [];
  // The device may have connected during the restore, so the callouts must evict it again.
  for (const { name, record: { eviction: _, ...record } } of revocations) {
    if (await REVOCATIONS.write(bucket, name, record)) kept.push(name);
  }
  return kept;
}

/** Carries replaced keys over into a restored bucket, whose older records might otherwise admit them. */
export async function keepReplacedKeys(bucket: KvBucket, keys: readonly Stored<KeyRecord>[]): Promise<void> {
  for (const { name, record } of keys) {
    if (record.replacedAt === undefined) continue;
    if (!await KEYS.write(bucket, name, record)) await KEYS.change(bucket, name, () => record);
  }
}
