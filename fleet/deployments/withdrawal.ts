/**
 * Decides whether a change that was sent to a device can still be taken back before the device installs it.
 *
 * @module
 */
import { reportedEntry } from "./entries.ts";
import { hasAnswered } from "./reports.ts";
import { isStableVersion, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

/**
 * Whether the device has been offline since before its desired state (`entry`) was written. It then cannot have seen
 * that state, so the change can safely be cancelled.
 */
export function isEntryUndelivered({ device: { status }, entry, heartbeatAtMs, report }: WorkloadView): boolean {
  if (entry === undefined || hasAnswered(entry, report) || status?.liveness === "Online") return false;
  const goneSinceMs = status === undefined ? 0 : Date.parse(status.livenessSince);
  // Check the last heartbeat too. The device may have come back so recently that its status still says offline.
  return (heartbeatAtMs ?? 0) <= Math.min(goneSinceMs, entry.receivedAtMs);
}

/**
 * Whether a change that was sent to the device can be cancelled without affecting its containers. This is possible if
 * the device runs nothing, or runs a known good version that can be made its desired state again.
 */
export function canWithdraw(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { entry, report } = view;
  if (report === undefined) return hasNeverRun(view);
  const running = reportedEntry(deployment, view, report);
  // To cancel a change, the operator tells the device to keep what it is running. That is unsafe if `running.suspect`
  // is set, which means that the device's secrets or labels are unproven or no longer stored.
  if (running === undefined || running.suspect !== undefined) return false;
  const keepsWorkload = running.generation === entry?.generation;
  return keepsWorkload || isStableVersion(deployment, running.version);
}

/** Whether a device without a report is known to have run nothing for this deployment. */
function hasNeverRun(view: WorkloadView): boolean {
  const { entry } = view;
  if (entry === undefined) return true;
  return isEntryUndelivered(view) && entry.ranWell.length === 0;
}
