/**
 * Describes what a device and its containers use right now, for `fleetctl top` and the dashboard.
 *
 * @module
 */
import type { ContainerUsage, UsageAnswer } from "../../../contracts/devices/usage.ts";
import { type Block, type CellValue, type Column, tableBlock } from "../../display/blocks.ts";
import { byteSize, counted } from "../../display/format.ts";

const UNKNOWN: CellValue = { text: "unknown", tone: "faint" };

/** Formats a figure, or says that the device does not know it. */
function figure(value: number | undefined, format: (value: number) => string): CellValue {
  return value === undefined ? UNKNOWN : format(value);
}

const COLUMNS: readonly Column<ContainerUsage>[] = [
  { title: "CONTAINER", cell: ({ deployment, name }) => `${deployment}/${name}` },
  { title: "CPU", align: "right", cell: ({ cpuMillicores }) => figure(cpuMillicores, percentOfCore) },
  { title: "MEMORY", align: "right", cell: ({ memoryBytes }) => figure(memoryBytes, byteSize) },
  {
    title: "LIMIT",
    align: "right",
    isSparse: true,
    cell: ({ memoryLimitBytes }) => memoryLimitBytes === undefined ? undefined : byteSize(memoryLimitBytes),
  },
];

function percentOfCore(millicores: number): string {
  return `${(millicores / 10).toFixed(1)}%`;
}

function room(leftBytes: number | undefined, word: string, totalBytes: number | undefined): CellValue {
  const total = totalBytes === undefined ? "" : ` of ${byteSize(totalBytes)}`;
  return figure(leftBytes, (bytes) => `${byteSize(bytes)} ${word}${total}`);
}

/** The device's load, memory and disk, and then a table of its containers in the answer's order. */
export function usageBlocks(answer: UsageAnswer): Block[] {
  const { containers, cores, problem } = answer;
  const onCores = cores === undefined ? "" : ` on ${counted(cores, "core")}`;
  const device: Block = {
    fields: [
      ["Load", figure(answer.loadHundredths, (load) => (load / 100).toFixed(2) + onCores)],
      ["Memory", room(answer.memoryAvailableBytes, "available", answer.memoryTotalBytes)],
      ["Disk", room(answer.diskFreeBytes, "free", answer.diskTotalBytes)],
      ["Problem", problem === undefined ? undefined : { text: problem, tone: "bad" }],
    ],
  };
  if (containers.length > 0) return [device, tableBlock(containers, COLUMNS)];
  return problem === undefined ? [device, { lines: ["No container is running."] }] : [device];
}
