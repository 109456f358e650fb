/**
 * Decides which columns of a table a terminal shows, and how wide. Nothing is ever cut off: text wraps, an optional
 * column is left out, and a column that must be shown but finds no room goes beneath its row.
 *
 * @module
 */
import type { Column } from "../../fleet/display/blocks.ts";

export const GAP = "  ";
/**
 * Limits that keep wrapped text readable: a column should be at least 24 characters wide, and its text should fit in
 * about two lines.
 */
const WRAPPED_MIN_CHARS = 24;
const WRAPPED_LINES = 2;

/** The size of a column's title and cells, from which the column's width is chosen. */
export interface Measure extends Pick<Column<never>, "cuttable" | "optional"> {
  readonly widestChars: number;
  readonly longestWordChars: number;
  /** Whether the column is empty in every row. */
  readonly isEmpty: boolean;
}

/** Where a column is shown: in the table with this width, beneath each row, or not at all. */
export type Place = number | "beneath" | "hidden";

/** Decides where each column is shown. The first column always stays in the table. */
export function placeColumns(measures: readonly Measure[], width: number | null): Place[] {
  if (width === null) return measures.map(({ widestChars }) => widestChars);
  const spare = (some: readonly Measure[]) =>
    some.reduce((rest, one) => rest - leastChars(one) - GAP.length, width + GAP.length);
  const isRequired = (one: Measure) => one === measures[0] || (one.optional === undefined && !one.isEmpty);
  const standing = measures.filter(isRequired);
  // If the table is too wide, some columns are printed beneath each row instead. Move free text first, because names
  // and states are easier to compare in a column.
  const movable = standing.slice(1)
    .sort((a, b) => Number(b.cuttable ?? false) - Number(a.cuttable ?? false) || leastChars(b) - leastChars(a));
  for (const one of movable) if (spare(standing) < 0) standing.splice(standing.indexOf(one), 1);
  // A column in which no row has a value is shown only if all columns fit on the screen.
  const wishes = measures.filter((one) => !isRequired(one) && (!one.isEmpty || spare(measures) >= 0))
    .sort((a, b) => (a.optional ?? 0) - (b.optional ?? 0));
  for (const one of wishes) if (spare([...standing, one]) >= 0) standing.push(one);
  let unused = Math.max(0, spare(standing));
  return measures.map((one) => {
    if (!standing.includes(one)) return isRequired(one) ? "beneath" : "hidden";
    const extra = Math.min(unused, one.widestChars - leastChars(one));
    unused -= extra;
    return leastChars(one) + extra;
  });
}

function leastChars({ cuttable, longestWordChars, widestChars }: Measure): number {
  if (!cuttable) return widestChars;
  return Math.min(widestChars, Math.max(WRAPPED_MIN_CHARS, longestWordChars, Math.ceil(widestChars / WRAPPED_LINES)));
}
