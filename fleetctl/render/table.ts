/**
 * Aligned tables for a terminal or a pipe. Control characters in cells are escaped.
 *
 * @module
 */
import { type Cell, type CellValue, type Column, filledColumns, inScreenOrder } from "../../fleet/display/blocks.ts";
import { shortImage } from "../../fleet/display/images.ts";
import { printable } from "../../lib/printable.ts";
import { GAP, type Measure, type Place, placeColumns } from "./table_layout.ts";
import type { Terminal } from "./terminal.ts";
import { charCount, longestWordChars, wrap, wrapAfterPrefix } from "./wrap.ts";

export type Layout = Pick<Terminal, "width" | "paint">;

/** A table whose cells are ready to print. */
export interface Grid {
  readonly columns: readonly Omit<Column<never>, "cell">[];
  readonly rows: readonly (readonly Cell[])[];
}

const BLANK: Cell = { text: "-", tone: "faint" };

export function renderTable<Row>(all: readonly Column<Row>[], rows: readonly Row[], layout: Layout): string {
  const grid = gridOf(filledColumns(all, rows), rows, layout.width);
  const places = placeColumns(measure(grid), layout.width);
  return renderHeader(grid, places, layout) + renderRows(grid, places, layout);
}

export function gridOf<Row>(given: readonly Column<Row>[], rows: readonly Row[], width: number | null): Grid {
  const columns = width === null ? given : inScreenOrder(given);
  const values = rows.map((row) => columns.map(({ cell }) => cell(row)));
  const imagesIn = (value: CellValue) => typeof value === "object" ? value.images?.names ?? [] : [];
  const images = new Set(values.flat().flatMap(imagesIn));
  const shortNames = new Map(width === null ? [] : images.values().map((one) => [one, shortImage(one, images)]));
  const shortenImages = (value: CellValue): CellValue => {
    if (width === null || typeof value !== "object" || value.images === undefined) return value;
    return { ...value, text: value.images.names.map((name) => shortNames.get(name)).join(value.images.separator) };
  };
  return { columns, rows: values.map((row) => row.map((value) => printableCell(shortenImages(value), width))) };
}

export function measure({ columns, rows }: Grid): Measure[] {
  return columns.map((column, index) => {
    const texts = new Set(rows.map((row) => row[index]?.text ?? ""));
    const most = (count: (text: string) => number) =>
      texts.values().reduce((chars, text) => Math.max(chars, count(text)), column.title.length);
    return {
      ...column,
      widestChars: most(charCount),
      longestWordChars: column.cuttable ? most(longestWordChars) : 0,
      isEmpty: texts.size > 0 && texts.values().every(isBlank),
    };
  });
}

export function renderHeader({ columns }: Grid, places: readonly Place[], layout: Layout): string {
  return renderLines(columns, columns.map(({ title }) => ({ text: title, tone: "strong" })), places, layout);
}

export function renderRows({ columns, rows }: Grid, places: readonly Place[], layout: Layout): string {
  return rows.map((cells) => {
    const beneath = cells.map(({ text, tone }, index) => {
      if (places[index] !== "beneath" || isBlank(text)) return "";
      const label = layout.paint(`${columns[index]?.title}:`, "faint");
      return wrapAfterPrefix(`${GAP}${label} `, layout.paint(text, tone), layout.width);
    });
    return renderLines(columns, cells, places, layout) + beneath.join("");
  }).join("");
}

/** Renders one row of a table. The row takes several lines if a cell wraps. */
function renderLines(
  columns: Grid["columns"],
  cells: readonly Cell[],
  places: readonly Place[],
  { paint }: Layout,
): string {
  const standing = cells.flatMap(({ text, tone }, index) => {
    const width = places[index];
    return typeof width === "number" ? [{ lines: wrap(text, width), tone, width, align: columns[index]?.align }] : [];
  });
  const height = Math.max(...standing.map(({ lines }) => lines.length));
  return Array.from({ length: height }, (_, index) => {
    const parts = standing.map(({ align, lines, tone, width }) => {
      const text = lines[index] ?? "";
      const fill = " ".repeat(Math.max(0, width - charCount(text)));
      return align === "right" ? fill + paint(text, tone) : paint(text, tone) + fill;
    });
    return `${parts.join(GAP).trimEnd()}\n`;
  }).join("");
}

export function printableCell(value: CellValue, width: number | null): Cell {
  if (value === undefined) return BLANK;
  if (typeof value === "string") return { text: printable(value) };
  return { text: printable(width === null ? value.inPipe ?? value.text : value.text), tone: value.tone };
}

function isBlank(text: string): boolean {
  return text === BLANK.text || text === "";
}
