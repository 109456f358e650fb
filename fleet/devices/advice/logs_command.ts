/**
 * Chooses the `fleetctl logs` command that explains why a deployment has failed on a device.
 *
 * @module
 */
import type { DeploymentReason } from "../../../contracts/deployments/fleet_deployment.ts";
import { type Failure } from "../../deployments/rolled_back.ts";
import { logsAction, type SuggestedAction } from "../../display/suggestions.ts";

/**
 * The failures that a container's output can explain. After any other failure, the program has not run and so has
 * printed nothing.
 */
const REASONS_WITH_OUTPUT: readonly string[] = [
  "ContainerFailed",
  "ContainerRestarts",
  "ContainerUnhealthy",
  "RolledBack",
] satisfies DeploymentReason[];

/** Suggests the command that shows a failed container's output. Undefined if no output would explain the failure. */
export function failureLogsAction(
  device: string | undefined,
  deployment: string,
  failure: Failure,
): SuggestedAction | undefined {
  const container = failure.failedContainer;
  if (container === undefined || !REASONS_WITH_OUTPUT.includes(failure.reason ?? "")) return undefined;
  const { serving } = failure;
  // If a rollback has removed the failed container, its output must be requested with `--previous`.
  const previous = serving === "restored" || serving === "none";
  return logsAction(device, { container: `${deployment}/${container}`, previous });
}
