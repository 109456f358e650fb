/**
 * `fleetctl deployment devices`
 *
 * @module
 */
import type { Command } from "commander";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { DEPLOYMENT_TARGET_STATES, deploymentTargetState } from "../../fleet/deployments/deployment_counts.ts";
import { reportedValue } from "../../fleet/fleet_access.ts";
import { deploymentPhaseCell, deploymentStatusColumns } from "../../fleet/kinds/fleet_deployment.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { note, withProgress } from "../render/terminal.ts";
import { addDevicesCommand, type DevicesOptions } from "./arguments.ts";
import { byName, isSelected, notFound, printTargets } from "./listing.ts";
import type { CommandContext, CommandRunner } from "./runner.ts";

const HELP = `
Examples:
  fleetctl deployment devices web                 all devices that should run it
  fleetctl deployment devices web --phase failed  devices that cannot, with their errors
  fleetctl deployment devices web --phase pending -o name | xargs fleetctl describe`;

export const DEPLOYMENT_PHASE_NAMES = ["targets", ...DEPLOYMENT_TARGET_STATES];

export function addDeployment(root: Command, runner: CommandRunner): void {
  const deployment = root.command("deployment").description("list a deployment's devices").addHelpText("after", HELP);
  addDevicesCommand(deployment, "FleetDeployment", DEPLOYMENT_PHASE_NAMES)
    .addHelpText("after", HELP)
    .action((name: string, options: DevicesOptions) =>
      runner.connected(deploymentDevicesCommand, { ...options, name })
    );
}

export async function deploymentDevicesCommand(options: DevicesOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const { name, phase, selector } = options;
  const deployment = await fleet.store.get("FleetDeployment", name);
  if (deployment === null) return await notFound("FleetDeployment", name, context);
  const { generation, uid } = resourceIdentity(deployment.metadata);
  const { devices, found, problem } = await withProgress(terminal, "reading devices", async () => ({
    devices: byName(await fleet.store.list("Device")),
    ...await fleet.deployments({ deploymentId: uid }),
  }));
  if (problem !== undefined) {
    await note(terminal, `cannot list the deployment's devices: ${problem}`);
    return EXIT.error;
  }
  const targets = found.filter(({ desired }) => desired.kind !== "absent").map((entry) => {
    const desiredGeneration = reportedValue(entry.desired)?.generation ?? null;
    // The operator counts with the same function, so a list always matches its count.
    const state = deploymentTargetState(generation, desiredGeneration, reportedValue(entry.status) ?? null);
    return { ...entry, device: devices.get(entry.deviceId), desiredGeneration, state };
  }).filter(({ device, state }) => isSelected(device, selector) && (phase === "targets" || phase === state));
  return await printTargets(targets, options, context, {
    envelope: { deployment: name, generation },
    item: ({ deviceId, state, desiredGeneration, status }) => (
      { device: deviceId, state, told: desiredGeneration, status: reportedValue(status) ?? null }
    ),
    columns: (liveness, nowMs) => [
      ...liveness,
      { title: "COUNTED", cell: ({ state }) => deploymentPhaseCell(state) },
      ...deploymentStatusColumns(nowMs),
    ],
  });
}
