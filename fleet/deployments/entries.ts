/**
 * The entries that devices get, and what is read back from them.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import {
  type EntryContent,
  type StagedEntry,
  stagedEntry,
  workloadIdentity,
  workloadVersion,
} from "../../contracts/deployments/deployment_rollout.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { entrySchemaOf } from "../../contracts/deployments/entry_schema.ts";
import type {
  DesiredDeployment,
  FleetDeployment,
  FleetDeploymentSpec,
} from "../../contracts/deployments/fleet_deployment.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import { isPastWaves, listedIn } from "../rollout/gate.ts";
import { cohortName } from "../rollout/target.ts";
import { type Report, reportedVersion } from "./reports.ts";
import { isStableVersion, presentVersion, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";
import { valuesFor } from "./values.ts";

/** Builds the entry for a workload, without the fields that differ between devices, such as their values. */
export function workloadEntry(
  { metadata, metadata: { name } }: FleetDeployment,
  { podmanV0, revision, rollBack }: Pick<FleetDeploymentSpec, "podmanV0" | "revision" | "rollBack">,
  generation: number,
): DesiredDeployment {
  const { uid: deploymentId } = resourceIdentity(metadata);
  const [schema, version] = [entrySchemaOf(podmanV0), workloadVersion(podmanV0)];
  return defined({ schema, deploymentId, name, generation, version, revision, rollBack, podmanV0 });
}

export function entryContent(stored: StagedEntry): EntryContent {
  const { priorChangedAtMs: _time, priorSuspect: _suspect, ...current } = stored;
  const { ranWell = [], changedAtMs, retried, round, suspect, wasUnhealthy, ...document } = current;
  const past = { ranWell, retried, round, suspect, wasUnhealthy, changedAtMs };
  const [version, identity] = [workloadVersion(document.podmanV0), workloadIdentity(document)];
  const values = valuesDigest(document.values);
  return defined({ stored, document, generation: document.generation, version, identity, values, ...past });
}

/**
 * Decodes a stored entry. Returns undefined if the bytes contain no workload that this version can read.
 *
 * @param share Deduplicates workloads, which may be large. Whole entries cannot be shared if their values differ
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

/**
 * Rebuilds the entry that a report is about, with its values if those are still known. Undefined unless the report is
 * about the present version or a stable one.
 */
export function reportedEntry(
  deployment: StagedDeployment,
  view: WorkloadView,
  report: Report,
): StagedEntry | undefined {
  const { records, resource, stable } = deployment;
  const [{ entry: existing, source }, { generation = 0, specRevision }] = [view, report];
  const present = presentVersion(deployment);
  const known = mayHavePresent(deployment, view, generation) ? [{ ...present, generation }, ...stable] : stable;
  const digest = reportedVersion(report, known.map(({ digest: version, generation }) => ({ version, generation })));
  const found = [...known, present].find((version) => version.digest === digest);
  if (found?.podmanV0 === undefined) return undefined;
  const revision = report.version === undefined ? found.revision : specRevision;
  const document = workloadEntry(resource, defined({ ...found, podmanV0: found.podmanV0, revision }), generation);
  // A report can be published again long after the containers changed. So prefer the time in the stored entry, or else
  // the time by the device's own clock (`spell`), to the time at which the report arrived.
  const changedAtMs = existing?.changedAtMs ?? Math.min(report.receivedAtMs, report.spell ?? Infinity);
  const entry = { ...document, changedAtMs };

  if (report.values === undefined) return entry;
  // The report has only a digest of the device's secrets and labels. Try to match it with the stored entry first, which
  // may still list those values even if they have been edited since.
  const { round, values: named } = existing?.stored ?? {};
  if (valuesDigest(named) === report.values) return defined({ ...entry, values: named, round });
  const { latest, stable: values } = valuesFor(deployment, source, entry.podmanV0, undefined);
  if (valuesDigest(values) === report.values) return defined({ ...entry, values });
  if (valuesDigest(latest) !== report.values) return { ...entry, suspect: "values" };
  return defined({ ...entry, values: latest, suspect: "values", round: records.values?.round?.id });
}

/**
 * Whether a report may be about the spec's current workload, if it comes from an older agent that names only a
 * generation number. After a restore from backup, a new workload can reuse the number of one that devices already run,
 * so the rollout must also have allowed this device to start.
 */
function mayHavePresent(deployment: StagedDeployment, { device, entry }: WorkloadView, generation: number): boolean {
  const { records: { version: record }, resource, workloadGeneration } = deployment;
  if (generation < workloadGeneration || generation > resourceIdentity(resource.metadata).generation) return false;
  if (isStableVersion(deployment) || generation === entry?.generation) return true;
  if (record === undefined) return false;
  const { admitted, taken } = listedIn(record);
  // An online device must be recorded as having started. For an offline device, being admitted to the wave is enough:
  // it may have the change from before the restore, and must keep counting towards that wave.
  const listed = device.status?.liveness === "Online" ? taken : admitted;
  return listed.has(device.metadata.name) || isPastWaves(record, cohortName(device.status?.arch));
}
