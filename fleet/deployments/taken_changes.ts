/**
 * Lists the deployment changes that a device has installed. When the device fails during a rollout, the list helps to
 * decide whether a different change is to blame.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { TakenChange } from "../rollout/change.ts";
import { changedAtMs, type Report, reportedVersion } from "./reports.ts";
import { subjectOf } from "./staged_deployment.ts";

/**
 * Lists the changes of one deployment that a device has installed. Uses the version that the device reported, because
 * an offline device might never have received the version that it was last sent.
 */
export function takenChanges(uid: string, entry: DeviceEntry | undefined, report: Report): TakenChange[] {
  const atMs = changedAtMs(entry, report);
  if (atMs === undefined) return [];
  const content = reportedVersion(report, [entry]) ?? `${report.generation}`;
  const subject = subjectOf(uid, "version");
  // Also list the versions that ran well on this device earlier. The failure analysis compares devices with and without
  // a version, and would otherwise treat this device as one that never had it.
  const earlier = entry?.ranWell.map((name) => ({ subject, content: name.split(".")[0] ?? name, atMs: 0 })) ?? [];
  const workloads = [{ subject, content, atMs }, ...earlier];
  if (entry?.round === undefined) return workloads;
  // `entry.round` identifies a rollout of secrets and labels by its start time, so it also serves as a timestamp.
  const valuesAtMs = entry.suspect === "values" ? atMs : entry.round;
  return [...workloads, { subject: subjectOf(uid, "values"), content: `${entry.round}`, atMs: valuesAtMs }];
}
