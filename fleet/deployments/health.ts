/**
 * A device is *healthy* for a deployment if the containers that it has run and pass their checks, whichever version
 * they are. That is independent of progress: a device that waits for a fix may be unhealthy, and a device on which a
 * change has failed may still serve with its previous containers.
 *
 * @module
 */
import type { EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { serviceOf } from "./rolled_back.ts";
import { isBroken, type Report } from "./reports.ts";

type Entry = Pick<EntryContent, "ranWell" | "wasUnhealthy">;

/** The health of all of a device's deployments together. `Installing` means that none of them has run yet. */
export type WorkloadHealth = "Healthy" | "Installing" | "Unhealthy";

/** The reasons in a device's `status.applications` that apply to all of its deployments, whatever their reports say. */
const DEVICE_FAULTS: Readonly<Record<string, string>> = {
  PodmanUnreachable: "the agent cannot reach Podman",
  InstallOverdue: "the device has been installing its first deployment for over an hour",
};

/**
 * Whether a deployment is unhealthy by the device's last report. A device that is installing a change stays as it was
 * before, so that a fix hides no outage.
 */
export function isUnhealthy(
  entry: Entry | undefined,
  report: Report | undefined,
): boolean {
  if (report === undefined) return false;
  const { healthy, serving } = serviceOf(report);
  if (healthy !== undefined) return !healthy;
  if (report.phase === "ready") return false;
  // From here on, the report does not tell how the containers in service are. The device is in the middle of a change,
  // has refused its entry, or has an older agent.
  if (entry?.wasUnhealthy) return true;
  if (report.phase !== "failed" || serving === "restored") return false;
  // A failed download or a refusal leaves the previous containers running, if there were any.
  return isBroken(report) || !entry?.ranWell.length;
}

/** What keeps every deployment of a device from running, if anything does. */
export function deviceFault(
  status: DeviceStatus | undefined,
): { reason: string; error: string; atMs: number } | undefined {
  const { reason = "", since = "" } = status?.applications ?? {};
  const error = DEVICE_FAULTS[reason];
  return error === undefined ? undefined : { reason, error, atMs: Date.parse(since) };
}

/** Whether a deployment is down on a device, by its report or by a fault of the whole device. */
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
