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
import { isFleetError } from "../../contracts/errors.ts";
import {
  type DesiredDeployment,
  entrySchemaOf,
  type FleetDeployment,
  type FleetDeploymentSpec,
} from "../../contracts/fleet_deployment.ts";
import type { PodmanV0 } from "../../contracts/podman_workload.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { valuesDigest } from "../../contracts/secrets.ts";

/** The entry that gives a device this workload, without what belongs to the device. */
export function workloadEntry(
  { metadata, metadata: { name } }: FleetDeployment,
  { podmanV0, revision, rollBack }: Pick<FleetDeploymentSpec, "podmanV0" | "revision" | "rollBack">,
  generation: number,
): DesiredDeployment {
  const { uid: deploymentId } = resourceIdentity(metadata);
  const [schema, version] = [entrySchemaOf(podmanV0), workloadVersion(podmanV0)];
  return defined({ schema, deploymentId, name, generation, version, revision, rollBack, podmanV0 });
}

export function entryContent(entry: StagedEntry): EntryContent {
  const { ranWell = [], changedAtMs, retried, round, suspect, ...document } = entry;
  const { generation, podmanV0 } = document;
  const digests = { version: workloadVersion(podmanV0), identity: workloadIdentity(document) };
  const values = valuesDigest(document.values);
  return defined({ document, generation, ...digests, ranWell, retried, round, suspect, changedAtMs, values });
}

/** The reverse of {@link entryContent}. */
export function storedEntry({ document, ranWell, changedAtMs, retried, round, suspect }: EntryContent): StagedEntry {
  const past = ranWell.length > 0 ? [...ranWell] : undefined;
  return defined({ ...document, ranWell: past, retried, round, suspect, changedAtMs });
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
