/**
 * Displays a device's inventory: facts that identify the machine, such as its model and serial number.
 *
 * @module
 */
import type { Device, DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import type { Inventory } from "../../../contracts/devices/inventory.ts";
import { type Block, type Column, section, toned } from "../../display/blocks.ts";
import { byteSize, joined } from "../../display/format.ts";

export function hostColumn<Row>(inventoryOf: (row: Row) => Inventory | undefined): Column<Row> {
  return { title: "HOST", isAlias: true, cell: (row) => inventoryOf(row)?.hostName };
}

/** The columns that identify a machine. They show only the first of several addresses, to keep the table narrow. */
export function machineColumns<Row>(inventoryOf: (row: Row) => Inventory | undefined): Column<Row>[] {
  return [
    { title: "IP", optional: 2, cell: (row) => inventoryOf(row)?.addresses?.[0] },
    { title: "MAC", optional: 1, cell: (row) => inventoryOf(row)?.macAddresses?.[0] },
    { title: "MODEL", optional: 4, cuttable: true, cell: (row) => inventoryOf(row)?.model },
    { title: "SERIAL", optional: 3, cuttable: true, cell: (row) => inventoryOf(row)?.serialNumber },
  ];
}

/** Returns which program, the agent or the updater, is too old to report the device's whole inventory, if any. */
export function tooOldForInventory(status: DeviceStatus | undefined): "agent" | "updater" | undefined {
  if (status?.agentVersion === undefined) return undefined;
  if (status.inventory === undefined) return "agent";
  // A missing list of addresses means that the updater is too old. A newer updater always sends one, even if empty.
  return status.updaterVersion !== undefined && status.inventory.addresses === undefined ? "updater" : undefined;
}

const MISSING = {
  agent: "everything, because the agent is too old",
  updater: "addresses, model, serial number and memory, because the updater is too old",
};

export function machineSection({ status }: Device): Block {
  const { addresses, hostName, macAddresses, memoryBytes, model, serialNumber, timeZone } = status?.inventory ?? {};
  const tooOld = tooOldForInventory(status);
  return section("Machine", {
    fields: [
      ["Host name", hostName],
      ["Addresses", joined(addresses ?? [])],
      ["MAC", joined(macAddresses ?? [])],
      ["Model", model],
      ["Serial number", serialNumber],
      ["Memory", memoryBytes === undefined ? undefined : byteSize(memoryBytes)],
      ["Time zone", timeZone],
      ["Not reported", toned(tooOld && MISSING[tooOld], "faint")],
    ],
  });
}
