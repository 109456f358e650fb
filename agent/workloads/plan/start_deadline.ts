/**
 * Keeps a deployment change from starting after the hours allowed for it. The operator sends a deadline with the
 * change, so the agent does not need to know the schedule. This module does no I/O.
 *
 * @module
 */
import { EXPIRED_START_BY } from "../../../contracts/deployments/fleet_deployment.ts";
import type { DesiredStateEntry } from "../desired_state.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import type { ChangePlan } from "./plan_change.ts";

/**
 * Whether it is too late to start a change, because the hours allowed for it are over. A rollback that the device makes
 * by itself is exempt, and so is a change already in progress.
 *
 * Failing containers do not lift a window's deadline: otherwise a brief failure could start a night-time change at
 * noon. To fix failing containers, the operator sends the change without a deadline. They do lift the special deadline
 * {@link EXPIRED_START_BY}.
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
