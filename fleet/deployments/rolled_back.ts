/**
 * Tells from a device's report whether the device has gone back to its previous containers.
 *
 * An agent does so in two ways. If new containers keep crashing after they were accepted, it reports `RolledBack`. If
 * they fail as soon as they start, it reports the reason of that failure. Either way, `serving` is `restored`.
 *
 * @module
 */
import type { DeploymentStatus, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";

/** The fields of a device's report that say why a change failed, and which containers run now. */
export type Failure = {
  readonly [Field in "error" | "failedContainer" | "healthy" | "reason" | "serving"]?:
    | DeploymentStatus[Field]
    | undefined;
};

/** Whether the device has removed the containers of a failed change, and restored the previous ones. */
export function isRolledBack(failure: Failure | undefined): boolean {
  return failure?.serving === "restored";
}

/** Whether the device has restored its previous containers after a failed change, and they are healthy. */
export function isUpAfterRollback(failure: Failure): boolean {
  const { healthy = true, serving } = failure;
  return serving === "restored" && healthy;
}

/**
 * Returns a text such as "up on the previous version" if a change has failed, but the affected devices have recovered
 * by rolling back.
 */
export function upText(status: FleetDeploymentStatus | undefined): string | undefined {
  if (!status?.failed || status.unhealthy || !isRolledBack(status.lastFailure)) return undefined;
  return status.ready === 0 ? "up on the previous version" : "up, on the previous version where the change failed";
}
