/**
 * Which secrets a device may have on its disk, for whoever must rotate them.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { type DesiredDeployment, desiredDeployment } from "../../contracts/fleet_deployment.ts";
import { registryOf } from "../../contracts/secrets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { decodeEntry, type FleetAccess, reportedValue } from "../fleet_access.ts";
import { isPlacedOn } from "../placement.ts";

type Workload = Pick<DesiredDeployment, "logins" | "podmanV0">;

/** Such as `secret db-password` and `login to registry.example`, whether delivered or made on the device. */
export async function heldSecrets(bus: Bus, fleet: FleetAccess, deviceId: string): Promise<string[]> {
  const workloads = new Map<string, Workload>();
  await (await bus.bucket(BUCKETS.desiredState)).snapshot(`${deviceId}.*`, (stored) => {
    const entry = reportedValue(decodeEntry(stored, desiredDeployment, documentMaxBytes(BUCKETS.desiredState)));
    if (entry !== undefined) workloads.set(entry.deploymentId, entry);
  });
  for (const [uid, workload] of await beforeRetirement(fleet, deviceId)) {
    workloads.set(uid, workloads.get(uid) ?? workload);
  }
  const names = workloads.values().flatMap(({ logins = {}, podmanV0 }) => [
    ...podmanV0.containers.flatMap(({ secrets = [] }) => secrets.map(({ name }) => `secret ${name}`)),
    ...Object.keys(logins).map((registry) => `login to ${registry}`),
  ]);
  return [...new Set(names)].sort();
}

/** A retired device has no entries, but may never have heard of that. */
async function beforeRetirement({ store }: FleetAccess, deviceId: string): Promise<[uid: string, Workload][]> {
  const device = await store.get("Device", deviceId);
  if (device?.spec.retired === undefined) return [];
  const inService = { ...device, spec: { groups: device.spec.groups } };
  return (await store.list("FleetDeployment")).filter((deployment) => isPlacedOn(deployment, inService))
    .map(({ metadata: { uid }, spec: { podmanV0 } }) => {
      const logins = Object.fromEntries(podmanV0.containers.map(({ image }) => [registryOf(image), ""]));
      return [uid, { podmanV0, logins }];
    });
}
