/**
 * Whose fault it is if a device's containers fail: the workload's, its values', or the device's own.
 *
 * Each entry (the document that tells a device what to run) names a *suspect*. That is the workload or its values
 * (secrets and labels), whichever changed last while the device was healthy, or `device` if the device was failing on
 * something stable. The operator decides this when it writes the entry, because the device's next report no longer says
 * how it was before.
 *
 * @module
 */
import type { DeviceEntry, Suspect } from "../../contracts/deployments/deployment_rollout.ts";
import { isStable } from "../../contracts/rollouts/rollout_record.ts";
import type { Target } from "../rollout/target.ts";
import { hasCrashed, isBroken } from "./reports.ts";
import { isStableVersion, type Part, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";
import { isInRound } from "./values.ts";

export function suspectOf(deployment: StagedDeployment, entry: DeviceEntry): Suspect {
  return entry.suspect ?? (isInRound(deployment, entry) ? "values" : "version");
}

/**
 * Whether the device's containers are failing. A device that was failing on something stable counts as failing until it
 * reports `ready`, or loses its entry and so its containers.
 */
export function isFailing(deployment: StagedDeployment, { entry, report, unknown }: WorkloadView): boolean {
  if (entry === undefined) return unknown !== undefined && isBroken(report);
  return isBroken(report) || (suspectOf(deployment, entry) === "device" && report?.phase !== "ready");
}

/** Whether the part of the device's entry that `suspect` names has yet to become stable. */
export function isUnstable(deployment: StagedDeployment, { entry, unknown }: WorkloadView, suspect: Suspect): boolean {
  if (entry === undefined || suspect === "device") return false;
  if (suspect === "version") return !isStableVersion(deployment, entry.version);
  return unknown === "values" || (isInRound(deployment, entry) && !isStable(deployment.records.values));
}

/** Whether a failure on the device would be blamed on a change that is not stable. */
export function isSuspectUnstable(deployment: StagedDeployment, view: WorkloadView): boolean {
  return view.entry !== undefined && isUnstable(deployment, view, suspectOf(deployment, view.entry));
}

/** Whether a change that is not stable has broken the device's containers. Such a device needs its fix at once. */
export function isBrokenByChange(deployment: StagedDeployment, view: WorkloadView): boolean {
  return isFailing(deployment, view) && isSuspectUnstable(deployment, view);
}

/**
 * What to blame if the device fails after its next update. For a healthy device, that is what the update changes. If
 * the device is already failing on an unproven change, that change keeps the blame. If it is failing on something
 * stable, the device itself is blamed.
 */
export function nextSuspect(deployment: StagedDeployment, view: WorkloadView, changed: Suspect): Suspect {
  if (view.entry === undefined || !isFailing(deployment, view)) return changed;
  return isSuspectUnstable(deployment, view) ? suspectOf(deployment, view.entry) : "device";
}

/**
 * What a device's failure is blamed on, in the rollout of one part. A failure to start counts only against the suspect.
 * A crash can come long after its cause, so it counts against both parts.
 */
export function faultOf(deployment: StagedDeployment, { entry, report }: WorkloadView, part: Part): Target["fault"] {
  if (entry === undefined || !isBroken(report)) return "device";
  const suspect = suspectOf(deployment, entry);
  if (suspect === "device") return "device";
  if (hasCrashed(report)) return "crash";
  return suspect === part ? "change" : "device";
}
