/**
 * Keeps the versions that a device runs beyond its retirement.
 *
 * @module
 */
import { PREDECESSOR_ANNOTATION } from "../../../contracts/membership/device_resource.ts";
import { predecessorNote } from "../../../fleet/deployments/predecessor.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { retryOnConflict } from "../../changes/write.ts";

/**
 * Notes in a device's annotation which versions it runs. Call it before retiring the device, which then loses its
 * entries. A successor that is named later inherits the note, and so starts no older version on the device's data.
 */
export async function recordVersions(name: string, fleet: FleetAccess): Promise<void> {
  const { store } = fleet;
  await retryOnConflict("retire", store, "Device", name, async (device, tryWrite) => {
    if (device === null || device.spec.retired !== undefined) return true;
    const ran = predecessorNote((await fleet.deployments({ deviceId: name })).found, device);
    if (ran === undefined) return true;
    const { metadata: { annotations, labels = {}, resourceVersion }, spec } = device;
    const input = { name, labels, annotations: { ...annotations, [PREDECESSOR_ANNOTATION]: ran }, spec };
    const written = await tryWrite(() => store.replace("Device", input, resourceVersion));
    return written !== "unknown" && written.ok ? true : "retry";
  });
}
