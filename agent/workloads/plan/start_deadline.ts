/**
 * Keeps a deployment change from starting after its change window has closed. The operator sends a deadline with the
 * change, so the agent does not need to know the schedule. This module does no I/O.
 *
 * @module
 */
import { EXPIRED_START_BY } from "../../../contracts/deployments/fleet_deployment.ts";
import type { DesiredStateEntry } from "../desired_state.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import type { ChangePlan } from "./plan_change.ts";

/**
 * Whether it is too late to start a change, because its change window has closed. A rollback that the device makes by
 * itself is exempt, and so is a change already in progress.
 *
 * The deadline applies even if the current containers are failing. Otherwise a brief failure could start a night-time
 * change at noon. To fix failing containers, the operator sends the change without a deadline.
 *
 * The operator sends the special deadline {@link EXPIRED_START_BY} if it cannot tell whether the containers work. The
 * change then starts only if they are failing.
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
