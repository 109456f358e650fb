/**
 * Lists the devices that must follow when the fleet moves to new NATS servers, so that none is left behind.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../../contracts/buckets.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { type DeviceInfo, deviceInfo } from "../../../contracts/devices/device.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { decodeEntry, type FleetAccess, reportedValue } from "../../../fleet/ports/fleet_access.ts";
import { type KeyRecord, KEYS, needsApproval, type Stored } from "../../../fleet/logins/records.ts";
import type { Bus } from "../../../lib/bus/port.ts";

/** What a device has reported about its move to new servers, or the reason why there is no report. */
export type MovingDevice =
  | Pick<DeviceInfo, "blocked" | "serverMove" | "serverTrust">
  | "waits for approval"
  | "never reported";

/**
 * Reads each device's progress in moving to new NATS servers, keyed by device id. Omits retired devices.
 *
 * @param enrolled The ids of devices that were given credentials. They are included even if they have never connected
 */
export async function readMovingDevices(
  bus: Bus,
  fleet: FleetAccess,
  enrolled: readonly string[] = [],
): Promise<Map<string, MovingDevice>> {
  const devices = new Map<string, MovingDevice>(enrolled.map((id) => [id, "never reported"]));
  for (const { record } of await readKeys(bus)) {
    if (needsApproval(record)) devices.set(record.deviceId, "waits for approval");
    else if (record.state === "joined") devices.set(record.deviceId, "never reported");
  }
  for (const { metadata, spec } of await fleet.store.list("Device")) {
    if (spec.retired === undefined) devices.set(metadata.name, "never reported");
    else devices.delete(metadata.name);
  }
  await (await bus.bucket(BUCKETS.deviceInfo)).snapshot("*", (entry) => {
    const info = reportedValue(decodeEntry(entry, deviceInfo, documentMaxBytes(BUCKETS.deviceInfo)));
    if (info === undefined || !devices.has(entry.key)) return;
    const { blocked, serverMove, serverTrust } = info;
    devices.set(entry.key, defined({ blocked, serverMove, serverTrust }));
  });
  return devices;
}

/**
 * Lists the devices' login keys. A read-only user gets an empty list, and so does not see devices that have a key but
 * no Device resource. That cannot strand those devices: such a user cannot run `nats move --withdraw`, which makes
 * devices forget the old servers.
 */
function readKeys(bus: Bus): Promise<Stored<KeyRecord>[]> {
  return bus.bucket(BUCKETS.logins).then(
    (bucket) => KEYS.list(bucket),
    (error) => isFleetError(error, "E_BUS_NO_BUCKET") ? [] : Promise.reject(error),
  );
}
