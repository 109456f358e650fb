/**
 * Reads what an earlier operator has left of a deployment's rollout.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { StagedDeployment } from "./staged_deployment.ts";

/** The generation whose entries hold the last stable workload, for a deployment without a list of those. */
export function rememberedGeneration({ metadata, status }: FleetDeployment): number | undefined {
  if (status?.rollout !== undefined || status?.observedGeneration === undefined) return status?.lastGoodGeneration;
  // An operator without rollouts gave its last spec to every device.
  const offset = resourceIdentity(metadata).generation - metadata.generation;
  return status.ready > status.failed ? status.observedGeneration + offset : undefined;
}

/**
 * Such an operator held a workload and the values that changed with it as one. Those values wait until that hold ends or
 * somebody edits them, or the upgrade would send them to further devices.
 */
export function areValuesHeld({ records: { values, version } }: StagedDeployment): boolean {
  if (values?.inheritedHold === undefined || version?.hold === undefined) return false;
  return values.inheritedHold === (version.inheritedHold ?? version.hold.id);
}
