/**
 * Rebuilds a device's entry (the document that tells it what to run) from its last report, after a restore from backup
 * or the loss of a bucket. The rollout logic then treats the rebuilt entry like a stored one. Whatever cannot be
 * rebuilt is marked as `unknown`.
 *
 * A report may be as old as the backup, even if the device is online: an agent sends its heartbeat before it corrects
 * its reports, and a restarted agent reports nothing until it has an entry. So a rebuilt entry is stored only if it has
 * the current workload and the latest secrets and labels. Any other entry could downgrade the device.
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
 * For how long after a restore from backup a new rollout is suspected of repeating a change that was made after the
 * backup, in ms. Devices may already run such a change, although no record says so.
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
    // The device reports a workload other than the spec's. If its desired state was lost (`isUncounted`), it may still
    // run that workload. Otherwise the report is left over from when the device was last a target, and is ignored.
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
 * Whether a device may be running the deployment although there is no report from it: the report was lost, or the
 * device joined after the restored backup was made. Such a late joiner cannot be told from a new device, so in the
 * rollouts just after a restore, new devices must wait for their wave too.
 */
function mayRunUnreported(deployment: StagedDeployment, deviceId: string): boolean {
  const { records: { version: record }, resumedAtMs } = deployment;
  if (record !== undefined && listedIn(record).taken.has(deviceId)) return true;
  if (resumedAtMs === undefined || isStableVersion(deployment)) return false;
  return record === undefined || Date.parse(record.startedAt) < resumedAtMs + REPEATED_WITHIN_MS;
}
