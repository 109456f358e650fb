/**
 * The devices behind each count of a deployment.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { DEPLOYMENT_TARGET_STATES, entryState } from "./deployment_counts.ts";
import type { Column } from "../display/blocks.ts";
import { type DeploymentOnDevice, reportedValue } from "../fleet_access.ts";
import { isPlacedOn } from "../placement.ts";
import { sameJson } from "../same_json.ts";
import { SecretCatalog } from "../secrets/catalog.ts";
import { latestValues, sourceOf } from "../secrets/device_values.ts";
import { deploymentPhaseCell, deploymentStatusColumns } from "./kind.ts";
import { deploymentChange } from "./rollout.ts";

export const DEPLOYMENT_PHASE_NAMES = ["targets", ...DEPLOYMENT_TARGET_STATES];

/** A target's state is how the present workload and revision went on it. */
function targetState(deployment: FleetDeployment, { entry, status }: DeploymentOnDevice) {
  // The operator counts with the same function, so a list always matches its count.
  return entry?.identity === deploymentChange(deployment).identity
    ? entryState(entry.generation, reportedValue(status), entry.values)
    : "pending";
}

/**
 * @param devices All devices, because one that waits for its first workload has no entry
 * @param catalog Without it, a device that waits for a secret is taken to have it
 */
export function targetsOfDeployment(
  deployment: FleetDeployment,
  found: readonly DeploymentOnDevice[],
  devices: ReadonlyMap<string, Device>,
  catalog = new SecretCatalog(),
) {
  const { metadata, spec, status } = deployment;
  const byId = new Map(found.map((one) => [one.deviceId, one]));
  const waiting = new Set(
    status?.waiting
      ? devices.values().filter((device) => isPlacedOn(deployment, device)).map((device) => device.metadata.name)
      : [],
  );
  const absent = {
    deploymentId: resourceIdentity(metadata).uid,
    desired: { kind: "absent" },
    status: { kind: "absent" },
  } as const;
  const ids = waiting.union(
    new Set(found.filter(({ desired }) => desired.kind !== "absent").map((one) => one.deviceId)),
  );
  return [...ids].sort().map((deviceId) => {
    const target: DeploymentOnDevice = byId.get(deviceId) ?? { ...absent, deviceId };
    const desiredGeneration = reportedValue(target.desired)?.generation ?? null;
    const [device, held] = [devices.get(deviceId), target.entry?.document];
    const waitsForValues = device !== undefined && waiting.has(deviceId) &&
      !sameJson(latestValues(spec.podmanV0, sourceOf(device, device.spec.groups, catalog), held), held?.values);
    return { ...target, desiredGeneration, state: waitsForValues ? "pending" : targetState(deployment, target) };
  });
}

type Target = ReturnType<typeof targetsOfDeployment>[number];

export function deploymentDeviceColumns<T extends Target>(liveness: Column<T>[], nowMs: number): Column<T>[] {
  return [
    ...liveness,
    { title: "COUNTED", cell: ({ state }) => deploymentPhaseCell(state) },
    ...deploymentStatusColumns<T>(nowMs, ({ state }) => state === "pending"),
  ];
}
