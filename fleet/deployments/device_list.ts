/**
 * The devices behind each count of a deployment.
 *
 * @module
 */
import { DEPLOYMENT_TARGET_STATES, deploymentTargetState } from "./deployment_counts.ts";
import type { Column } from "../display/blocks.ts";
import { type DeploymentOnDevice, reportedValue } from "../fleet_access.ts";
import { deploymentPhaseCell, deploymentStatusColumns } from "./kind.ts";

export const DEPLOYMENT_PHASE_NAMES = ["targets", ...DEPLOYMENT_TARGET_STATES];

export function targetsOfDeployment(generation: number, found: readonly DeploymentOnDevice[]) {
  return found.filter(({ desired }) => desired.kind !== "absent").map((entry) => {
    const desiredGeneration = reportedValue(entry.desired)?.generation ?? null;
    // The operator counts with the same function, so a list always matches its count.
    const state = deploymentTargetState(generation, desiredGeneration, reportedValue(entry.status) ?? null);
    return { ...entry, desiredGeneration, state };
  });
}

type Target = ReturnType<typeof targetsOfDeployment>[number];

export function deploymentDeviceColumns<T extends Target>(liveness: Column<T>[], nowMs: number): Column<T>[] {
  return [
    ...liveness,
    { title: "COUNTED", cell: ({ state }) => deploymentPhaseCell(state) },
    ...deploymentStatusColumns(nowMs),
  ];
}
