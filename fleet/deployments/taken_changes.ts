/**
 * Lists the changes that a device has installed, among which the analysis looks for another cause of its trouble.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { TakenChange } from "../rollout/change.ts";
import { changedAtMs, type Report, reportedVersion } from "./reports.ts";
import { subjectOf } from "./staged_deployment.ts";

/**
 * The changes of one deployment that a device has installed. The workload comes from the report, because a silent
 * device may never have received its newest entry.
 */
export function takenChanges(uid: string, entry: DeviceEntry | undefined, report: Report): TakenChange[] {
  const atMs = changedAtMs(entry, report);
  if (atMs === undefined) return [];
  const content = reportedVersion(report, [entry]) ?? `${report.generation}`;
  const subject = subjectOf(uid, "version");
  // Earlier workloads are listed too, so that the device is not mistaken for one that never had them.
  const earlier = entry?.ranWell.map((name) => ({ subject, content: name.split(".")[0] ?? name, atMs: 0 })) ?? [];
  const workloads = [{ subject, content, atMs }, ...earlier];
  if (entry?.round === undefined) return workloads;
  // A round's id is the time at which it began.
  const valuesAtMs = entry.suspect === "values" ? atMs : entry.round;
  return [...workloads, { subject: subjectOf(uid, "values"), content: `${entry.round}`, atMs: valuesAtMs }];
}
