/**
 * `fleetctl release`
 *
 * @module
 */
import type { Command } from "commander";
import { devicesInPhase, RELEASE_PHASE_NAMES, releaseDeviceColumns } from "../../../fleet/releases/device_list.ts";
import { addDevicesCommand, type DevicesOptions } from "../../arguments.ts";
import type { ExitCode } from "../../errors.ts";
import { listEnvelope } from "../../render/output.ts";
import { withProgress } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { printTargets, reportNotFound } from "../listing.ts";
import { addReleaseCreate } from "./release_create.ts";
import { addRolloutCommands } from "./rollout_commands.ts";

const HELP = `
Examples:
  fleetctl release create agent --from dist/release --to oci://registry.example/fleet/agent --group edge
  fleetctl release status agent
  fleetctl release pause agent
  fleetctl release resume agent
  fleetctl release retry agent --dry-run  show how many devices would try again
  fleetctl release undo agent             roll back to the last stable version
  fleetctl release devices agent --phase failed

Keep one release for each set of devices: run 'release create' with the same name for every new version.`;

const DEVICES_HELP = `
Examples:
  fleetctl release devices agent                      all devices that it targets
  fleetctl release devices agent --phase failed       devices that failed before the switch
  fleetctl release devices agent --phase rolled-back  devices that switched, then rolled back
  fleetctl release devices agent --phase lost -o name | xargs fleetctl describe`;

export function addRelease(root: Command, runner: CommandRunner): void {
  const release = root.command("release").description("create, follow, pause, retry or undo an agent release")
    .addHelpText("after", HELP);
  addReleaseCreate(release, runner);
  addRolloutCommands(release, "AgentRelease", runner);
  addDevicesCommand(release, "AgentRelease", RELEASE_PHASE_NAMES)
    .addHelpText("after", DEVICES_HELP)
    .action((name: string, options: DevicesOptions) =>
      runner.runConnected(releaseDevicesCommand, { ...options, name })
    );
}

async function releaseDevicesCommand(options: DevicesOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const { name, phase, selector } = options;
  if (await store.get("AgentRelease", name) === null) return await reportNotFound("AgentRelease", name, context);
  const all = await withProgress(terminal, "reading devices", () => store.list("Device"));
  const targets = devicesInPhase(all, name, phase, selector)
    .map((device) => ({ deviceId: device.metadata.name, device }));
  return await printTargets(targets, options, context, {
    envelope: listEnvelope("Device"),
    item: ({ device }) => device,
    columns: releaseDeviceColumns(name),
  });
}
