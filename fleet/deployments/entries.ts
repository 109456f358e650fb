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
import type { PodmanV0 } from "../../contracts/podman_workload.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { valuesDigest } from "../../contracts/secrets.ts";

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

export function entryContent({ ranWell = [], retried, round, ...document }: StagedEntry): EntryContent {
  const { deploymentId, generation, podmanV0 } = document;
  const identity = workloadIdentity(document);
  const attempt = attemptOf(deploymentId, identity);
  const [version, values] = [workloadVersion(podmanV0), valuesDigest(document.values)];
  return defined({ document, generation, version, identity, attempt, ranWell, retried, round, values });
}

/** The reverse of {@link entryContent}. */
export function storedEntry({ document, ranWell, retried, round }: EntryContent): StagedEntry {
  return defined({ ...document, ranWell: ranWell.length > 0 ? [...ranWell] : undefined, retried, round });
}

/** An entry without what belongs to its device. */
export function sharedEntry({ logins: _logins, values, ...entry }: DesiredDeployment): DesiredDeployment {
  return values === undefined ? entry : { ...entry, schema: entrySchemaOf(entry.podmanV0) };
}

/**
 * Undefined if the bytes hold no workload that this version can read.
 *
 * @param share Returns one copy of each workload, which may be large: entries with a device's own values all differ
 */
export function readEntryContent(
  bytes: Uint8Array,
  share = (_version: string, own: PodmanV0) => own,
): EntryContent | undefined {
  try {
    const entry = decodeBytes(stagedEntry, bytes, documentMaxBytes(BUCKETS.desiredState));
    return entryContent({ ...entry, podmanV0: share(workloadVersion(entry.podmanV0), entry.podmanV0) });
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return undefined;
  }
}
