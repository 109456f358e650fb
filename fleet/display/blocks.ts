/**
 * Tables and descriptions as data, independent of where they are shown. The text may come from a device and is not
 * escaped: that is the renderer's job.
 *
 * @module
 */
import { type Step, stepText } from "./suggestions.ts";

/** The meaning that a text's colour should convey. The renderer picks the actual colour. */
export type Tone = "good" | "busy" | "bad" | "faint" | "strong";

export interface Cell {
  readonly text: string;
  readonly tone?: Tone | undefined;
  /** Replaces `text` when the output is piped, because scripts rely on this wording. */
  readonly inPipe?: string | undefined;
  /** Set if the text is a list of images, so that a terminal can leave out the uninformative part of their paths. */
  readonly images?: { readonly names: readonly string[]; readonly separator: string };
}

/** The content of a cell or a field. For `undefined`, a table shows a dash and a list of fields omits the line. */
export type CellValue = Cell | string | undefined;

export interface Column<Row> {
  /** The heading, in upper case. */
  readonly title: string;
  readonly cell: (row: Row) => CellValue;
  readonly align?: "right";
  /** Whether the column's text may be broken into lines. Never set for names or numbers. */
  readonly cuttable?: boolean;
  /**
   * If set, a narrow terminal may leave the column out. The number is a rank, where 1 is the most useful. A command
   * with such columns must offer `-o wide`.
   */
  readonly optional?: number;
  /**
   * Whether people recognize a row by this column, as they do by its name. On a screen, the column moves to just after
   * NAME. Piped output leaves it in place.
   */
  readonly isAlias?: boolean;
  /**
   * Whether a table leaves the column out if no row has a value. Such a column comes last, so that the other columns
   * never move.
   */
  readonly isSparse?: boolean;
  /** Whether the column holds a row's error, which a page shortens if one of its findings already quotes it. */
  readonly hasErrors?: boolean;
}

/** Returns the columns to show for these rows, in screen order, assuming that the screen is wide enough. */
export function shownColumns<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): Column<Row>[] {
  return inScreenOrder(filledColumns(columns, rows));
}

export function inScreenOrder<Row>(columns: readonly Column<Row>[]): Column<Row>[] {
  const others = columns.filter(({ isAlias }) => !isAlias);
  // NAME is not always the first column: `fleetctl watch` starts each row with the time.
  const afterName = Math.max(0, others.findIndex(({ title }) => title === "NAME")) + 1;
  return others.toSpliced(afterName, 0, ...columns.filter(({ isAlias }) => isAlias));
}

/** Hides each `isSparse` column that is empty in every row. The remaining `isSparse` columns move to the end. */
export function filledColumns<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): Column<Row>[] {
  const filled = columns.filter(({ cell, isSparse }) => isSparse && rows.some((row) => cell(row) !== undefined));
  return [...columns.filter(({ isSparse }) => !isSparse), ...filled];
}

export type Field = readonly [name: string, value: CellValue];

/** How many devices are in one phase. The phase is spelled as for the `--phase` option. */
export type Count = readonly [phase: string, count: number, tone?: Tone];

/** One part of a description. An empty block is not shown, nor is a section that has only empty blocks. */
export type Block =
  | { readonly fields: readonly Field[] }
  | { readonly columns: readonly Column<readonly CellValue[]>[]; readonly rows: readonly (readonly CellValue[])[] }
  | { readonly counts: readonly Count[] }
  // The dashboard shows `onPage` instead, if `lines` names an option that only a command has.
  | { readonly lines: readonly string[]; readonly onPage?: readonly string[] }
  | { readonly title: string; readonly hint?: string; readonly blocks: readonly Block[] };

/** A problem, and how to fix it. */
export interface Advice {
  /** Identifies the problem, in PascalCase. Scripts match on the code, so it must not change. */
  readonly code: string;
  readonly problem: string;
  /** What to do, in order. */
  readonly steps: readonly Step[];
  /** Advice on the same problem under other codes. People do not see it, but scripts still find those codes. */
  readonly duplicates?: readonly Advice[];
}

/** Converts advice, with its duplicates, for JSON or YAML output. Each step becomes one string. */
export function adviceDocuments(advice: readonly Advice[]) {
  const all = advice.flatMap((one) => [...one.duplicates ?? [], one]);
  return all.map(({ code, problem, steps }) => ({ code, problem, steps: steps.map(stepText) }));
}

export function toned(text: string | undefined, tone: Tone | undefined): Cell | undefined {
  return text === undefined ? undefined : { text, tone };
}

/**
 * Builds a table cell that lists container images. Returns undefined if there are none.
 *
 * @param text The cell's text in the dashboard and in piped output. Defaults to the full image names
 */
export function imagesCell(names: readonly string[], separator: string, text = names.join(separator)): CellValue {
  return names.length === 0 ? undefined : { text, images: { names, separator } };
}

export function optional<Row>(rank: number, column: Column<Row>): Column<Row> {
  return { ...column, optional: rank };
}

export function section(title: string, ...blocks: Block[]): Block {
  return { title, blocks };
}

/** The line below a table that lists only the first `listedMax` rows. It is empty if the table has them all. */
export function unlistedBlock(rows: readonly unknown[], listedMax: number): Block {
  const hidden = rows.length - listedMax;
  if (hidden <= 0) return { lines: [] };
  return { lines: [`and ${hidden} more; -o json lists them all`], onPage: [`and ${hidden} more`] };
}

export function tableBlock<Row>(rows: readonly Row[], all: readonly Column<Row>[]): Block {
  const columns = filledColumns(all, rows);
  return {
    columns: columns.map((column, index) => ({ ...column, cell: (cells) => cells[index] })),
    rows: rows.map((row) => columns.map(({ cell }) => cell(row))),
  };
}

/** Builds a right-aligned column of numbers. `tone` colours every number except zero. */
export function numberColumn<Row>(title: string, value: (row: Row) => number | undefined, tone?: Tone): Column<Row> {
  return { title, align: "right", cell: (row) => toned(value(row)?.toString(), value(row) === 0 ? undefined : tone) };
}
