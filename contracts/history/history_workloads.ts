/**
 * How the records of deployments in `task-history` refer to workloads, each of which is stored once.
 *
 * @module
 */
import { type Decoder, object, optional, structureOf } from "../core/codec.ts";
import { type FleetDeploymentSpec, fleetDeploymentSpec } from "../deployments/fleet_deployment.ts";
import { shortText } from "../core/formats.ts";
import { type DeploymentChangeRecord, deploymentChangeRecord } from "./history_records.ts";

/**
 * The key under which the history stores a workload. Clients have permission to write under its prefix, but readers
 * that list a deployment's changes do not see the key.
 *
 * @param digest The workload's `workloadVersion`
 */
export function workloadKey(digest: string): string {
  return `deployment-change.workload.${digest}`;
}

/** A deployment's spec with the digest of its workload in place of the workload. */
export type SpecReference = Omit<FleetDeploymentSpec, "podmanV0"> & { readonly workload: string };

/**
 * A deployment's change as it is stored, in which a spec may have its workload's digest instead of the workload. A
 * record with `specRef` also sets `tooLarge`. Otherwise an earlier client would mistake the record for a deletion.
 */
export type StoredDeploymentChange = DeploymentChangeRecord & {
  readonly previousRef?: SpecReference;
  readonly specRef?: SpecReference;
};

/**
 * The decoders of an object's members. The decoders below are derived from them, so that a new field of a spec or a
 * record needs no change here.
 */
function membersOf(decoder: Decoder<unknown>) {
  const structure = structureOf(decoder);
  if (structure?.kind !== "object") throw new TypeError("Expected the decoder of an object");
  return structure.members;
}

const { podmanV0: _workload, ...settings } = membersOf(fleetDeploymentSpec);
const specReference = optional(object({ ...settings, workload: shortText }));

/** Decodes a deployment's change as it is stored, with references or with whole specs. */
export const storedDeploymentChange = object({
  ...membersOf(deploymentChangeRecord),
  previousRef: specReference,
  specRef: specReference,
}) as Decoder<StoredDeploymentChange>;
