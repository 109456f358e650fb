/**
 * Keeps a description from showing one error in its fields, its tables and its advice.
 *
 * @module
 */
import type { Advice, Block, CellValue } from "./blocks.ts";

/** A shorter text, such as a reason or a name, takes no more room than the pointer that would replace it. */
const REPEAT_MIN_CHARS = 24;
const POINTER = 'see "What to do next"';

/** The blocks without the texts that the advice quotes. A table in a pipe keeps them. */
export function withoutQuoted(blocks: readonly Block[], advice: readonly Advice[]): Block[] {
  const quoted = (value: CellValue) => {
    const text = typeof value === "string" ? value : value?.text ?? "";
    // A last error starts with its device, and the condition `Stalled` with its reason.
    const core = text.replace(/^\S+: /, "");
    const isSentence = core.length >= REPEAT_MIN_CHARS && core.includes(" ");
    return isSentence && advice.some(({ problem }) => problem.includes(core)) ? text : undefined;
  };
  const pointed = (value: CellValue): CellValue => {
    const inPipe = quoted(value);
    return inPipe === undefined ? value : { text: POINTER, tone: "faint", inPipe };
  };
  return blocks.map((block) => {
    if ("blocks" in block) return { ...block, blocks: withoutQuoted(block.blocks, advice) };
    if ("rows" in block) return { ...block, rows: block.rows.map((row) => row.map(pointed)) };
    if (!("fields" in block)) return block;
    return { fields: block.fields.filter(([name, value]) => !/error$/i.test(name) || quoted(value) === undefined) };
  });
}
