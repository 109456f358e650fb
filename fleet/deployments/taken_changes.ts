/**
 * The changes that a device has taken, among which the analysis looks for another cause of its trouble.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployment_rollout.ts";
import type { TakenChange } from "../rollout/change.ts";
import { changedAtMs, type Report, reportedVersion } from "./reports.ts";
import { subjectOf } from "./rollout.ts";

/** The report names the workload, because a silent device may never have got the entry that replaces it. */
export function takenChanges(uid: string, entry: DeviceEntry | undefined, report: Report): TakenChange[] {
  const atMs = changedAtMs(entry, report);
  if (atMs === undefined) return [];
  const content = reportedVersion(report, [entry]) ?? `${report.generation}`;
  const workload = { subject: subjectOf(uid, "version"), content, atMs };
  if (entry?.round === undefined) return [workload];
  // A round's id is the time at which it began.
  const valuesAtMs = entry.suspect === "values" ? atMs : entry.round;
  return [workload, { subject: subjectOf(uid, "values"), content: `${entry.round}`, atMs: valuesAtMs }];
}
