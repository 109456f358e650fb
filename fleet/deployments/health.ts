/**
 * Decides whether a deployment is healthy on a device: its containers are running and pass their health checks. Their
 * version does not matter. For example, a device whose update failed is healthy if its old containers still work.
 *
 * @module
 */
import type { EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { isBroken, type Report } from "./reports.ts";

type Entry = Pick<EntryContent, "ranWell" | "wasUnhealthy">;

/** The health of all of a device's deployments together. `Installing` means that none of them has run yet. */
export type WorkloadHealth = "Healthy" | "Installing" | "Unhealthy";

/**
 * Faults that take down every deployment on a device, whatever the deployments' own reports say. Maps
 * `status.applications.reason` to a message.
 */
const DEVICE_FAULTS: Readonly<Record<string, string>> = {
  PodmanUnreachable: "the agent cannot reach Podman",
  InstallOverdue: "the device has been installing its first deployment for over an hour",
};

/**
 * Whether the device's last report shows the deployment as unhealthy. A deployment that was unhealthy before an update
 * still counts as unhealthy during it, so that an outage stays visible while its fix is being installed.
 */
export function isUnhealthy(
  entry: Entry | undefined,
  report: Report | undefined,
): boolean {
  if (report === undefined) return false;
  const { healthy, serving } = report;
  if (healthy !== undefined) return !healthy;
  if (report.phase === "ready") return false;
  // The report does not say whether the containers are healthy, so infer it. This happens during an update, and after
  // the device has rejected one.
  if (entry?.wasUnhealthy) return true;
  if (report.phase !== "failed" || serving === "restored") return false;
  // After a failed download or a rejected update, the previous containers keep running. Such a failure therefore counts
  // as unhealthy only if the device has never run the deployment successfully.
  return isBroken(report) || !entry?.ranWell.length;
}

/** Returns the fault, if any, that takes down all of a device's deployments, such as an unreachable Podman. */
export function deviceFault(
  status: DeviceStatus | undefined,
): { reason: string; error: string; atMs: number } | undefined {
  const { reason = "", since = "" } = status?.applications ?? {};
  const error = DEVICE_FAULTS[reason];
  return error === undefined ? undefined : { reason, error, atMs: Date.parse(since) };
}

/** Whether a deployment is down on a device: it is unhealthy, or the device has a fault such as unreachable Podman. */
export function isDownOn(
  status: DeviceStatus | undefined,
  entry: Entry | undefined,
  report: Report | undefined,
): boolean {
  return isUnhealthy(entry, report) || (entry !== undefined && deviceFault(status) !== undefined);
}

/** Sums up the deployments of one device. Undefined if the device has none. */
export function workloadHealth(
  deployments: readonly (readonly [Entry | undefined, Report | undefined])[],
): WorkloadHealth | undefined {
  if (deployments.length === 0) return undefined;
  if (deployments.some(([entry, report]) => isUnhealthy(entry, report))) return "Unhealthy";
  const isNew = deployments.every(([entry, report]) =>
    !entry?.ranWell.length && (report === undefined || report.isStarting)
  );
  return isNew ? "Installing" : "Healthy";
}
