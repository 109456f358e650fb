/**
 * Lets a reflashed machine keep its device id. The machine has joined again with a new key and a new id, and this
 * module assigns the old id to the new key.
 *
 * Both ids are revoked briefly to close their connections. Only the auth callout is allowed to close connections, and
 * it does so when an id is revoked. The old key stays revoked for good.
 *
 * The new key's record remembers the id under which the machine joined. The machine still logs in with its receipt, the
 * proof that it was admitted under that id. If no record matched the receipt, the auth callout would conclude that the
 * server was restored from a backup.
 *
 * This is separate from `device approve --as`, which handles only devices that await approval, and in which a typo must
 * never lock a device out.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { shell } from "../../lib/shell_command.ts";
import { admittedAs, type KeyRecord, KEYS, needsApproval, type RevocationRecord, type Stored } from "./records.ts";
import { revokedSince } from "./revocations.ts";

/** The Device resource, login keys and revocation that are stored for one device id. */
export interface DeviceRecords {
  readonly id: string;
  readonly device: Device | null;
  readonly keys: readonly Stored<KeyRecord>[];
  readonly revocation: RevocationRecord | undefined;
}

export interface Handover {
  readonly successor: Stored<KeyRecord>;
  /** The device's previous login keys, which the new key replaces. */
  readonly replaced: readonly Stored<KeyRecord>[];
  /**
   * True if the new machine's key already has the old device's id. It only remains to remove the id that the machine
   * got when it joined.
   */
  readonly isDone: boolean;
  /** When the old device's id was revoked. Undefined if it is not revoked. */
  readonly revokedAt: string | undefined;
}

const isOnline = ({ device }: DeviceRecords) => device?.status?.liveness === "Online";

/**
 * Finds the login keys of the new machine (`fresh`) that could take over the id of the `old` device. If the command is
 * being repeated, returns the key that has already taken over the id.
 */
export function successorKeys(old: DeviceRecords, fresh: DeviceRecords): Stored<KeyRecord>[] {
  const usableKeys = ({ keys }: DeviceRecords) => keys.filter(({ record }) => record.replacedAt === undefined);
  // The old and new ids are equal if the server was restored from a backup taken before the device was replaced. The
  // new machine already uses the old id, but its key needs approval again.
  if (old.id === fresh.id) return usableKeys(fresh).filter(({ record }) => needsApproval(record));
  return fresh.keys.length > 0
    ? usableKeys(fresh)
    : usableKeys(old).filter(({ record }) => record.formerId === fresh.id);
}

/**
 * Checks that the new machine (`fresh`) is allowed to take over the id of the `old` device, and works out which login
 * keys to replace.
 *
 * @param successor The new machine's key, from {@link successorKeys}
 * @param tokenGroups The groups that the new machine got from its join token
 * @throws {FleetError} `E_CONFLICT` if the user seems to have named the wrong devices, or if the old machine could
 *   still log in afterwards
 */
export function planHandover(
  old: DeviceRecords,
  fresh: DeviceRecords,
  successor: Stored<KeyRecord>,
  tokenGroups: readonly string[],
): Handover {
  const refusal = (why: string) => new FleetError(`Cannot replace device/${old.id}: ${why}`, { code: "E_CONFLICT" });
  const { record } = successor;
  const replaced = old.keys.filter(({ name }) => name !== successor.name);
  const { replacedBy, revokedAt: retiredAsRevokedAt } = old.device?.spec.retired ?? {};
  const revokedAt = retiredAsRevokedAt ?? revokedSince(old.revocation);
  if (record.deviceId !== fresh.id) return { successor, replaced, isDone: true, revokedAt };

  if (successorKeys(old, fresh).length > 1) throw refusal(`several keys ask for the name ${fresh.id}; revoke it`);
  if (record.state === "revoked" || revokedSince(fresh.revocation)) throw refusal(`${fresh.id} is revoked`);
  if (fresh.device?.spec.retired !== undefined) throw refusal(`${fresh.id} is retired`);
  if (replacedBy !== undefined) throw refusal(`it was already replaced by ${replacedBy}`);
  if (revokedAt !== undefined && replaced.length === 0) {
    throw refusal("it has no key, so its login is refused only while its name stays revoked; leave out --keep-name");
  }
  const expected = [...tokenGroups, ...old.device?.spec.groups ?? []];
  const own = fresh.device?.spec.groups.find((group) => !expected.includes(group));
  if (own !== undefined) throw refusal(`${fresh.id} is in use in group ${own}; remove it from that group first`);
  const isLater = (other: KeyRecord) => other.replacedAt === undefined && other.since > record.since;
  const isOlder = !needsApproval(record) && replaced.some((key) => isLater(key.record));
  if (isOlder && (isOnline(old) || !isOnline(fresh))) {
    const swapped = shell`fleetctl device replace ${fresh.id} ${old.id} --keep-name`;
    throw refusal(`it joined after ${fresh.id}; did you mean '${swapped}'?`);
  }
  return { successor, replaced, isDone: false, revokedAt };
}

export async function invalidateKeys(bucket: KvBucket, { replaced }: Handover, at: string): Promise<void> {
  for (const { name } of replaced) {
    await KEYS.change(bucket, name, (key) => ({ replacedAt: at, ...key, state: "revoked" }));
  }
}

/**
 * Assigns `deviceId` to the new machine's key, and allows that key to log in.
 *
 * @throws {FleetError} `E_CONFLICT` if somebody has approved, revoked or renamed the new machine in the meantime
 */
export async function giveName(bucket: KvBucket, { successor }: Handover, deviceId: string): Promise<void> {
  const before = successor.record;
  const isUnchanged = (key: KeyRecord) =>
    key.deviceId === before.deviceId && key.state !== "revoked" && needsApproval(key) === needsApproval(before);
  const former = before.deviceId === deviceId ? {} : { formerId: before.deviceId };
  const written = await KEYS.change(
    bucket,
    successor.name,
    (key) => isUnchanged(key) ? admittedAs(deviceId, { ...key, ...former }) : key,
  );
  if (written?.deviceId === deviceId && written.state === "admitted") return;
  const problem = `${before.deviceId} has changed meanwhile; repeat the command`;
  throw new FleetError(`Cannot replace device/${deviceId}: ${problem}`, { code: "E_CONFLICT" });
}
