/**
 * Tells the user of `fleetctl device replace` how to take the old device's data along.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { isPlacedOn } from "../../fleet/resources/placement.ts";
import { shell } from "../../lib/shell_command.ts";
import { indentLines } from "../render/description.ts";
import { note, type Terminal } from "../render/terminal.ts";

interface Move {
  readonly from: string;
  readonly to: string;
  /** The old device's deployments that have named volumes. */
  readonly deployments: readonly string[];
  readonly isSuccessorHeld: boolean;
}

/** Words the warning, and lists the commands of a move in the order that loses no data. */
function moveAdvice({ deployments, from, isSuccessorHeld, to }: Move) {
  const risk = isSuccessorHeld ? "" : `, and ${to} is not on hold, so it will start without that data`;
  return {
    warning: `the data of ${deployments.join(", ")} does not move to ${to} by itself${risk}. ` +
      `Revoking ${from} ends all access to its data, so move the data in this order:`,
    commands: [
      shell`fleetctl device hold ${to} --reason move`,
      shell`fleetctl device replace ${from} ${to}`,
      ...deployments.map((name) => shell`fleetctl volume export ${from} ${name} -o ${name}.tgz`),
      ...deployments.map((name) => shell`fleetctl volume import ${to} -f ${name}.tgz`),
      shell`fleetctl device unhold ${to}`,
      shell`fleetctl device revoke ${from}`,
    ],
  };
}

/** Warns if the old device has data in named volumes. A revoked device's data is out of reach already. */
export async function warnOfDataLeftBehind(
  { old, successor, to }: { readonly old: Device; readonly successor: Device | null; readonly to: string },
  fleet: FleetAccess,
  terminal: Terminal,
): Promise<void> {
  if (old.spec.retired?.revokedAt !== undefined) return;
  const from = old.metadata.name;
  // The device's reports count too, because its groups can come from a source outside the fleet.
  const reported = (await fleet.deploymentStatuses([from])).found.get(from) ?? [];
  const runsThere = (deployment: FleetDeployment) =>
    isPlacedOn(deployment, old) || reported.some(({ name }) => name === deployment.metadata.name);
  const withData = (await fleet.store.list("FleetDeployment")).filter(hasNamedVolume).filter(runsThere);
  if (withData.length === 0) return;
  const deployments = withData.map(({ metadata }) => metadata.name);
  const isSuccessorHeld = isOnHold(successor, fleet.nowMs());
  const { commands, warning } = moveAdvice({ from, to, deployments, isSuccessorHeld });
  await note(terminal, `warning: ${warning}`);
  await terminal.err(indentLines(commands));
}

function hasNamedVolume({ spec }: FleetDeployment): boolean {
  return spec.podmanV0.containers.some(({ volumes = [] }) => volumes.some(({ type }) => type === "named"));
}
