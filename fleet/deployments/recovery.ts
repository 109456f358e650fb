/**
 * Rebuilds a device's entry from its report, after a restore or a lost bucket. It runs before the rules, which treat a
 * rebuilt entry like a stored one. What it cannot rebuild, it marks as `unknown`.
 *
 * A report may be as old as the backup, and nothing shows that: an agent corrects its reports later than it sends its
 * heartbeat, and an agent that has restarted reports nothing until it has an entry. So an entry is written back only if
 * it has the present workload and the latest values. Any other entry could take the device back.
 *
 * @module
 */
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { defined } from "../../contracts/core/defined.ts";
import { listedIn } from "../rollout/gate.ts";
import { latestValues, type ValueSource } from "../secrets/device_values.ts";
import { entryContent, reportedEntry } from "./entries.ts";
import { deploymentChange, isStableVersion, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

/**
 * For this long after operators resume from a restore, a new rollout may repeat a change that the backup lacks, in ms.
 */
const REPEATED_WITHIN_MS = 24 * 3_600_000;

export function recover(deployment: StagedDeployment, view: WorkloadView): WorkloadView {
  const { device, entry, isUncounted, report, source } = view;
  if (entry !== undefined) return view;
  if (report?.generation === undefined) {
    return isUncounted && mayRunUnreported(deployment, device.metadata.name) ? { ...view, unknown: "version" } : view;
  }
  const running = reportedEntry(deployment, view, report);
  if (running?.version !== deploymentChange(deployment.resource).content) {
    // If the device has a generation, its report is left over from a time when it was a target before.
    return isUncounted ? { ...view, unknown: "version" } : view;
  }
  const content = entryContent(running);
  const rebuilt = defined({ ...content, values: report.values, receivedAtMs: report.receivedAtMs });
  const mayBeOutdated = isUncounted && source !== undefined &&
    !areLatestValues(report.values, running.podmanV0, source);
  const isKnown = content.values === report.values && !mayBeOutdated;
  return { ...view, entry: rebuilt, unknown: isKnown ? undefined : "values" };
}

/** Whether the digest in a device's report matches the device's latest secrets and labels. */
export function areLatestValues(digest: string | undefined, workload: PodmanV0, source: ValueSource): boolean {
  return digest === valuesDigest(latestValues(workload, source));
}

/**
 * Whether a device without a report may run the deployment all the same: its report was lost, or it joined after the
 * backup. The latter looks like a new device, so new devices wait for their wave too in the rollouts after a restore.
 */
function mayRunUnreported(deployment: StagedDeployment, deviceId: string): boolean {
  const { records: { version: record }, resumedAtMs } = deployment;
  if (record !== undefined && listedIn(record).taken.has(deviceId)) return true;
  if (resumedAtMs === undefined || isStableVersion(deployment)) return false;
  return record === undefined || Date.parse(record.startedAt) < resumedAtMs + REPEATED_WITHIN_MS;
}
