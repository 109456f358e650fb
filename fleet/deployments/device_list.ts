/**
 * The devices behind each count of a deployment.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import type { Column } from "../display/blocks.ts";
import { type DeploymentOnDevice, reportedValue } from "../fleet_access.ts";
import { isPlacedOn } from "../placement.ts";
import { SecretCatalog } from "../secrets/catalog.ts";
import { sourceOf } from "../secrets/device_values.ts";
import { deploymentPhaseCell, deploymentStatusColumns } from "./kind.ts";
import { DEPLOYMENT_TARGET_STATES, type DeploymentTargetState, foundReport } from "./reports.ts";
import { workloadGenerationOf } from "./rollout.ts";
import { type DeploymentStanding, leftOverStanding, standingOf } from "./standing.ts";

export const DEPLOYMENT_PHASE_NAMES = ["targets", ...DEPLOYMENT_TARGET_STATES];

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
  const { metadata, status } = deployment;
  const staged = {
    resource: deployment,
    workloadGeneration: workloadGenerationOf(deployment),
    stable: [],
    records: {},
  };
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
    const [device, { entry }, report] = [devices.get(deviceId), target, foundReport(target)];
    if (device === undefined || !isPlacedOn(deployment, device)) {
      return { ...target, desiredGeneration, state: stateOf(leftOverStanding(deployment, entry, report)) };
    }
    const source = status?.waiting ? sourceOf(device, device.spec.groups, catalog) : undefined;
    const view = { device, entry, report, source, isOnHold: false, isUncounted: false, heartbeatAtMs: undefined };
    // The operator counts with the same function, so a list matches its count.
    return { ...target, desiredGeneration, state: stateOf(standingOf(staged, view)) };
  });
}

function stateOf({ outcome }: DeploymentStanding): DeploymentTargetState {
  return outcome?.kind === "succeeded" ? "ready" : outcome?.kind ?? "pending";
}

type Target = ReturnType<typeof targetsOfDeployment>[number];

export function deploymentDeviceColumns<T extends Target>(liveness: Column<T>[], nowMs: number): Column<T>[] {
  return [
    ...liveness,
    { title: "COUNTED", cell: ({ state }) => deploymentPhaseCell(state) },
    ...deploymentStatusColumns<T>(nowMs, ({ state }) => state === "pending"),
  ];
}
