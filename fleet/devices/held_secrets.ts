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

type Workload = Pick<DesiredDeployment, "logins" | "podmanV0">;

/** Such as `secret db-password` and `login to registry.example`, whether delivered or made on the device. */
export async function heldSecrets(bus: Bus, fleet: FleetAccess, deviceId: string): Promise<string[]> {
  const workloads = new Map<string, Workload>();
  await (await bus.bucket(BUCKETS.desiredState)).snapshot(`${deviceId}.*`, (stored) => {
    const entry = reportedValue(decodeEntry(stored, desiredDeployment, documentMaxBytes(BUCKETS.desiredState)));
    if (entry !== undefined) workloads.set(entry.deploymentId, entry);
  });
  // A device that was retired while it was offline has no entries, but still runs what it last reported.
  const reported = new Set((await fleet.deployments({ deviceId })).found.map(({ deploymentId }) => deploymentId));
  for (const { metadata: { uid }, spec: { podmanV0 } } of await fleet.store.list("FleetDeployment")) {
    if (!reported.has(uid) || workloads.has(uid)) continue;
    const logins = Object.fromEntries(podmanV0.containers.map(({ image }) => [registryOf(image), ""]));
    workloads.set(uid, { podmanV0, logins });
  }
  const names = workloads.values().flatMap(({ logins = {}, podmanV0 }) => [
    ...podmanV0.containers.flatMap(({ secrets = [] }) => secrets.map(({ name }) => `secret ${name}`)),
    ...Object.keys(logins).map((registry) => `login to ${registry}`),
  ]);
  return [...new Set(names)].sort();
}
