/**
 * Reads what an earlier operator has left of a deployment's rollout.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { StagedDeployment } from "./staged_deployment.ts";

/** The generation of the last stable workload, for a deployment that has no list of stable versions yet. */
export function rememberedGeneration({ metadata, status }: FleetDeployment): number | undefined {
  if (status?.rollout !== undefined || status?.observedGeneration === undefined) return status?.lastGoodGeneration;
  // An operator without rollouts gave its last spec to every device.
  const offset = resourceIdentity(metadata).generation - metadata.generation;
  return status.ready > status.failed ? status.observedGeneration + offset : undefined;
}

/**
 * Whether values must wait for a hold that an earlier operator raised on a workload and its values together. They wait
 * until that hold ends or somebody edits them. Otherwise upgrading the operator would send them to more devices.
 */
export function areValuesHeld({ records: { values, version } }: StagedDeployment): boolean {
  if (values?.inheritedHold === undefined || version?.hold === undefined) return false;
  return values.inheritedHold === (version.inheritedHold ?? version.hold.id);
}
