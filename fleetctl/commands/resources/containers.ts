/**
 * `fleetctl get devices --containers`
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { CONTAINER_COLUMNS, containersOf, type DeviceContainer } from "../../../fleet/devices/listing/containers.ts";
import type { Column } from "../../../fleet/display/blocks.ts";
import type { TableOptions } from "../../arguments.ts";
import { byName } from "../../changes/plan.ts";
import { jsonPrinter, yamlStream } from "../../render/output.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext } from "../../runner.ts";
import { renderDeviceTable, tableRows } from "../listing.ts";

const COLUMNS: readonly Column<DeviceContainer>[] = [
  { title: "DEVICE", cell: ({ device }) => device },
  ...CONTAINER_COLUMNS,
];

export async function printContainers(
  devices: readonly Device[],
  { headers, output }: TableOptions,
  context: CommandContext,
): Promise<void> {
  const { fleet, terminal } = context;
  const rows = await tableRows("Device", devices, context);
  const items = rows.flatMap((row) => containersOf(row, fleet.nowMs()));
  const printJson = jsonPrinter(output);
  if (printJson) return await terminal.out(printJson({ items }));
  if (output === "yaml") return await terminal.out(yamlStream(items));
  if (items.length === 0) return await note(terminal, "no matching device reports a container");
  const byId = byName(devices);
  const table = renderDeviceTable(COLUMNS, items, ({ device }) => byId.get(device), output, terminal);
  await terminal.out(headers === false ? table.slice(table.indexOf("\n") + 1) : table);
}
