/**
 * The `fleetctl logs` commands that advice suggests.
 *
 * @module
 */
import type { DeploymentReason } from "../../contracts/deployments/fleet_deployment.ts";
import type { HostLogName } from "../../contracts/containers/logs.ts";
import { shell, type ShellCommand } from "../../lib/shell_command.ts";
import { type Failure, serviceOf } from "../deployments/rolled_back.ts";

/** After any other failure, the program has not run and so has printed nothing. */
const REASONS_WITH_OUTPUT: readonly string[] = [
  "ContainerFailed",
  "ContainerRestarts",
  "ContainerUnhealthy",
  "RolledBack",
] satisfies DeploymentReason[];

export function hostLogCommand(device: string, log: HostLogName): ShellCommand {
  return shell`fleetctl logs ${device} --host ${log}`;
}

/** Undefined if no container's output would explain the failure. */
export function logsCommand(
  device: string,
  deployment: string,
  failure: Failure,
): ShellCommand | undefined {
  const { error = "", reason = "" } = failure;
  // An agent starts the error with the container's name.
  const [, container] = /^([a-z0-9-]+): /.exec(error) ?? [];
  if (container === undefined || !REASONS_WITH_OUTPUT.includes(reason)) return undefined;
  const path = `${deployment}/${container}`;
  const { serving } = serviceOf(failure);
  // A rollback has removed the container that failed.
  return serving === "restored" || serving === "none"
    ? shell`fleetctl logs ${device} ${path} --previous`
    : shell`fleetctl logs ${device} ${path}`;
}
