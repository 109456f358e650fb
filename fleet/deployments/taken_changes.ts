/**
 * Lists the deployment changes that a device has installed. When the device fails during a rollout, the list helps to
 * decide whether a different change is to blame.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { TakenChange } from "../rollout/change.ts";
import { parseContentName } from "./ran_well.ts";
import { changedAtMs, type Report, reportedVersion } from "./reports.ts";
import { subjectOf } from "./staged_deployment.ts";

/**
 * Lists the changes of one deployment that a device has installed. Uses the workload (the version of the containers)
 * that the device reported, because an offline device might never have received the workload that it was last sent.
 */
export function takenChanges(uid: string, entry: DeviceEntry | undefined, report: Report): TakenChange[] {
  const atMs = changedAtMs(entry, report);
  if (atMs === undefined) return [];
  const content = reportedVersion(report, [entry]) ?? `${report.generation}`;
  const subject = subjectOf(uid, "version");
  // Also list the workloads that ran well on this device earlier. The failure analysis compares the devices that got a
  // workload with those that did not. Without this list, it would put this device in the second group.
  const ranWell = entry?.ranWell.map(parseContentName) ?? [];
  const earlier = ranWell.map(({ version }) => ({ subject, content: version, atMs: 0 }));
  const workloads = [{ subject, content, atMs }, ...earlier];
  if (entry?.round === undefined) return workloads;
  // Work out when the device's secrets and labels (its "values") changed. If a failure would be blamed on them, use the
  // time of the device's latest change. Otherwise use `entry.round`, the start time of their rollout.
  const valuesAtMs = entry.suspect === "values" ? atMs : entry.round;
  return [...workloads, { subject: subjectOf(uid, "values"), content: `${entry.round}`, atMs: valuesAtMs }];
}
