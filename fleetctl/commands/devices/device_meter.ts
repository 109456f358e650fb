/**
 * `fleetctl device meter` and `unmeter`
 *
 * @module
 */
import type { Command } from "commander";
import { FleetError } from "../../../contracts/core/errors.ts";
import { type NamedResources, selectedTargetOf, type SelectionOptions, selectorOption } from "../../arguments.ts";
import type { ExitCode } from "../../errors.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { changeDevices, type DeviceSpecEdit } from "./device_hold.ts";
import { findResources, isSelected } from "../listing.ts";

const HELP = `
Examples:
  fleetctl device meter device-1
  fleetctl device meter -l uplink=cellular
  fleetctl device unmeter --all

A metered device reports every 15 minutes while nothing changes. Changes still reach it within seconds.`;

const METER: DeviceSpecEdit = {
  verb: "Meter",
  done: "metered",
  fields: ({ spec }) => spec.metered ? null : { metered: true },
};

const UNMETER: DeviceSpecEdit = {
  verb: "Unmeter",
  done: "no longer metered",
  fields: ({ spec }) => spec.metered ? { metered: undefined } : null,
};

export function addMeter(device: Command, runner: CommandRunner): void {
  const add = (name: string, change: DeviceSpecEdit) =>
    device.command(name).argument("[names...]", "device names")
      .addOption(selectorOption()).option("--all", "all devices")
      .addHelpText("after", HELP)
      .action((names: string[], selection: SelectionOptions) =>
        runner.runConnected(
          (target: NamedResources & SelectionOptions, context) => changeSelected(target, change, context),
          { ...selection, ...selectedTargetOf(device, "device", names, selection) },
        )
      );
  add("meter", METER).description("make devices on metered links report less often, to save traffic");
  add("unmeter", UNMETER).description("make metered devices report at the usual interval again");
}

async function changeSelected(
  target: NamedResources & SelectionOptions,
  change: DeviceSpecEdit,
  context: CommandContext,
): Promise<ExitCode> {
  if (target.names.length > 0) return await changeDevices(target.names, change, context);
  const { found } = await findResources(target, context);
  const names = found.filter((device) => isSelected(device, target.selector)).map(({ metadata }) => metadata.name);
  if (names.length === 0) throw new FleetError("No device matches", { code: "E_NOT_FOUND" });
  return await changeDevices(names, change, context);
}
