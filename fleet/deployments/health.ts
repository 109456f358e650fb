/**
 * A device is *healthy* for a deployment if the containers that it has run and pass their checks, whichever version they
 * are. That is independent of progress: a device that waits for a fix may be unhealthy, and a device on which a change
 * has failed may still serve with its previous containers.
 *
 * @module
 */
import type { EntryContent } from "../../contracts/deployment_rollout.ts";
import type { FleetDeploymentStatus } from "../../contracts/fleet_deployment.ts";
import { isRolledBack } from "../rolled_back.ts";
import { URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { isBroken, type Report } from "./reports.ts";

/** Percentage of a deployment's targets above which unhealthy devices are an outage. */
export const DEPLOYMENT_FAILING_PERCENT = 10;

/** By the device's last report. Containers that are still starting are not unhealthy. */
export function isUnhealthy(entry: Pick<EntryContent, "ranWell"> | undefined, report: Report | undefined): boolean {
  if (report?.healthy !== undefined) return !report.healthy;
  if (report?.phase !== "failed") return false;
  // The agent is older than `healthy`, or has refused the entry without looking at its containers.
  if (report.reason === "RolledBack") return report.error?.includes("previous workload, where") ?? false;
  if (isBroken(report)) return !isRolledBack(report.error);
  // A failed download or a refusal leaves the previous containers running, if there were any.
  return !entry?.ranWell.length;
}

export function isOutage(unhealthy: number, targets: number): boolean {
  return unhealthy >= URGENT_DEVICES_MIN && 100 * unhealthy > DEPLOYMENT_FAILING_PERCENT * targets;
}

/** What {@link nextOutageSince} needs of a deployment's survey. */
interface HealthFacts {
  readonly unhealthy: number;
  readonly targets: number;
  readonly isUnderWay: boolean;
  readonly nowMs: number;
}

/** The status's `outageSince`. */
export function nextOutageSince(previous: FleetDeploymentStatus | undefined, facts: HealthFacts): string | undefined {
  const { isUnderWay, nowMs, targets, unhealthy } = facts;
  if (isOutage(unhealthy, targets)) return previous?.outageSince ?? new Date(nowMs).toISOString();
  // Devices are not unhealthy while they try a fix. If the fix fails, the same outage goes on, and is urgent at once.
  return isUnderWay ? previous?.outageSince : undefined;
}
