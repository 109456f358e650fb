/**
 * `fleetctl device hold`, `unhold`, `retire` and `reinstate`
 *
 * @module
 */
import type { Command } from "commander";
import { isTerminalPhase } from "../../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { reasonText } from "../../../contracts/devices/device.ts";
import { type Device, type DeviceSpec } from "../../../contracts/membership/device_resource.ts";
import { isTerminalSystemPhase } from "../../../contracts/updater/system_upgrade.ts";
import { activeHolds, holdText } from "../../../fleet/devices/holds.ts";
import { type FleetAccess, reportedValue } from "../../../fleet/ports/fleet_access.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import type { SpecMembers } from "../../../fleet/ports/resource_store.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import { type DeviceHoldOptions, parseDeviceHold } from "../../../lib/device_hold_options.ts";
import { shell } from "../../../lib/shell_command.ts";
import { decodeArgument, parseResourceName } from "../../arguments.ts";
import { runBatch } from "../../changes/batch.ts";
import { reviewChange } from "../../changes/confirm.ts";
import { conflictError } from "../../changes/plan.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import { changeFields } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { findResources, reportNotFound } from "../listing.ts";
import { recordVersions } from "./record_versions.ts";

const HOLD_HELP = `
Examples:
  fleetctl device hold device-1 --reason "customer demo"             for 24 hours
  fleetctl device hold device-1 device-2 --reason audit --until 14d
  fleetctl device unhold device-1

A device on hold gets no agent upgrades, tasks or container changes. An upgrade that has started finishes.`;

const RETIRE_HELP = `
Examples:
  fleetctl device retire device-1 --reason sold --dry-run
  fleetctl device reinstate device-1

No release, deployment or task targets a retired device. The device removes its containers when it next connects,
and keeps its volumes. It can still log in until you run 'fleetctl device revoke'.`;

export interface DeviceSpecEdit {
  readonly verb: string;
  readonly done: string;
  /** Whether to ask for confirmation if the edit starts upgrades or removes containers. */
  readonly asks?: true;
  /** Runs before a device's spec is changed. */
  readonly prepare?: (name: string, fleet: FleetAccess) => Promise<void>;
  /** Returns the fields of the spec to set, or null if the device needs no change. */
  readonly fields: (device: Device) => SpecMembers<"Device"> | null;
  readonly notes?: (device: Device, fleet: FleetAccess) => string[] | Promise<string[]>;
}

const UNHOLD: DeviceSpecEdit = {
  verb: "Unhold",
  done: "hold ended",
  fields: ({ spec }) => spec.hold === undefined ? null : { hold: undefined },
  notes: (device, fleet) =>
    activeHolds(device, fleet.nowMs())
      .map((hold) => `still on hold ${holdText(hold)}; to end that, run 'fleet-updater unhold' there`),
};

const REINSTATE: DeviceSpecEdit = {
  verb: "Reinstate",
  done: "reinstated",
  asks: true,
  fields: ({ metadata: { name }, spec }) => {
    if (spec.retired?.revokedAt === undefined) return spec.retired === undefined ? null : { retired: undefined };
    throw conflictError("reinstate", "Device", name, `it is revoked; see '${shell`fleetctl device unrevoke ${name}`}'`);
  },
};

export function addDeviceHolds(device: Command, runner: CommandRunner): void {
  const deviceName = (name: string) => parseResourceName(device, "Device", name);
  const add = <Options>(name: string, help: string, change: (options: Options, nowMs: number) => DeviceSpecEdit) =>
    device.command(name).argument("<names...>", "device names").addHelpText("after", help)
      .action((names: string[], options: Options & ChangeOptions) =>
        runner.runConnected(
          (given: ChangeOptions & { names: string[] }, context) =>
            reviewAndChange(given, decodeArgument(device, () => change(options, context.fleet.nowMs())), context),
          { ...options, names: names.map(deviceName) },
        )
      );
  add("hold", HOLD_HELP, deviceHoldEdit).description("suspend all changes to devices for a limited time")
    .requiredOption("--reason <text>", "why the devices are on hold; required")
    .option(
      "--until <when>",
      "when the hold ends: 4h, 3d, 2027-01-31 or 2027-01-31T18:00Z; at most 90 days (default: 24h)",
    );
  add("unhold", HOLD_HELP, () => UNHOLD).description("end a hold early");
  addChangeOptions(add("retire", RETIRE_HELP, retirementEdit)).description(
    "take broken or sold devices out of the fleet",
  )
    .option("--reason <text>", "why the devices are retired");
  addChangeOptions(add("reinstate", RETIRE_HELP, () => REINSTATE)).description("undo a retirement");
}

