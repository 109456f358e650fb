/**
 * Rebuilds a device's entry from its report, after a restore or a lost bucket. It runs before the rules, which then
 * treat the rebuilt entry like a stored one.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { DeviceEntry, StagedEntry } from "../../contracts/deployment_rollout.ts";
import type { PodmanV0 } from "../../contracts/podman_workload.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { valuesDigest } from "../../contracts/secrets.ts";
import { isPastWaves, listedIn } from "../rollout/gate.ts";
import { cohortName } from "../rollout/target.ts";
import { entryContent, workloadEntry } from "./entries.ts";
import { type Report, reportedVersion } from "./reports.ts";
import {
  deploymentChange,
  isStableVersion,
  presentVersion,
  type StagedDeployment,
  type StoredView,
} from "./rollout.ts";
import { valuesFor } from "./values.ts";

export interface WorkloadView extends StoredView {
  /**
   * What is missing from the bucket. `entry` is rebuilt and can be written back; with `values` it lacks those that the
   * device has; with `version`, the device may run something that nobody knows.
   */
  readonly lost?: "entry" | "values" | "version";
}

export function recover(deployment: StagedDeployment, view: StoredView): WorkloadView {
  const { device, entry, heartbeatAtMs, isUncounted, report } = view;
  if (entry !== undefined) return view;
  if (report?.generation === undefined) {
    const { version: record } = deployment.records;
    // Its report was lost too. It reports again, and must not go back meanwhile.
    const hasTaken = isUncounted && record !== undefined && listedIn(record).taken.has(device.metadata.name);
    return hasTaken ? { ...view, lost: "version" } : view;
  }
  const running = reportedEntry(deployment, view, report);
  const isPresent = running?.version === deploymentChange(deployment.resource).content;
  // Its report is left over from a time when it was a target before.
  if (!isPresent && !isUncounted) return view;
  // A backup brings back old reports, but no heartbeat. A device without one may have moved on.
  if (running === undefined || (!isPresent && heartbeatAtMs === undefined)) return { ...view, lost: "version" };
  const content = entryContent(running);
  const rebuilt: DeviceEntry = defined({ ...content, values: report.values, receivedAtMs: report.receivedAtMs });
  return { ...view, entry: rebuilt, lost: content.values === report.values ? "entry" : "values" };
}

/** The values that a device would get with a workload: its own if they are known, or else the stable ones. */
export function valuesWith(deployment: StagedDeployment, { entry, lost, source }: WorkloadView, workload: PodmanV0) {
  return valuesFor(deployment, source, workload, lost === "values" ? undefined : entry?.document).stable;
}

/** The entry that a report is about, if it is the present or a stable version. It has values if those are still known. */
export function reportedEntry(deployment: StagedDeployment, view: StoredView, report: Report): StagedEntry | undefined {
  const { records, resource, stable } = deployment;
  const { generation = 0, specRevision } = report;
  const present = presentVersion(deployment);
  const known = mayHavePresent(deployment, view, generation) ? [{ ...present, generation }, ...stable] : stable;
  const digest = reportedVersion(report, known.map(({ digest: version, generation }) => ({ version, generation })));
  const found = [...known, present].find((version) => version.digest === digest);
  if (found?.podmanV0 === undefined) return undefined;
  const revision = report.version === undefined ? found.revision : specRevision;
  const document = workloadEntry(resource, defined({ ...found, podmanV0: found.podmanV0, revision }), generation);
  // The report may have been published again, so only the device's own clock tells when it took this.
  const entry = { ...document, changedAtMs: Math.min(report.receivedAtMs, report.spell ?? Infinity) };

  const { latest, stable: values } = valuesFor(deployment, view.source, entry.podmanV0, undefined);
  if (report.values === undefined) return entry;
  if (valuesDigest(values) === report.values) return defined({ ...entry, values });
  if (valuesDigest(latest) !== report.values) return { ...entry, suspect: "values" };
  return defined({ ...entry, values: latest, suspect: "values", round: records.values?.round?.id });
}

/**
 * Whether an older agent that names a generation of the present workload may be believed. After a restore, a new change
 * can reuse the number of one that the devices run, so the record must have given it the change.
 */
function mayHavePresent(deployment: StagedDeployment, { device, entry }: StoredView, generation: number): boolean {
  const { records: { version: record }, resource, workloadGeneration } = deployment;
  if (generation < workloadGeneration || generation > resourceIdentity(resource.metadata).generation) return false;
  if (isStableVersion(deployment) || generation === entry?.generation) return true;
  if (record === undefined) return false;
  const { admitted, taken } = listedIn(record);
  // One that falls silent before it gets the change anew must not pass its place on.
  const listed = device.status?.liveness === "Online" ? taken : admitted;
  return listed.has(device.metadata.name) || isPastWaves(record, cohortName(device.status?.arch));
}
