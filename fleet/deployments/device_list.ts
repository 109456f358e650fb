/**
 * Lists the devices that a deployment's status counts as ready, failed, pending or unhealthy.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { Column } from "../display/blocks.ts";
import { type DeploymentOnDevice, reportedValue } from "../ports/fleet_access.ts";
import { isPlacedOn } from "../resources/placement.ts";
import { SecretCatalog } from "../secrets/catalog.ts";
import { sourceOf } from "../secrets/device_values.ts";
import { deploymentPhaseCell, deploymentStatusColumns } from "./kind.ts";
import { DEPLOYMENT_TARGET_STATES, type DeploymentTargetState, foundReport } from "./reports.ts";
import { standingOf, workloadStanding } from "./standing.ts";

/** The filters for listing a deployment's devices. They overlap: an `unhealthy` device also matches another state. */
export const DEPLOYMENT_PHASE_NAMES = ["targets", ...DEPLOYMENT_TARGET_STATES, "unhealthy"];
const ABSENT = { kind: "absent" } as const;

/**
 * Lists a deployment's targets, sorted by id, each with its state: ready, failed or pending.
 *
 * @param devices All devices of the fleet. They are needed to list targets that have not been sent the deployment yet
 * @param catalog The stored secrets. If omitted, a device that waits for an edited secret is assumed to have it
 */
export function targetsOfDeployment(
  deployment: FleetDeployment,
  found: readonly DeploymentOnDevice[],
  devices: ReadonlyMap<string, Device>,
  catalog = new SecretCatalog(),
) {
  const { metadata, status } = deployment;
  const staged = { resource: deployment, workloadGeneration: 0, stable: [], records: {} };
  const byId = new Map(found.map((one) => [one.deviceId, one]));
  const ids = new Set(found.filter(({ desired }) => desired.kind !== "absent").map(({ deviceId }) => deviceId));
  for (const [id, device] of status?.waiting ? devices : []) if (isPlacedOn(deployment, device)) ids.add(id);
  const absent = { deploymentId: resourceIdentity(metadata).uid, desired: ABSENT, status: ABSENT };
  return [...ids].sort().map((deviceId) => {
    const target: DeploymentOnDevice = byId.get(deviceId) ?? { ...absent, deviceId };
    const [device, { entry }, report] = [devices.get(deviceId), target, foundReport(target)];
    const source = device && status?.waiting ? sourceOf(device, device.spec.groups, catalog) : undefined;
    const view = { entry, report, source, isOnHold: false, isUncounted: false, heartbeatAtMs: undefined };
    // The totals in the deployment's status come from these same functions, so this list agrees with them.
    const { isUnhealthy, outcome } = device && isPlacedOn(deployment, device)
      ? standingOf(staged, { ...view, device })
      : workloadStanding(deployment, entry, report);
    const state: DeploymentTargetState = outcome?.kind === "succeeded" ? "ready" : outcome?.kind ?? "pending";
    const unhealthy = isUnhealthy === true && device?.status?.liveness === "Online";
    return { ...target, desiredGeneration: reportedValue(target.desired)?.generation ?? null, state, unhealthy };
  });
}

type Target = ReturnType<typeof targetsOfDeployment>[number];

/**
 * Whether a device matches a filter such as `ready` or `unhealthy`. The filter `targets` matches every device.
 *
 * @param phase One of {@link DEPLOYMENT_PHASE_NAMES}
 */
export function isCountedAs({ state, unhealthy }: Target, phase: string): boolean {
  return phase === "targets" || phase === state || (phase === "unhealthy" && unhealthy);
}

export function deploymentDeviceColumns<T extends Target>(liveness: Column<T>[], nowMs: number): Column<T>[] {
  return [
    ...liveness,
    { title: "COUNTED", optional: 1, cell: ({ state }) => deploymentPhaseCell(state) },
    ...deploymentStatusColumns<T>(nowMs, ({ state }) => state === "pending"),
  ];
}
