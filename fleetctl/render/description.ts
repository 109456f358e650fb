/**
 * Renders the description of a resource as text for the terminal. It escapes control characters, because some of the
 * text comes from devices.
 *
 * @module
 */
import type { Advice, Block, Count, Field } from "../../fleet/display/blocks.ts";
import { joined } from "../../fleet/display/format.ts";
import { stepText } from "../../fleet/display/suggestions.ts";
import type { Description } from "../../fleet/resources/kind.ts";
import { printable } from "../../lib/printable.ts";
import { type Layout, printableCell, renderTable } from "./table.ts";
import type { Paint } from "./terminal.ts";
import { wrapAfterPrefix, wrapLines } from "./wrap.ts";

const INDENT = "  ";
/** Width of the column of field names. It includes the indent, so that the values of all sections line up. */
const NAME_WIDTH_CHARS = 14;

export function renderDescription({ blocks, advice }: Description, layout: Layout): string {
  return blocks.map((block) => renderBlock(block, layout, "")).join("") + renderAdvice(advice, layout);
}

function renderBlock(block: Block, layout: Layout, indent: string): string {
  const { paint, width } = layout;
  if ("fields" in block) return renderFields(block.fields, layout, indent);
  if ("lines" in block) return wrapLines(indentLines(block.lines.map(printable), indent), width);
  if ("counts" in block) return indentLines(block.counts.map((count) => countLine(count, paint)), indent);
  if ("rows" in block) {
    if (block.rows.length === 0) return "";
    return indentText(renderTable(block.columns, block.rows, { paint, width: width && width - indent.length }), indent);
  }
  const body = block.blocks.map((inner) => renderBlock(inner, layout, indent + INDENT)).join("");
  if (body === "") return "";
  const heading = joined([paint(`${block.title}:`, "strong"), block.hint], " ");
  return `${indent === "" ? "\n" : ""}${wrapLines(`${indent}${heading}\n`, width)}${body}`;
}

export function renderFields(fields: readonly Field[], { paint, width }: Layout, indent = ""): string {
  return fields.map(([name, value]) => {
    if (value === undefined) return "";
    const { text, tone } = printableCell(value, width);
    const label = `${indent}${name}:`;
    return wrapAfterPrefix(`${label.padEnd(NAME_WIDTH_CHARS)} `, paint(text, tone), width).trimEnd() + "\n";
  }).join("");
}

function countLine([name, count, tone]: Count, paint: Paint): string {
  return name.padEnd(12) + paint(String(count).padStart(7), count === 0 ? undefined : tone);
}

function renderAdvice(advice: readonly Advice[], { paint, width }: Layout): string {
  if (advice.length === 0) return "";
  const lines = advice.flatMap(({ code, problem, steps }) => [
    wrapAfterPrefix(INDENT, `${paint(code, "bad")}: ${printable(problem)}`, width),
    ...steps.map((step) => wrapAfterPrefix(`${INDENT}${INDENT}- `, printable(stepText(step)), width)),
  ]);
  return `\n${paint("What to do next:", "strong")}\n${lines.join("")}`;
}

export function indentText(text: string, indent = INDENT): string {
  return text.replaceAll(/^(?=.)/gm, indent);
}

export function indentLines(lines: Iterable<string>, indent = INDENT): string {
  return Array.from(lines, (line) => `${indent}${line}\n`).join("");
}
