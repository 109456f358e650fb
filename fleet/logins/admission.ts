/**
 * Lets in a device that waits for approval.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { shell } from "../../lib/shell_command.ts";
import type { ResourceStore } from "../ports/resource_store.ts";
import {
  admittedAs,
  type KeyRecord,
  KEYS,
  needsApproval,
  REVOCATIONS,
  type Stored,
  type TokenRecord,
  TOKENS,
} from "./records.ts";

type Placement = Pick<TokenRecord, "groups" | "labels">;

/**
 * Creates the Device resource with the given groups and labels. If a blank Device was already created automatically, it
 * gets the groups and labels. A Device that a person has configured is left unchanged.
 */
async function provideDevice(store: ResourceStore, name: string, { groups, labels }: Placement): Promise<void> {
  while (!(await store.create("Device", { name, labels, spec: { groups } })).ok) {
    const device = await store.get("Device", name);
    if (device === null) continue;
    const { metadata, spec } = device;
    if (metadata.generation > 1 || spec.groups.length > 0) return;
    const input = { name, labels: { ...labels, ...metadata.labels }, spec: { ...spec, groups } };
    if ((await store.replace("Device", input, metadata.resourceVersion)).ok) return;
  }
}

export interface Approval extends Partial<Placement> {
  /** The id to give the device, instead of the one that the server chose for it. */
  readonly as?: string;
}

/**
 * Approves a device that waits to join. The device can log in as soon as its key is marked as admitted. So the Device
 * resource is written first: the device then has its groups when it connects, even if no operator process is running.
 *
 * @param admittedIds The ids of the devices whose keys may log in
 * @returns the device's id
 * @throws {FleetError} `E_STATE` if the device cannot be approved like this
 */
export async function approve(
  { bucket, store }: { readonly bucket: KvBucket; readonly store: ResourceStore },
  { name: key, record }: Stored<KeyRecord>,
  approval: Approval,
  admittedIds: ReadonlySet<string>,
): Promise<string> {
  const refusal = (why: string) => new FleetError(`Cannot approve ${record.deviceId}: ${why}`, { code: "E_STATE" });
  const deviceId = approval.as ?? record.deviceId;
  const isRenamed = deviceId !== record.deviceId;
  if (isRenamed && record.state === "returning") throw refusal("it has joined before, and keeps its id");
  const replace = shell`fleetctl device replace ${deviceId} ${record.deviceId} --keep-name`;
  const ifReflashed = `if this machine takes its place, run '${replace}'`;
  if (admittedIds.has(deviceId)) throw refusal(`another key logs in as ${deviceId}; ${ifReflashed}`);
  if (await REVOCATIONS.get(bucket, deviceId) !== null) throw refusal(`${deviceId} is revoked`);
  const device = await store.get("Device", deviceId);
  // Also look for a revocation in the Device resource, in case the logins bucket was lost or restored from a backup.
  if (device?.spec.retired?.revokedAt !== undefined) {
    throw refusal(`${deviceId} is revoked; repeat 'fleetctl device revoke' for it, or undo that with 'unrevoke'`);
  }
  const token = (await TOKENS.get(bucket, record.tokenId))?.record;
  const groups = approval.groups ?? token?.groups;
  const labels = { ...token?.labels, ...approval.labels };
  if (groups === undefined && device === null) {
    throw refusal(
      "NATS has lost its join token too, and without the token's groups it would remove its containers; give --group",
    );
  }
  if (!isRenamed) await provideDevice(store, deviceId, { groups: groups ?? [], labels });
  else if (!(await store.create("Device", { name: deviceId, labels, spec: { groups: groups ?? [] } })).ok) {
    throw refusal(`device ${deviceId} exists; ${ifReflashed}`);
  }
  const isUnchanged = (stored: KeyRecord) => needsApproval(stored) && stored.deviceId === record.deviceId;
  const written = await KEYS.change(
    bucket,
    key,
    (stored) => isUnchanged(stored) ? admittedAs(deviceId, stored) : stored,
  );
  if (written?.state !== "admitted" || written.deviceId !== deviceId) throw refusal("it no longer waits");
  return deviceId;
}
