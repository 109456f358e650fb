/**
 * `fleetctl deployment`
 *
 * @module
 */
import type { Command } from "commander";
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { FleetDeployment } from "../../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import {
  DEPLOYMENT_PHASE_NAMES,
  deploymentDeviceColumns,
  isCountedAs,
  targetsOfDeployment,
} from "../../../fleet/deployments/device_list.ts";
import { type FleetAccess, reportedValue } from "../../../fleet/ports/fleet_access.ts";
import { SecretCatalog } from "../../../fleet/secrets/catalog.ts";
import { namedBy } from "../../../fleet/secrets/device_values.ts";
import { addDevicesCommand, type DevicesOptions } from "../../arguments.ts";
import { byName } from "../../changes/plan.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note, withProgress } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { addFromCompose } from "./from_compose.ts";
import { isSelected, printTargets, reportNotFound } from "../listing.ts";
import { addRolloutCommands } from "./rollout_commands.ts";
import { addSkipWindow } from "./skip_window.ts";

const HELP = `
Examples:
  fleetctl deployment status web
  fleetctl deployment pause web
  fleetctl deployment undo web --dry-run  show which devices would roll back to the last stable workload
  fleetctl deployment devices web --phase failed`;

const DEVICES_HELP = `
Examples:
  fleetctl deployment devices web                 all devices that should run it
  fleetctl deployment devices web --phase failed  devices that cannot run it, with their errors
  fleetctl deployment devices web --phase pending -o name | xargs fleetctl describe`;

export function addDeployment(root: Command, runner: CommandRunner): void {
  const deployment = root.command("deployment")
    .description("follow, pause, retry or undo a deployment, or convert a Compose file")
    .addHelpText("after", HELP);
  addRolloutCommands(deployment, "FleetDeployment", runner);
  addSkipWindow(deployment, runner);
  addDevicesCommand(deployment, "FleetDeployment", DEPLOYMENT_PHASE_NAMES)
    .addHelpText("after", DEVICES_HELP)
    .action((name: string, options: DevicesOptions) =>
      runner.runConnected(deploymentDevicesCommand, { ...options, name })
    );
  addFromCompose(deployment, runner);
}

export async function deploymentDevicesCommand(options: DevicesOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const { name, phase, selector } = options;
  const deployment = await fleet.store.get("FleetDeployment", name);
  if (deployment === null) return await reportNotFound("FleetDeployment", name, context);
  const { generation, uid } = resourceIdentity(deployment.metadata);
  const { devices, found, problem } = await withProgress(terminal, "reading devices", async () => ({
    devices: byName(await fleet.store.list("Device")),
    ...await fleet.deployments({ deploymentId: uid }),
  }));
  if (problem !== undefined) {
    await note(terminal, `cannot list the deployment's devices: ${problem}`);
    return EXIT.error;
  }
  const targets = targetsOfDeployment(deployment, found, devices, await awaitedSecrets(deployment, fleet))
    .map((target) => ({ ...target, device: devices.get(target.deviceId) }))
    .filter((target) => isSelected(target.device, selector) && isCountedAs(target, phase));
  return await printTargets(targets, options, context, {
    envelope: { deployment: name, generation },
    item: ({ deviceId, state, desiredGeneration, status }) => (
      { device: deviceId, state, told: desiredGeneration, status: reportedValue(status) ?? null }
    ),
    columns: deploymentDeviceColumns,
  });
}

/**
 * Reads the secret catalog. Undefined if no device can be waiting for a secret, or the user lacks permission to read
 * secrets.
 */
async function awaitedSecrets({ spec, status }: FleetDeployment, { secrets }: FleetAccess) {
  if (!status?.waiting || namedBy(spec.podmanV0).secrets.length === 0) return undefined;
  try {
    return new SecretCatalog(await secrets.list());
  } catch (error) {
    if (!isFleetError(error, "E_STATE") && !isFleetError(error, "E_BUS_AUTH")) throw error;
    return undefined;
  }
}
