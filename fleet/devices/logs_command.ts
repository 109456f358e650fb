/**
 * The `fleetctl logs` commands that advice suggests.
 *
 * @module
 */
import type { DeploymentReason } from "../../contracts/deployments/fleet_deployment.ts";
import type { HostLogName } from "../../contracts/containers/logs.ts";
import { shell, type ShellCommand } from "../../lib/shell_command.ts";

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
  { error = "", reason = "" }: { readonly error?: string | undefined; readonly reason?: string | undefined },
): ShellCommand | undefined {
  // An agent starts the error with the container's name.
  const [, container] = /^([a-z0-9-]+): /.exec(error) ?? [];
  if (container === undefined || !REASONS_WITH_OUTPUT.includes(reason)) return undefined;
  const path = `${deployment}/${container}`;
  return error.includes("rolled back to the previous")
    ? shell`fleetctl logs ${device} ${path} --previous`
    : shell`fleetctl logs ${device} ${path}`;
}
