/**
 * Displays a device's inventory: facts that identify the machine, such as its model and serial number.
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import type { Inventory } from "../../../contracts/devices/inventory.ts";
import { type Block, type Column, section } from "../../display/blocks.ts";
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

export function machineSection({ status }: Device): Block {
  const { addresses, hostName, macAddresses, memoryBytes, model, serialNumber, timeZone } = status?.inventory ?? {};
  return section("Machine", {
    fields: [
      ["Host name", hostName],
      ["Addresses", joined(addresses ?? [])],
      ["MAC", joined(macAddresses ?? [])],
      ["Model", model],
      ["Serial number", serialNumber],
      ["Memory", memoryBytes === undefined ? undefined : byteSize(memoryBytes)],
      ["Time zone", timeZone],
    ],
  });
}
