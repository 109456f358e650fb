/**
 * Builds and decodes desired-state entries. An entry is the document that tells one device what to run for one
 * deployment.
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

/** Builds the part of a desired-state entry that all devices share. It leaves out, for example, secrets and labels. */
export function workloadEntry(
  { metadata, metadata: { name } }: FleetDeployment,
  { podmanV0, revision, rollBack }: Pick<FleetDeploymentSpec, "podmanV0" | "revision" | "rollBack">,
  generation: number,
): DesiredDeployment {
  const { uid: deploymentId } = resourceIdentity(metadata);
  const [schema, version] = [entrySchemaOf(podmanV0), workloadVersion(podmanV0)];
  return defined({ schema, deploymentId, name, generation, version, revision, rollBack, podmanV0 });
}

/** Builds an entry's `next`, which makes a device download a workload's images in advance. */
export function downloadOf(workload: PodmanV0): NonNullable<DesiredDeployment["next"]> {
  const pulled = workload.containers.filter(({ pullPolicy }) => pullPolicy !== "never");
  const images = pulled.map(({ image, pullPolicy }) => defined({ image, pullPolicy }));
  return { version: workloadVersion(workload), images };
}

export function entryContent(stored: StagedEntry): EntryContent {
  const { ranWell = [], changedAtMs, retried, round, suspect, wasUnhealthy, ...document } = stored;
  const past = { ranWell, retried, round, suspect, wasUnhealthy, changedAtMs };
  const [version, identity] = [workloadVersion(document.podmanV0), workloadIdentity(document)];
  const values = valuesDigest(document.values);
  return defined({ stored, document, generation: document.generation, version, identity, values, ...past });
}

/**
 * Decodes one deployment of a device's desired state. Returns undefined if the bytes cannot be decoded.
 *
 * @param share Returns a shared copy of the container definitions, to save memory. The rest of the document cannot be
 *   shared, because secrets and labels differ between devices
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
 * Reconstructs a device's desired state for a deployment from what the device reports to be running. Secrets and labels
 * are included if they can still be identified.
 *
 * @returns undefined if the device runs neither the latest version nor an earlier one that proved stable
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
  // Find out when the device got this change. Prefer the time in its stored entry. Otherwise take the earlier of two
  // times: when the report arrived, and when the device says that it entered its phase (`spell`). The arrival time
  // alone could be far too late, because a device can resend a report.
  const changedAtMs = existing?.changedAtMs ?? Math.min(report.receivedAtMs, report.spell ?? Infinity);
  const entry = { ...document, changedAtMs };

  if (report.values === undefined) return entry;
  // The device reports only a digest of its secrets and labels (`values`), so compare it with each set that the device
  // could have. Try the set in its stored entry first, which can still be the old one after a user's edit.
  const { round, values: named } = existing?.stored ?? {};
  if (valuesDigest(named) === report.values) return defined({ ...entry, values: named, round });
  const { latest, stable: values } = valuesFor(deployment, source, entry.podmanV0, undefined);
  if (valuesDigest(values) === report.values) return defined({ ...entry, values });
  if (valuesDigest(latest) !== report.values) return { ...entry, suspect: "values" };
  return defined({ ...entry, values: latest, suspect: "values", round: records.values?.round?.id });
}

/**
 * Whether the device could be running the deployment's latest containers. A report without a version has only
 * `generation`, the counter that rises with each edit of the deployment's spec.
 *
 * That number alone is no proof, because it can be reused after a restore from backup. So the rollout must also have
 * reached this device.
 */
function mayHavePresent(deployment: StagedDeployment, { device, entry }: WorkloadView, generation: number): boolean {
  const { records: { version: record }, resource, workloadGeneration } = deployment;
  if (generation < workloadGeneration || generation > resourceIdentity(resource.metadata).generation) return false;
  if (isStableVersion(deployment) || generation === entry?.generation) return true;
  if (record === undefined) return false;
  const { admitted, taken } = listedIn(record);
  // The rollout has reached an online device once the device has started the change (`taken`). For an offline device,
  // permission to start (`admitted`) is enough. The device might have installed the change, and a restore might then
  // have erased the record of that install.
  const listed = device.status?.liveness === "Online" ? taken : admitted;
  return listed.has(device.metadata.name) || isPastWaves(record, cohortName(device.status?.arch));
}
