/**
 * Named values below one another, as `describe` shows them.
 *
 * @module
 */
import type { Condition } from "../../contracts/resource.ts";
import { ageOf } from "../../fleet/display/format.ts";
import { printable } from "../../lib/printable.ts";
import type { Advice } from "../advice.ts";
import { type Cell, renderTable } from "./table.ts";
import type { Paint, Tone } from "./terminal.ts";

/** A name and its value; a value that is undefined leaves the line out. */
export type Field = readonly [name: string, value: Cell | string | undefined];

/** Names are padded to this many characters, so that all sections of a description align. */
const NAME_WIDTH_CHARS = 14;

/**
 * Renders fields, a line each.
 *
 * @param fields The fields
 * @param paint Colours
 * @param indent Put before each line. Default nothing
 */
export function renderFields(fields: readonly Field[], paint: Paint, indent = ""): string {
  return fields.map(([name, value]) => {
    if (value === undefined) return "";
    const { text, tone } = typeof value === "string" ? { text: value } : value;
    const label = `${indent}${name}:`;
    return `${label.padEnd(NAME_WIDTH_CHARS)} ${paint(printable(text), tone)}`.trimEnd() + "\n";
  }).join("");
}

/**
 * Renders what to do next; nothing when all is well.
 *
 * @param advice What is not well
 * @param paint Colours
 */
export function renderAdvice(advice: readonly Advice[], paint: Paint): string {
  if (advice.length === 0) return "";
  const items = advice.map(({ code, problem, steps }) => {
    const lines = steps.map((step) => `    ${printable(step)}\n`);
    return `  ${paint(code, "bad")}: ${printable(problem)}\n${lines.join("")}`;
  });
  return `\n${paint("What to do next:", "strong")}\n${items.join("")}`;
}

/**
 * Renders conditions below a heading; nothing when there are none.
 *
 * @param conditions The conditions
 * @param nowMs The present, in ms since the epoch
 * @param paint Colours
 */
export function renderConditions(conditions: readonly Condition[], nowMs: number, paint: Paint): string {
  if (conditions.length === 0) return "";
  const table = renderTable(
    [
      { title: "TYPE", cell: ({ type }) => type },
      { title: "STATUS", cell: ({ status }) => status },
      { title: "REASON", cell: ({ reason }) => reason },
      { title: "SINCE", cell: ({ lastTransitionTime }) => ageOf(lastTransitionTime, nowMs) },
      { title: "MESSAGE", cell: ({ message }) => message },
    ],
    conditions,
    { width: null, paint },
  );
  return `\n${paint("Conditions:", "strong")}\n${indented(table, "  ")}`;
}

/**
 * Puts a text before every line.
 *
 * @param text Lines that end in line feeds
 * @param indent What to put before them
 */
export function indented(text: string, indent: string): string {
  return text.replaceAll(/^(?=.)/gm, indent);
}

/** A count with its name on the command line. */
export type NamedCount = readonly [name: string, count: number, tone?: Tone];

/**
 * Renders counts below a heading.
 *
 * @param counts The counts
 * @param command The command that lists the devices behind one, up to its phase
 * @param paint Colours
 */
export function renderTargetCounts(counts: readonly NamedCount[], command: string, paint: Paint): string {
  const lines = counts.map(([name, count, tone]) =>
    `  ${name.padEnd(12)}${paint(String(count).padStart(7), count === 0 ? undefined : tone)}\n`
  );
  return `\n${paint("Devices:", "strong")}   the list behind a count: ${command} --phase COUNT\n${lines.join("")}`;
}
