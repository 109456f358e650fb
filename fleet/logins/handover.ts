/**
 * Transfers a device's id to the new key of a reflashed machine.
 *
 * Both the old and the new id are revoked briefly, because that makes the auth callout close their connections, which
 * no other program may do. The old key's record stays revoked. The new key's record keeps its former id. Otherwise a
 * device that presents proof of having joined under that id would suggest that the server was restored from a backup.
 *
 * `device approve --as` cannot do this, because it knows only devices that wait for approval, and a mistyped `--as`
 * must lock nobody out.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { shell } from "../../lib/shell_command.ts";
import { admittedAs, type KeyRecord, KEYS, needsApproval, type RevocationRecord, type Stored } from "./records.ts";
import { revokedSince } from "./revocations.ts";

/** What is stored under one device id. */
export interface DeviceRecords {
  readonly id: string;
  readonly device: Device | null;
  readonly keys: readonly Stored<KeyRecord>[];
  readonly revocation: RevocationRecord | undefined;
}

export interface Handover {
  readonly successor: Stored<KeyRecord>;
  /** The other keys that have had the device's name. */
  readonly replaced: readonly Stored<KeyRecord>[];
  /** Whether the successor has the name already, so that only its former id is left to remove. */
  readonly isDone: boolean;
  /** When the name was revoked, if it is revoked. */
  readonly revokedAt: string | undefined;
}

const isOnline = ({ device }: DeviceRecords) => device?.status?.liveness === "Online";

/** The key that will get the name, or that got it in an earlier run of the same command. */
export function successorKeys(old: DeviceRecords, fresh: DeviceRecords): Stored<KeyRecord>[] {
  const usableKeys = ({ keys }: DeviceRecords) => keys.filter(({ record }) => record.replacedAt === undefined);
  // The two ids are equal if restoring a backup has undone an earlier transfer of the id. The new machine's key then
  // waits for approval under the id that it had taken over.
  if (old.id === fresh.id) return usableKeys(fresh).filter(({ record }) => needsApproval(record));
  return fresh.keys.length > 0
    ? usableKeys(fresh)
    : usableKeys(old).filter(({ record }) => record.formerId === fresh.id);
}

/**
 * Checks that the new machine may take the old device's name, and plans the handover.
 *
 * @param successor One of {@link successorKeys}
 * @param tokenGroups The groups that the successor got by joining
 * @throws {FleetError} `E_CONFLICT` if the names look mistaken, or the old login could not be kept out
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
 * Admits the successor's key under the old device's name.
 *
 * @throws {FleetError} `E_CONFLICT` if somebody has approved, revoked or renamed the successor meanwhile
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
