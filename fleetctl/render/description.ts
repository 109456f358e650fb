/**
 * Renders a description as text, escaping the control characters in whatever a device reported.
 *
 * @module
 */
import type { Advice, Block, Count, Field } from "../../fleet/display/blocks.ts";
import { joined } from "../../fleet/display/format.ts";
import type { Description } from "../../fleet/kind.ts";
import { printable } from "../../lib/printable.ts";
import { printableCell, renderTable } from "./table.ts";
import type { Paint } from "./terminal.ts";

const INDENT = "  ";
/** Includes the indent, so that the values of all sections line up. */
const NAME_WIDTH_CHARS = 14;

export function renderDescription({ blocks, advice }: Description, paint: Paint): string {
  return blocks.map((block) => renderBlock(block, paint, "")).join("") + renderAdvice(advice, paint);
}

function renderBlock(block: Block, paint: Paint, indent: string): string {
  if ("fields" in block) return renderFields(block.fields, paint, indent);
  if ("lines" in block) return indentedLines(block.lines.map(printable), indent);
  if ("counts" in block) return indentedLines(block.counts.map((count) => countLine(count, paint)), indent);
  if ("rows" in block) {
    if (block.rows.length === 0) return "";
    return indented(renderTable(block.columns, block.rows, { width: null, paint }), indent);
  }
  const body = block.blocks.map((inner) => renderBlock(inner, paint, indent + INDENT)).join("");
  if (body === "") return "";
  const heading = joined([paint(`${block.title}:`, "strong"), block.hint], " ");
  return `${indent === "" ? "\n" : indent}${heading}\n${body}`;
}

export function renderFields(fields: readonly Field[], paint: Paint, indent = ""): string {
  return fields.map(([name, value]) => {
    if (value === undefined) return "";
    const { text, tone } = printableCell(value);
    const label = `${indent}${name}:`;
    return `${label.padEnd(NAME_WIDTH_CHARS)} ${paint(text, tone)}`.trimEnd() + "\n";
  }).join("");
}

function countLine([name, count, tone]: Count, paint: Paint): string {
  return name.padEnd(12) + paint(String(count).padStart(7), count === 0 ? undefined : tone);
}

function renderAdvice(advice: readonly Advice[], paint: Paint): string {
  if (advice.length === 0) return "";
  const lines = advice.flatMap(({ code, problem, steps }) => [
    `${paint(code, "bad")}: ${printable(problem)}`,
    ...steps.map((step) => `${INDENT}- ${printable(step)}`),
  ]);
  return `\n${paint("What to do next:", "strong")}\n${indentedLines(lines)}`;
}

export function indented(text: string, indent = INDENT): string {
  return text.replaceAll(/^(?=.)/gm, indent);
}

export function indentedLines(lines: Iterable<string>, indent = INDENT): string {
  return Array.from(lines, (line) => `${indent}${line}\n`).join("");
}
