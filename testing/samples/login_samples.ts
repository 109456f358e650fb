/**
 * The keys of devices that have joined, or asked to.
 *
 * @module
 */
import { type KeyRecord, KEYS, type Stored } from "../../fleet/logins/records.ts";
import type { TokenTerms } from "../../fleet/logins/tokens.ts";
import { DeviceKey, newDeviceSeed } from "../../lib/bus/device_key.ts";
import type { KvBucket } from "../../lib/bus/port.ts";

/** When everything in these samples happened. */
export const LOGIN_TIME = "2026-06-01T12:00:00.000Z";

/** A token whose devices need approval, and then belong to the group `pumps`. */
export const TOKEN_TERMS: TokenTerms = {
  prefix: "pump",
  groups: ["pumps"],
  labels: {},
  uses: 10,
  requiresApproval: true,
  createdAt: LOGIN_TIME,
};

/** Stores the record of a new key. */
export async function storeKey(
  bucket: KvBucket,
  fields: Pick<KeyRecord, "deviceId" | "state"> & Partial<KeyRecord>,
): Promise<Stored<KeyRecord>> {
  const { publicKey } = new DeviceKey(newDeviceSeed());
  await KEYS.write(bucket, publicKey, {
    fleetId: "f".repeat(32),
    tokenId: "0".repeat(8),
    since: LOGIN_TIME,
    ...fields,
  });
  const stored = await KEYS.get(bucket, publicKey);
  if (stored === null) throw new Error(`Cannot store the key of ${fields.deviceId}`);
  return stored;
}

/** The state that a key has now, or undefined if its record is gone. */
export async function stateOfKey(bucket: KvBucket, { name }: Stored<KeyRecord>): Promise<string | undefined> {
  return (await KEYS.get(bucket, name))?.record.state;
}
