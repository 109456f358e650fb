/**
 * Reads what an earlier operator has left in a deployment's status.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";

/** The generation whose entries hold the last stable workload, for a deployment without a list of those. */
export function rememberedGeneration({ metadata, status }: FleetDeployment): number | undefined {
  if (status?.rollout !== undefined || status?.observedGeneration === undefined) return status?.lastGoodGeneration;
  // An operator without rollouts gave its last spec to every device.
  const offset = resourceIdentity(metadata).generation - metadata.generation;
  return status.ready > status.failed ? status.observedGeneration + offset : undefined;
}
