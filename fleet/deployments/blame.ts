/**
 * Decides what to blame when a device's containers fail.
 *
 * The document that tells a device what to run (its *entry*) names one of three *suspects*: the container definitions
 * (`version`), their secrets and labels (`values`), or the `device` itself. If the device was healthy, the suspect is
 * whatever changed last. If it was already failing with a stable configuration (one that has proved itself in a
 * rollout), the suspect is the device.
 *
 * The operator picks the suspect when it writes the entry, because later reports do not show the device's earlier
 * health.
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
 * Whether the deployment's containers are failing on a device.
 *
 * If they were already failing with a stable configuration, the device itself is blamed. Such a device counts as
 * failing until it reports `ready`, or until the deployment is removed from it.
 */
export function isFailing(deployment: StagedDeployment, { entry, report, unknown }: WorkloadView): boolean {
  if (entry === undefined) return unknown !== undefined && isBroken(report);
  return isBroken(report) || (suspectOf(deployment, entry) === "device" && report?.phase !== "ready");
}

/**
 * Whether part of a device's configuration has yet to prove itself in a rollout. `suspect` selects the part: `version`
 * for the containers, or `values` for their secrets and labels.
 */
export function isUnstable(deployment: StagedDeployment, { entry, unknown }: WorkloadView, suspect: Suspect): boolean {
  if (entry === undefined || suspect === "device") return false;
  if (suspect === "version") return !isStableVersion(deployment, entry.version);
  return unknown === "values" || (isInRound(deployment, entry) && !isStable(deployment.records.values));
}

/** Whether a failure on this device would be blamed on a change that is not stable yet. */
export function isSuspectUnstable(deployment: StagedDeployment, view: WorkloadView): boolean {
  return view.entry !== undefined && isUnstable(deployment, view, suspectOf(deployment, view.entry));
}

/**
 * Whether a change that has not yet passed its rollout has broken a device's containers. Such a device needs its fix at
 * once.
 */
export function isBrokenByChange(deployment: StagedDeployment, view: WorkloadView): boolean {
  return isFailing(deployment, view) && isSuspectUnstable(deployment, view);
}

/**
 * Chooses what to blame if a device fails after its next update. If the device is healthy now, blame the update. If an
 * earlier change that is not stable yet has already broken it, keep blaming that change. If it fails even with a stable
 * configuration, blame the device.
 */
export function nextSuspect(deployment: StagedDeployment, view: WorkloadView, changed: Suspect): Suspect {
  if (view.entry === undefined || !isFailing(deployment, view)) return changed;
  return isSuspectUnstable(deployment, view) ? suspectOf(deployment, view.entry) : "device";
}

/**
 * Classifies a device's failure for one rollout. A deployment has two rollouts, and `part` selects one: that of its
 * containers, or that of its secrets and labels.
 *
 * A failure to start counts only against the rollout suspected of causing it. A crash counts against both, because it
 * can come long after its cause. But a first install has nothing to roll back to, so its failure to start shows as a
 * crash. If the install has a stable workload and an untried secret, that crash counts only against the secret.
 */
export function faultOf(deployment: StagedDeployment, view: WorkloadView, part: Part): Target["fault"] {
  const { entry, report } = view;
  if (entry === undefined || !isBroken(report)) return "device";
  const suspect = suspectOf(deployment, entry);
  if (suspect === "device") return "device";
  const testsOnlyValues = suspect === "values" && entry.ranWell.length === 0 &&
    isUnstable(deployment, view, "values") && !isUnstable(deployment, view, "version");
  if (hasCrashed(report)) return part === "version" && testsOnlyValues ? "device" : "crash";
  if (suspect === part) return "change";
  // A device that has rolled back new secrets or labels still runs the workload. Its report keeps the reason of that
  // rollback, which would otherwise hide every later crash of the workload.
  return part === "version" && report?.restartedAfterRollback ? "crash" : "device";
}
