/**
 * What administrators do with revocations. Callouts enforce them.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { type KeyRecord, KEYS, type RevocationRecord, REVOCATIONS, type Stored } from "./records.ts";

/**
 * Repeating it keeps the first time, and makes the callouts report anew.
 *
 * @param keys The device's own
 */
export async function revokeDevice(
  bucket: KvBucket,
  deviceId: string,
  keys: readonly Stored<KeyRecord>[],
  { reason, revokedAt }: Pick<RevocationRecord, "reason" | "revokedAt">,
): Promise<RevocationRecord> {
  const again = ({ eviction: _, ...stored }: RevocationRecord) => ({ ...stored, ...defined({ reason }) });
  let record: RevocationRecord | null = defined({ reason, revokedAt });
  if (!await REVOCATIONS.write(bucket, deviceId, record)) record = await REVOCATIONS.change(bucket, deviceId, again);
  if (record === null) return await revokeDevice(bucket, deviceId, keys, defined({ reason, revokedAt }));
  // This takes a key off the waiting list. An admitted one stays as it is, so that it works again after a mistake.
  for (const { name } of keys) {
    await KEYS.change(bucket, name, (key) => key.state === "admitted" ? key : { ...key, state: "revoked" });
  }
  return record;
}

/** A key that had not been admitted goes back to waiting. */
export async function liftRevocation(
  bucket: KvBucket,
  deviceId: string,
  keys: readonly Stored<KeyRecord>[],
): Promise<void> {
  for (const { name } of keys) {
    await KEYS.change(bucket, name, (key) => key.state === "revoked" ? { ...key, state: "waiting" } : key);
  }
  await bucket.delete(REVOCATIONS.key(deviceId));
}

/** Carries revocations over into a restored bucket. @returns the devices whose revocations it lacked */
export async function keepRevocations(
  bucket: KvBucket,
  revocations: readonly Stored<RevocationRecord>[],
): Promise<string[]> {
  const kept: string[] = [];
  // The device may have got in during the restore.
  for (const { name, record: { eviction: _, ...record } } of revocations) {
    if (await REVOCATIONS.write(bucket, name, record)) kept.push(name);
  }
  return kept;
}
