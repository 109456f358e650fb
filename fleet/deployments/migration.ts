/**
 * Reads the rollout state that older operator versions stored for a deployment.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { StagedDeployment } from "./staged_deployment.ts";

/** The generation of the last stable workload, for a deployment that has no list of stable versions yet. */
export function rememberedGeneration({ metadata, status }: FleetDeployment): number | undefined {
  if (status?.rollout !== undefined || status?.observedGeneration === undefined) return status?.lastGoodGeneration;
  // This status is from an operator version that predates staged rollouts and sent each spec to all devices at once.
  // The last spec that it handled counts as stable if more devices are ready than have failed.
  const offset = resourceIdentity(metadata).generation - metadata.generation;
  return status.ready > status.failed ? status.observedGeneration + offset : undefined;
}

/**
 * Whether the rollout of secrets and labels is blocked by a hold from an older operator version, which rolled them out
 * together with the workload. They stay blocked until that hold ends or somebody edits them. Otherwise upgrading the
 * operator would send them to more devices.
 */
export function areValuesHeld({ records: { values, version } }: StagedDeployment): boolean {
  if (values?.inheritedHold === undefined || version?.hold === undefined) return false;
  return values.inheritedHold === (version.inheritedHold ?? version.hold.id);
}
