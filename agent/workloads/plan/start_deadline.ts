/**
 * Keeps a change from starting after its window has closed. The operator writes the window's end into the entry, so the
 * agent needs no calendar. Pure.
 *
 * @module
 */
import { EXPIRED_START_BY } from "../../../contracts/deployments/fleet_deployment.ts";
import type { DesiredStateEntry } from "../desired_state.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import type { ChangePlan } from "./plan_change.ts";

/**
 * Whether a change may no longer start, because its change window has closed. A rollback by the device, or a change
 * that has begun, is never too late. The deadline holds even if the current containers are failing, or a brief failure
 * could start a night-time change at noon. The operator sends a fix for a failing workload without a deadline.
 */
export function hasMissedWindow(
  change: ChangePlan,
  entry: DesiredStateEntry | undefined,
  record: DeploymentRecord | undefined,
  serverNowMs: number,
): boolean {
  if (entry?.startBy === undefined || change.isGoingBack || change.isResumed) return false;
  if (entry.startBy === EXPIRED_START_BY) return record?.current?.wasHealthy !== false;
  return serverNowMs >= Date.parse(entry.startBy);
}
