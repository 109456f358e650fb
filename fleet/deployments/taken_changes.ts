/**
 * The changes that a device has taken, among which the analysis looks for another cause of its trouble.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { TakenChange } from "../rollout/change.ts";
import { changedAtMs, type Report, reportedVersion } from "./reports.ts";
import { subjectOf } from "./staged_deployment.ts";

/** The report names the workload, because a silent device may never have got the entry that replaces it. */
export function takenChanges(uid: string, entry: DeviceEntry | undefined, report: Report): TakenChange[] {
  const atMs = changedAtMs(entry, report);
  if (atMs === undefined) return [];
  const content = reportedVersion(report, [entry]) ?? `${report.generation}`;
  const subject = subjectOf(uid, "version");
  // A device that has moved on from a workload has had it too, and must not pass for a device that lacks it.
  const earlier = entry?.ranWell.map((name) => ({ subject, content: name.split(".")[0] ?? name, atMs: 0 })) ?? [];
  const workloads = [{ subject, content, atMs }, ...earlier];
  if (entry?.round === undefined) return workloads;
  // A round's id is the time at which it began.
  const valuesAtMs = entry.suspect === "values" ? atMs : entry.round;
  return [...workloads, { subject: subjectOf(uid, "values"), content: `${entry.round}`, atMs: valuesAtMs }];
}
