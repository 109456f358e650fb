/**
 * Finds out which certificate authorities (CAs) the devices trust. The control plane's files do not say, because
 * `fleetctl nats move` can change the trusted CAs from any machine.
 *
 * A test connection cannot show that a device trusts a new CA, because the server does not use that CA yet. So devices
 * report which CAs they trust. If `fleetctl nats init` cannot read these reports, it refuses to change to another
 * private CA: a wrong guess would lock the devices out, and someone would have to visit each one.
 *
 * @module
 */
import { BUCKETS } from "../../../contracts/buckets.ts";
import { authorityDigest, type ServerMove, type ServerTrust } from "../../../contracts/devices/server_move.ts";
import { readServerSettings } from "../../../fleet/access/server_settings.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import type { Bus } from "../../../lib/bus/port.ts";
import { type MovingDevice, readMovingDevices } from "./moving_devices.ts";

export interface FleetTrust {
  /** The CAs that each device trusts, keyed by device id. */
  readonly devices: ReadonlyMap<string, ServerTrust>;
  /** The CAs that the latest `fleetctl nats move` tells devices to trust, as PEM. */
  readonly offered: readonly string[];
}

/**
 * Describes a fleet in which `fleetctl nats move` has never changed the devices' trusted CAs. `fleetctl nats init`
 * assumes this if the server lacks a bucket that {@link readFleetTrust} reads.
 */
export const NO_MOVES: FleetTrust = { devices: new Map(), offered: [] };

/** What a device trusts until `fleetctl nats move` changes that: the CA file that it was installed with. */
export const INSTALLED_TRUST: ServerTrust = { caFile: true, authorities: [] };

/** Returns the CAs that a device trusts now, and will still trust after applying the latest `fleetctl nats move`. */
export function trustOf(device: MovingDevice, move: ServerMove | undefined): ServerTrust {
  const offered = move?.authorities?.map(authorityDigest) ?? [];
  const present = currentTrust(device);
  if (!move?.withdraw || offered.length === 0) return present;
  // After `fleetctl nats move --withdraw`, the device will trust only the CAs in `offered`. Count only those, because
  // the device could drop the rest before the server gets its new certificate.
  return { caFile: false, authorities: present.authorities.filter((digest) => offered.includes(digest)) };
}

function currentTrust(device: MovingDevice): ServerTrust {
  if (typeof device === "string" || !device.serverMove) return INSTALLED_TRUST;
  // A move may have withdrawn any CA, so count on none that the device does not name.
  return device.serverTrust ?? { caFile: false, authorities: [] };
}

/**
 * Reads which CAs each device trusts, and which CAs the current server move offers.
 *
 * @param enrolled The ids of devices that were given credentials. They are included even if they have never connected
 */
export async function readFleetTrust(bus: Bus, fleet: FleetAccess, enrolled: readonly string[]): Promise<FleetTrust> {
  const { move } = await readServerSettings(await bus.bucket(BUCKETS.settings));
  const devices = await readMovingDevices(bus, fleet, enrolled);
  return {
    devices: new Map(devices.entries().map(([id, device]) => [id, trustOf(device, move)])),
    offered: move?.authorities ?? [],
  };
}