function deviceHoldEdit(options: DeviceHoldOptions, nowMs: number): DeviceSpecEdit {
  const hold = parseDeviceHold(options, nowMs);
  return {
    verb: "Hold",
    done: `on hold until ${hold.until}`,
    fields: ({ spec }) => sameJson(spec.hold, hold) ? null : { hold },
    notes: async ({ metadata, spec, status }, fleet) => {
      if (spec.retired !== undefined) return ["it is retired, so the hold has no effect unless it is reinstated"];
      const { found } = await fleet.systemUpgrades(metadata.name);
      const task = found.find((one) => !isTerminalSystemPhase(reportedValue(one.status)?.phase ?? "succeeded"));
      if (task?.isReboot) return ["a reboot is under way and will finish"];
      if (task !== undefined) return ["a system upgrade is under way and will finish, possibly with a reboot"];
      return isTerminalPhase(status?.upgrade?.phase ?? "complete")
        ? []
        : ["an agent upgrade is under way and will finish"];
    },
  };
}

export function retirementEdit(
  { reason, replacedBy }: { reason?: string; replacedBy?: string },
  nowMs: number,
): DeviceSpecEdit {
  const given = defined({
    reason: reason === undefined ? undefined : reasonText(reason.trim(), "--reason"),
    replacedBy,
  });
  return {
    verb: "Retire",
    done: "retired",
    asks: true,
    prepare: recordVersions,
    fields: ({ spec }) => {
      const retired = { at: new Date(nowMs).toISOString(), ...spec.retired, ...given };
      return sameJson(retired, spec.retired) ? null : { retired };
    },
    notes: ({ metadata: { name }, spec }) =>
      spec.retired?.revokedAt !== undefined ? [] : [
        "its NATS login still works; once it has removed its containers, or is gone, run " +
        `'${shell`fleetctl device revoke ${name}`}'`,
      ],
  };
}

export function applySpecEdit(device: Device, { fields }: DeviceSpecEdit): Device {
  return { ...device, spec: defined({ ...device.spec, ...fields(device) }) as DeviceSpec };
}

async function reviewAndChange(
  options: ChangeOptions & { readonly names: readonly string[] },
  change: DeviceSpecEdit,
  context: CommandContext,
): Promise<ExitCode> {
  if (change.asks) {
    await reviewChange(change.verb, { ...options, kind: "Device" }, (device) => applySpecEdit(device, change), context);
  }
  if (!options.dryRun) return await changeDevices(options.names, change, context);
  let exitCode: ExitCode = EXIT.ok;
  const { missing } = await findResources({ kind: "Device", names: options.names }, context);
  for (const name of missing) exitCode = await reportNotFound("Device", name, context);
  return exitCode;
}

/** Applies an edit to the spec of each named device, and prints the result for each. */
export async function changeDevices(
  names: readonly string[],
  change: DeviceSpecEdit,
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  let exitCode: ExitCode = EXIT.ok;
  await runBatch({
    what: "changing devices",
    items: [...new Set(names)],
    run: async (name) => {
      await change.prepare?.(name, fleet);
      const result = await changeFields(change.verb.toLowerCase(), fleet.store, "Device", name, change.fields);
      // The device has already been changed, so its result must be printed even if `change.notes` fails. Ignore that
      // error here. `done` throws it after printing the result.
      const notes = Promise.resolve(result && change.notes?.(result.resource, fleet));
      await notes.catch(() => {});
      return { result, notes };
    },
    done: async (name, { notes, result }) => {
      if (result === null) exitCode = await reportNotFound("Device", name, context);
      else await terminal.out(`${qualifiedName("Device", name)} ${result.changed ? change.done : "unchanged"}\n`);
      for (const text of await notes ?? []) await note(terminal, `${name}: ${text}`);
    },
  }, context);
  return exitCode;
}
