/**
 * Rebuilds a device's entry from its report, after a restore or a lost bucket. It runs before the rules, which treat a
 * rebuilt entry like a stored one. What it cannot rebuild, it marks as `unknown`.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { listedIn } from "../rollout/gate.ts";
import { entryContent, reportedEntry } from "./entries.ts";
import { deploymentChange, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";

export function recover(deployment: StagedDeployment, view: WorkloadView): WorkloadView {
  const { device, entry, heartbeatAtMs, isUncounted, report } = view;
  if (entry !== undefined) return view;
  if (report?.generation === undefined) {
    const { version: record } = deployment.records;
    // The device's report was lost too. It will report again, and must not get the stable workload meanwhile.
    const hasTaken = isUncounted && record !== undefined && listedIn(record).taken.has(device.metadata.name);
    return hasTaken ? { ...view, unknown: "version" } : view;
  }
  const running = reportedEntry(deployment, view, report);
  const isPresent = running?.version === deploymentChange(deployment.resource).content;
  // Its report is left over from a time when it was a target before.
  if (!isPresent && !isUncounted) return view;
  // A backup brings back old reports, but no heartbeat. A device without a heartbeat may run something newer.
  if (running === undefined || (!isPresent && heartbeatAtMs === undefined)) return { ...view, unknown: "version" };
  const content = entryContent(running);
  const rebuilt = defined({ ...content, values: report.values, receivedAtMs: report.receivedAtMs });
  return { ...view, entry: rebuilt, unknown: content.values === report.values ? undefined : "values" };
}
