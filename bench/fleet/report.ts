/**
 * The tables of the fleet benchmark.
 *
 * @module
 */
import { alignColumns, threeDigits } from "../measure/render_figures.ts";

/** Figures by name, which ends with the unit. NaN stands for one that could not be measured. */
export type Readings = Record<string, number>;

export function renderNumber(value: number): string {
  if (!Number.isFinite(value)) return "-";
  if (Number.isInteger(value)) return `${value}`;
  return Math.abs(value) < 0.1 ? value.toPrecision(2) : threeDigits(value);
}

/** One column per fleet size. Each figure is followed by its growth from the previous size. */
export function renderSizes(title: string, bySize: ReadonlyMap<number, Readings>): string {
  const columns = [...bySize].map(([size, readings]): Readings => ({ [title]: size, ...readings }));
  const rows = Object.keys(columns[0] ?? {}).map((name) => {
    const values = columns.map((column) => column[name] ?? NaN);
    const cells = values.map((value, index) => {
      const growth = value / (values[index - 1] ?? NaN);
      return renderNumber(value) + (Number.isFinite(growth) ? ` (x${growth.toFixed(1)})` : "");
    });
    return [name, ...cells];
  });
  return alignColumns(rows).map((line) => `${line}\n`).join("");
}

/** A table with a row for each figure of the first column. */
export function renderColumns(title: string, byName: Readonly<Record<string, Readings>>): string {
  const columns = Object.values(byName);
  const rows = Object.keys(columns[0] ?? {})
    .map((name) => [name, ...columns.map((column) => renderNumber(column[name] ?? NaN))]);
  return alignColumns([[title, ...Object.keys(byName)], ...rows]).map((line) => `${line}\n`).join("");
}
