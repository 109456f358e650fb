/**
 * Reads the rollout state that older operator versions stored for a deployment.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { StagedDeployment } from "./staged_deployment.ts";

/** Finds the generation of the last stable workload, for a deployment that has no list of stable versions yet. */
export function rememberedGeneration({ metadata, status }: FleetDeployment): number | undefined {
  if (status?.rollout !== undefined || status?.observedGeneration === undefined) return status?.lastGoodGeneration;
  // This status is from an operator version that predates staged rollouts and sent each spec to all devices at once.
  // The last spec that it handled counts as stable if more devices are ready than have failed.
  const offset = resourceIdentity(metadata).generation - metadata.generation;
  return status.ready > status.failed ? status.observedGeneration + offset : undefined;
}

/**
 * Whether a deployment's secrets and labels must still wait because an older operator held its rollout.
 *
 * Older operators had one rollout for containers, secrets and labels. If that rollout was held, upgrading the operator
 * must not send the secrets and labels to more devices. So they wait until the container rollout continues, or until
 * somebody edits them.
 */
export function areValuesHeld({ records: { values, version } }: StagedDeployment): boolean {
  if (values?.inheritedHold === undefined || version?.hold === undefined) return false;
  return values.inheritedHold === (version.inheritedHold ?? version.hold.id);
}
