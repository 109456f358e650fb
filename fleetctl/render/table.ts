/**
 * Aligned tables for a terminal or a pipe. Control characters in cells are escaped.
 *
 * @module
 */
import { type Cell, type CellValue, type Column, shownColumns } from "../../fleet/display/blocks.ts";
import { printable } from "../../lib/printable.ts";
import type { Paint, Terminal } from "./terminal.ts";

export type Layout = Pick<Terminal, "width" | "paint">;

const GAP = "  ";
/** A truncated column keeps enough to be recognisable. */
const CUT_MIN_CHARS = 12;

type ColumnWidths = readonly number[];

export function renderTable<Row>(all: readonly Column<Row>[], rows: readonly Row[], layout: Layout): string {
  const columns = shownColumns(all, rows);
  const widths = columnWidths(columns, rows, layout.width);
  return renderHeader(columns, widths, layout.paint) + renderRows(columns, rows, widths, layout.paint);
}

/** Each column is as wide as its widest cell, unless it must be truncated to fit `width`. */
export function columnWidths<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  width: number | null,
): ColumnWidths {
  const widths = columns.map(({ title }) => title.length);
  for (const row of rows) {
    columns.forEach((column, index) => {
      widths[index] = Math.max(widths[index] ?? 0, charCount(printableCell(column.cell(row)).text));
    });
  }
  if (width === null) return widths;
  let excess = widths.reduce((sum, value) => sum + value + GAP.length, -GAP.length) - width;
  while (excess > 0) {
    const index = widestCuttable(columns, widths);
    if (index === undefined) break;
    widths[index] = (widths[index] ?? 0) - 1;
    excess--;
  }
  return widths;
}

function widestCuttable<Row>(columns: readonly Column<Row>[], widths: readonly number[]): number | undefined {
  let found: number | undefined;
  columns.forEach(({ cuttable, title }, index) => {
    const width = widths[index] ?? 0;
    if (cuttable !== true || width <= Math.max(CUT_MIN_CHARS, title.length)) return;
    if (found === undefined || width > (widths[found] ?? 0)) found = index;
  });
  return found;
}

export function renderHeader<Row>(columns: readonly Column<Row>[], widths: ColumnWidths, paint: Paint): string {
  return renderLine(columns, columns.map(({ title }) => ({ text: title, tone: "strong" as const })), widths, paint);
}

/** A cell that is too wide for a column that cannot be truncated shifts the rest of its line. */
export function renderRows<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  widths: ColumnWidths,
  paint: Paint,
): string {
  return rows.map((row) => {
    const cells = columns.map((column) => column.cell(row));
    return renderLine(columns, cells, widths, paint);
  }).join("");
}

function renderLine<Row>(
  columns: readonly Column<Row>[],
  cells: readonly CellValue[],
  widths: ColumnWidths,
  paint: Paint,
): string {
  const last = columns.length - 1;
  const parts = columns.map((column, index) => {
    const width = widths[index] ?? 0;
    const { text: whole, tone } = printableCell(cells[index]);
    const text = column.cuttable === true ? cut(whole, width) : whole;
    const fill = " ".repeat(Math.max(0, width - charCount(text)));
    const painted = paint(text, tone);
    if (column.align === "right") return fill + painted;
    return index === last ? painted : painted + fill;
  });
  return `${parts.join(GAP).trimEnd()}\n`;
}

export function printableCell(value: CellValue): Cell {
  if (value === undefined) return { text: "-", tone: "faint" };
  return typeof value === "string" ? { text: printable(value) } : { text: printable(value.text), tone: value.tone };
}

function charCount(text: string): number {
  let count = 0;
  for (const _ of text) count++;
  return count;
}

function cut(text: string, width: number): string {
  const characters = Array.from(text);
  return characters.length <= width ? text : `${characters.slice(0, Math.max(0, width - 1)).join("")}…`;
}
