/**
 * `fleetctl device approve`
 *
 * @module
 */
import type { Command } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { hostColumn, machineColumns } from "../../../fleet/devices/listing/inventory.ts";
import type { Column } from "../../../fleet/display/blocks.ts";
import { ageOf } from "../../../fleet/display/format.ts";
import type { Labels } from "../../../fleet/resources/kind.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { approve } from "../../../fleet/logins/admission.ts";
import { type KeyRecord, KEYS, needsApproval, type Stored } from "../../../fleet/logins/records.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { printableJson } from "../../../lib/printable.ts";
import { outputOption, type OutputOptions, parseResourceName, suggestion } from "../../arguments.ts";
import { EXIT } from "../../errors.ts";
import { renderTable } from "../../render/table.ts";
import { note, type Terminal } from "../../render/terminal.ts";
import { type CommandRunner, requireActiveStore } from "../../runner.ts";
import { addPlacementOptions, openLoginsBucket } from "./token.ts";
import { tableLayout } from "../listing.ts";

const HELP = `
Examples:
  fleetctl device approve                                  list the devices that wait
  fleetctl device approve edge-7k2m9x4qa1bc --as pump-7
  fleetctl device approve --all

A new device gets the groups and labels of its join token; --group replaces the token's groups.
A device is listed as returning if it joined earlier and NATS has since lost its key, as after a restore.
A returning device keeps its id, and its Device resource if that still exists.
To give a reflashed device its old name, use 'fleetctl device replace OLD NEW --keep-name'.`;

const HOW_TO_TELL = "an address proves nothing, and a device can claim any host name, model or serial number; " +
  "compare NAME with the id that the device shows in 'systemctl status fleet-agent'";

interface ApproveOptions extends OutputOptions {
  readonly names: readonly string[];
  readonly all?: boolean;
  readonly as?: string;
  readonly group?: string[];
  readonly label?: Labels;
}

export function addApprove(device: Command, runner: CommandRunner): void {
  const deviceName = (name: string) => parseResourceName(device, "Device", name, { isNew: true });
  const command = device.command("approve").description("admit devices that wait for approval, or list them")
    .argument("[names...]", "device names")
    .option("--all", "approve every device that waits")
    .option("--as <id>", "give a new device this id instead of the generated id", deviceName);
  addPlacementOptions(command).addOption(outputOption(["table", "json", "wide"])).addHelpText("after", HELP)
    .action((given: string[], options: Omit<ApproveOptions, "names">) => {
      const names = [...new Set(given.map(deviceName))];
      if (options.all && names.length > 0) command.error("give either names or --all");
      if (options.as !== undefined && names.length !== 1) command.error("--as needs exactly one device");
      if ((options.group ?? options.label) && !options.all && names.length === 0) command.error("give names or --all");
      return runner.runOnServer((core) => approveCommand(core, { ...options, names }, runner));
    });
}

async function approveCommand(core: BusCore, options: ApproveOptions, runner: CommandRunner): Promise<void> {
  const { all, as, group: groups, label: labels, names } = options;
  const { terminal } = runner.world;
  const bucket = await openLoginsBucket(core);
  const keys = await KEYS.list(bucket);
  const waiting = keys.filter(({ record }) => needsApproval(record));
  if (names.length === 0 && (!all || waiting.length === 0)) return await printWaiting(waiting, options, terminal);
  const waitingById = Map.groupBy(waiting, ({ record }) => record.deviceId);
  const admittedIds = new Set(
    keys.flatMap(({ record: { deviceId, state } }) => state === "joined" || state === "admitted" ? [deviceId] : []),
  );
  using fleet = await runner.fleetOn(core);
  requireActiveStore(fleet, "approve");
  for (const name of all ? waitingById.keys() : names) {
    const [key, rival] = waitingById.get(name) ?? [];
    if (key === undefined && admittedIds.has(name)) {
      await terminal.out(`${qualifiedName("Device", name)} unchanged\n`);
    } else if (key === undefined) {
      // Do not suggest searching the fleet's devices, because a waiting device has no Device resource yet.
      const hint = suggestion(name, [...waitingById.keys()]) || "; 'fleetctl device approve' lists ids and host names";
      await note(terminal, `no device "${name}" waits for approval${hint}`);
      runner.exitCode = EXIT.notFound;
    } else if (rival !== undefined) {
      // Two machines ask for approval under the same name. This can happen if a new machine took over an old machine's
      // name, the server later lost the devices' keys, and both machines then reconnect.
      const remedy = "revoke it, and let the right machine join again";
      await note(terminal, `Cannot approve ${name}: several keys ask for that name; ${remedy}`);
      runner.exitCode = EXIT.conflict;
    } else {
      try {
        const id = await approve({ bucket, store: fleet.store }, key, defined({ as, groups, labels }), admittedIds);
        await terminal.out(`${qualifiedName("Device", id)} approved\n`);
      } catch (error) {
        if (!isFleetError(error, "E_STATE")) throw error;
        await note(terminal, error.message);
        runner.exitCode = EXIT.conflict;
      }
    }
  }
}

async function printWaiting(
  waiting: readonly Stored<KeyRecord>[],
  { output }: OutputOptions,
  terminal: Terminal,
): Promise<void> {
  const items = waiting.map(({ name: key, record: { address, deviceId, inventory, since, state, tokenId } }) => (
    { name: deviceId, isReturning: state === "returning", token: tokenId, address, inventory, since, key }
  )).sort((a, b) => a.since.localeCompare(b.since));
  if (output === "json") return await terminal.out(printableJson({ items }));
  if (items.length === 0) return await note(terminal, "no device waits for approval");
  const nowMs = Date.now();
  type Item = (typeof items)[number];
  const columns: Column<Item>[] = [
    { title: "NAME", cell: ({ name }) => name },
    { title: "STATE", cell: ({ isReturning }) => isReturning ? "Returning" : "New" },
    { title: "TOKEN", cell: ({ token }) => token },
    { title: "UNVERIFIED ADDRESS", cell: ({ address }) => address },
    { title: "AGE", optional: 5, cell: ({ since }) => ageOf(since, nowMs) },
    hostColumn(({ inventory }: Item) => inventory),
    ...machineColumns(({ inventory }: Item) => inventory),
  ];
  await terminal.out(renderTable(columns, items, tableLayout(output, terminal)));
  await note(terminal, HOW_TO_TELL);
}
