/**
 * A device is *healthy* for a deployment if the containers that it has run and pass their checks, whichever version they
 * are. That is independent of progress: a device that waits for a fix may be unhealthy, and a device on which a change
 * has failed may still serve with its previous containers.
 *
 * @module
 */
import type { EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { serviceOf } from "./rolled_back.ts";
import { URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { isBroken, type Report } from "./reports.ts";

/** Percentage of a deployment's targets above which unhealthy devices are an outage. */
export const DEPLOYMENT_FAILING_PERCENT = 10;

/** By the device's last report. A device that is installing a change stays as it was before, so that a fix hides no outage. */
export function isUnhealthy(
  entry: Pick<EntryContent, "ranWell" | "wasUnhealthy"> | undefined,
  report: Report | undefined,
): boolean {
  if (report === undefined) return false;
  const { healthy, serving } = serviceOf(report);
  if (healthy !== undefined) return !healthy;
  if (report.phase === "ready") return false;
  // From here on, the report does not tell how the containers in service are. The device is in the middle of a change, has
  // refused its entry, or has an older agent.
  if (entry?.wasUnhealthy) return true;
  if (report.phase !== "failed" || serving === "restored") return false;
  // A failed download or a refusal leaves the previous containers running, if there were any.
  return isBroken(report) || !entry?.ranWell.length;
}

export function areManyUnhealthy(unhealthy: number, targets: number): boolean {
  return unhealthy >= URGENT_DEVICES_MIN && 100 * unhealthy > DEPLOYMENT_FAILING_PERCENT * targets;
}

/** What {@link nextOutageSince} needs of a deployment's survey. */
interface HealthFacts {
  readonly unhealthy: number;
  readonly targets: number;
  readonly nowMs: number;
}

/** The status's `outageSince`. */
export function nextOutageSince(previous: FleetDeploymentStatus | undefined, facts: HealthFacts): string | undefined {
  const { nowMs, targets, unhealthy } = facts;
  return areManyUnhealthy(unhealthy, targets) ? previous?.outageSince ?? new Date(nowMs).toISOString() : undefined;
}
