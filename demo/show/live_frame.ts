/**
 * The table at the bottom of a terminal. Pure.
 *
 * @module
 */
import type { Column } from "../../fleet/display/blocks.ts";
import { renderTable } from "../../fleetctl/render/table.ts";
import { type Paint, plainPaint } from "../../fleetctl/render/terminal.ts";
import type { DeviceRow } from "./device_news.ts";

const COLUMNS: readonly Column<DeviceRow>[] = [
  { title: "DEVICE", cell: ({ device }) => device },
  { title: "AGENT", cell: ({ agent }) => agent },
  { title: "PHASE", cell: ({ phase, tone }) => ({ text: phase, tone }) },
  { title: "ACTIVITY", cell: ({ happens }) => happens },
];

/** A phase has up to 15 letters; the column is not to move when one changes. */
const PHASE_WIDTH_CHARS = 15;

/** What a frame shows. */
export interface FrameContent {
  readonly rows: readonly DeviceRow[];
  /** What is waited for, and since when; empty when nothing is. */
  readonly activity: string;
}

/**
 * The lines of a frame: an empty one, the table, and what is waited for.
 *
 * @param content What it shows
 * @param width Columns of the terminal
 * @param paint Colours
 */
export function frameLines({ rows, activity }: FrameContent, width: number, paint: Paint): string[] {
  const padded = rows.map((row) => ({ ...row, phase: row.phase.padEnd(PHASE_WIDTH_CHARS) }));
  // A frame is drawn over the one before, so its rows are cut off and never wrap.
  const room = width - 2 - renderTable(COLUMNS, padded, { width: null, paint: plainPaint }).indexOf("ACTIVITY");
  const cut = (text: string) => text.length <= room ? text : `${text.slice(0, Math.max(0, room - 1))}…`;
  const shown = padded.map((row) => ({ ...row, happens: cut(row.happens) }));
  const table = rows.length === 0 ? [] : renderTable(COLUMNS, shown, { width: null, paint }).trimEnd().split("\n");
  const waiting = activity === "" ? "" : paint(`  ${activity}`.slice(0, width), "faint");
  return ["", ...table.map((line) => `  ${line}`), waiting];
}
