/**
 * Tells from a device's report whether the device has gone back to its previous containers.
 *
 * An agent does so in two ways. If new containers keep crashing after they were accepted, it reports `RolledBack`. If
 * they fail as soon as they start, it reports the reason of that failure, and only its error mentions the rollback.
 *
 * @module
 */
import type { DeploymentStatus, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";

/** Whether the error of a failed deployment says that the new containers are gone, and the previous ones are back. */
export function isRolledBack(error = ""): boolean {
  return error.includes("rolled back to the previous") && !error.includes("also failed to start");
}

/** Whether the previous containers are back, and run well. Only the error says so if the agent is older than `healthy`. */
export function isUpAfterRollback({ error = "", healthy }: Pick<DeploymentStatus, "error" | "healthy">): boolean {
  return isRolledBack(error) && (healthy ?? !error.includes("previous workload, where"));
}

/** What to say first if a change has failed, and the devices on which it did are up again. */
export function upText(status: FleetDeploymentStatus | undefined): string | undefined {
  if (!status?.failed || status.unhealthy || !isUpAfterRollback({ error: status.lastError ?? "" })) return undefined;
  return status.ready === 0 ? "up on the previous version" : "up, on the previous version where the change failed";
}
