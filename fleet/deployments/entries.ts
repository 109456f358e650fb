/**
 * The entries that devices get, and what is read back from them.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import { defined } from "../../contracts/defined.ts";
import {
  type EntryContent,
  type StagedEntry,
  stagedEntry,
  workloadIdentity,
  workloadVersion,
} from "../../contracts/deployment_rollout.ts";
import { sha256Hex } from "../../contracts/digest.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { type DesiredDeployment, entrySchemaOf, type FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";

/** Tells a workload and revision from the same ones of an earlier deployment with the same name. */
export function attemptOf(uid: string, identity: string): string {
  return sha256Hex(`${uid} ${identity}`);
}

/** The entry of a deployment's present spec. */
export function presentEntry({ metadata, spec }: FleetDeployment, generation: number): DesiredDeployment {
  const { podmanV0, revision, rollBack } = spec;
  const { uid: deploymentId } = resourceIdentity(metadata);
  const { name } = metadata;
  return defined({ schema: entrySchemaOf(podmanV0), deploymentId, name, generation, revision, rollBack, podmanV0 });
}

export function entryContent({ ranWell = [], retried, ...document }: StagedEntry): EntryContent {
  const { deploymentId, generation, podmanV0 } = document;
  const identity = workloadIdentity(document);
  const attempt = attemptOf(deploymentId, identity);
  return defined({ document, generation, version: workloadVersion(podmanV0), identity, attempt, ranWell, retried });
}

/** Undefined if the bytes hold no workload that this version can read. */
export function readEntryContent(bytes: Uint8Array): EntryContent | undefined {
  try {
    return entryContent(decodeBytes(stagedEntry, bytes, documentMaxBytes(BUCKETS.desiredState)));
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return undefined;
  }
}
