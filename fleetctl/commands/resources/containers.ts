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

/**
 * Prints the containers that these devices report.
 *
 * @param deployments The names of the deployments whose containers are shown. Defaults to all
 */
export async function printContainers(
  devices: readonly Device[],
  { headers, output }: Pick<TableOptions, "headers" | "output">,
  context: CommandContext,
  deployments?: readonly string[],
): Promise<void> {
  const { fleet, terminal } = context;
  const rows = await tableRows("Device", devices, context);
  const reported = rows.flatMap((row) => containersOf(row, fleet.nowMs()));
  const items = reported.filter(({ deployment }) => deployments?.includes(deployment) ?? true);
  const printJson = jsonPrinter(output);
  if (printJson) return await terminal.out(printJson({ items }));
  if (output === "yaml") return await terminal.out(yamlStream(items));
  if (items.length === 0) return await note(terminal, "no matching device reports a container");
  const byId = byName(devices);
  const table = renderDeviceTable(COLUMNS, items, ({ device }) => byId.get(device), output, terminal);
  await terminal.out(headers === false ? table.slice(table.indexOf("\n") + 1) : table);
}
