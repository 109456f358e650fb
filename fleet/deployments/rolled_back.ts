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

/**
 * Reads from a device's report whether it runs the new containers, the previous ones or none, and if they are healthy.
 *
 * Older agents give this information only in their error message. Keep all parsing of that message in this module.
 */
export function serviceOf({ error = "", healthy, reason, serving }: Failure): Pick<Failure, "healthy" | "serving"> {
  if (serving !== undefined) return { serving, healthy };
  // This check must come first. If a rollback fails, the agent goes back to the new containers, and describes that step
  // as "rolled back to the previous" too. The check below would mistake those words for a successful rollback.
  if (error.includes("cannot roll back")) return { serving: "desired", healthy };
  if (error.includes("also failed to start")) return { serving: "none", healthy: false };
  if (error.includes("previous workload, where")) return { serving: "restored", healthy: healthy ?? false };
  const isRestored = reason === "RolledBack" || error.includes("rolled back to the previous");
  return { serving: isRestored ? "restored" : undefined, healthy };
}

/** The container that a report's error is about. Older agents name it only at the start of that error. */
export function failedContainerOf({ error = "", failedContainer }: Failure): string | undefined {
  return failedContainer ?? /^([a-z0-9-]+): /.exec(error)?.[1];
}

/** Whether the device has removed the containers of a failed change, and restored the previous ones. */
export function isRolledBack(failure: Failure | undefined): boolean {
  return failure !== undefined && serviceOf(failure).serving === "restored";
}

/** Whether the device has restored its previous containers after a failed change, and they are healthy. */
export function isUpAfterRollback(failure: Failure): boolean {
  const { healthy = true, serving } = serviceOf(failure);
  return serving === "restored" && healthy;
}

/** The latest failure in a deployment's status, and its device. Older operators store only `DEVICE: ERROR`. */
export function lastFailureOf(
  status: FleetDeploymentStatus | undefined,
): Failure & { readonly device: string | undefined } {
  return status?.lastFailure ?? { device: status?.lastError?.split(":")[0], error: status?.lastError };
}

/**
 * Returns a text such as "up on the previous version" if a change has failed, but the affected devices have recovered
 * by rolling back.
 */
export function upText(status: FleetDeploymentStatus | undefined): string | undefined {
  if (!status?.failed || status.unhealthy || !isUpAfterRollback(lastFailureOf(status))) return undefined;
  return status.ready === 0 ? "up on the previous version" : "up, on the previous version where the change failed";
}
