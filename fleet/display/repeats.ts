/**
 * Removes repeated error messages from the output of `fleetctl describe`.
 *
 * @module
 */
import type { Advice, Block, CellValue } from "./blocks.ts";

/**
 * The shortest text that counts as a repeat. A shorter text, such as a reason or a name, takes no more room than the
 * pointer that would replace it.
 */
const REPEAT_MIN_CHARS = 24;
const POINTER = 'see "What to do next"';

/** Removes texts from the output that the "What to do next" advice repeats. Tables keep them when output is piped. */
export function withoutQuoted(blocks: readonly Block[], advice: readonly Advice[]): Block[] {
  const quotedTextOf = (value: CellValue) => {
    const text = typeof value === "string" ? value : value?.text ?? "";
    // Strip the prefix: `lastError` starts with a device's name, and the message of `Stalled` with a reason.
    const core = text.replace(/^\S+: /, "");
    const isSentence = core.length >= REPEAT_MIN_CHARS && core.includes(" ");
    return isSentence && advice.some(({ problem }) => problem.includes(core)) ? text : undefined;
  };
  const replaceWithPointer = (value: CellValue): CellValue => {
    const inPipe = quotedTextOf(value);
    return inPipe === undefined ? value : { text: POINTER, tone: "faint", inPipe };
  };
  return blocks.map((block) => {
    if ("blocks" in block) return { ...block, blocks: withoutQuoted(block.blocks, advice) };
    if ("rows" in block) return { ...block, rows: block.rows.map((row) => row.map(replaceWithPointer)) };
    if (!("fields" in block)) return block;
    return {
      fields: block.fields.filter(([name, value]) => !/error$/i.test(name) || quotedTextOf(value) === undefined),
    };
  });
}
