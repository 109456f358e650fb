/**
 * Revokes devices and lifts revocations. Also keeps revocations in force when a backup is restored. The auth callout
 * enforces revocations.
 *
 * A revocation is a record and not an order to the server. So administrators need no login to the NATS system account,
 * and a callout that was down catches up by itself.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { type Eviction, type KeyRecord, KEYS, type RevocationRecord, REVOCATIONS, type Stored } from "./records.ts";

const EVICTION_POLL_MS = 100;

/**
 * The `reason` of a temporary revocation, which only disconnects a device while its id is transferred to another key.
 * The `reason` is what marks the revocation as temporary. A new field could not do that, because older versions of the
 * auth callout drop unknown fields when they update the record.
 */
export const HANDOVER_REASON = "its name passes to a new key";

/** When a device was revoked. Ignores the temporary revocation that is used while a device's key is replaced. */
export function revokedSince(record: RevocationRecord | undefined): string | undefined {
  return record?.reason === HANDOVER_REASON ? undefined : record?.revokedAt;
}

/**
 * Revokes a device's access to NATS. Revoking it again keeps the original time, and makes the auth callout confirm
 * again that the device is disconnected.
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
 * Waits for the auth callout to report whether it has disconnected a revoked device. Returns undefined if there is no
 * report by `endMs`, a time on the monotonic clock.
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
 * Lifts a device's revocation. Any of its keys that was waiting for approval goes back to waiting. A key that another
 * key has replaced stays revoked.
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

/**
 * Copies revocations into a bucket restored from a backup. Returns the ids of the devices whose revocations were added.
 */
export async function keepRevocations(
  bucket: KvBucket,
  revocations: readonly Stored<RevocationRecord>[],
): Promise<string[]> {
  const kept: string[] = [];
  // Drop `eviction`, the note that the device was disconnected. The device might have reconnected during the restore,
  // so the auth callout must disconnect it again.
  for (const { name, record: { eviction: _, ...record } } of revocations) {
    if (await REVOCATIONS.write(bucket, name, record)) kept.push(name);
  }
  return kept;
}

/** Marks replaced device keys as replaced again after a restore, because the backup might still let them log in. */
export async function keepReplacedKeys(bucket: KvBucket, keys: readonly Stored<KeyRecord>[]): Promise<void> {
  for (const { name, record } of keys) {
    if (record.replacedAt === undefined) continue;
    if (!await KEYS.write(bucket, name, record)) await KEYS.change(bucket, name, () => record);
  }
}
