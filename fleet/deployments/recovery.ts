/**
 * Rebuilds a device's entry (the document that tells it what to run) from its last report. This is needed after a
 * restore from backup or the loss of a bucket. The rollout logic then treats the rebuilt entry like a stored one.
 * Whatever cannot be rebuilt is marked as `unknown`.
 *
 * A rebuilt entry is stored only if it has the current workload and the latest secrets and labels. The report might be
 * as old as the backup: it could say v1 while the device runs v2. Storing an entry for v1 would downgrade the device.
 *
 * Even an online device can have such an old report. An agent sends its heartbeat before it corrects its reports, and a
 * restarted agent may report nothing until it has an entry.
 *
 * So a device that reports anything else keeps what it runs until it is online and its wave has come. It then gets the
 * latest secrets and labels, and needs a place in their round too. If that round is held, only a broken device goes on,
 * with the stable ones.
 *
 * @module
 */
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import { listedIn } from "../rollout/gate.ts";
import { latestValues, type ValueSource } from "../secrets/device_values.ts";
import { entryContent, reportedEntry, workloadEntry } from "./entries.ts";
import { deploymentChange, isStableVersion, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";
import { reportedUntriedValues } from "./values.ts";

/**
 * How long after a restore from backup a new rollout might repeat a change that devices already run, in ms. A restore
 * forgets recent changes, so users apply them again. The time counts from when the control plane resumes.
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
    // The device has no entry, and does not report the workload that the spec asks for. There are two explanations:
    // - NATS has lost the entry (`isUncounted`). The device might run what it reports, so mark its version as unknown.
    // - The report is left over from an earlier time when the deployment targeted the device. Ignore the report.
    return isUncounted ? { ...view, unknown: "version" } : view;
  }
  const content = entryContent(running);
  const rebuilt = defined({ ...content, values: report.values, receivedAtMs: report.receivedAtMs });
  const mayBeOutdated = isUncounted && source !== undefined &&
    !areLatestValues(report.values, running.podmanV0, source);
  const isKnown = content.values === report.values && !mayBeOutdated;
  return { ...view, entry: rebuilt, unknown: isKnown ? undefined : "values" };
}

/**
 * Makes up an entry for a device that has none, but reports secrets that are not stable. With it, their round counts
 * the device, instead of giving its place to one more. The entry must never be stored, because the device runs another
 * workload than the one in its document.
 */
export function entryForRound(deployment: StagedDeployment, view: WorkloadView): DeviceEntry | undefined {
  const { records, resource } = deployment;
  const { report } = view;
  const values = reportedUntriedValues(deployment, view);
  if (values === undefined || report?.generation === undefined) return undefined;
  const document = workloadEntry(resource, resource.spec, report.generation);
  const content = entryContent(defined({ ...document, values, round: records.values?.round?.id }));
  return { ...content, version: report.version ?? content.version, receivedAtMs: report.receivedAtMs };
}

/** Whether the digest in a device's report matches the device's latest secrets and labels. */
export function areLatestValues(digest: string | undefined, workload: PodmanV0, source: ValueSource): boolean {
  return digest === valuesDigest(latestValues(workload, source));
}

/**
 * Whether a device might be running the deployment although we have no report from it. Its report could have been lost,
 * or a restored backup could predate the device.
 *
 * A device that joined after the backup looks exactly like a new device. So shortly after a restore, this returns true
 * for new devices too, and they must wait for their wave.
 */
function mayRunUnreported(deployment: StagedDeployment, deviceId: string): boolean {
  const { records: { version: record }, resumedAtMs } = deployment;
  if (record !== undefined && listedIn(record).taken.has(deviceId)) return true;
  if (resumedAtMs === undefined || isStableVersion(deployment)) return false;
  return record === undefined || Date.parse(record.startedAt) < resumedAtMs + REPEATED_WITHIN_MS;
}
