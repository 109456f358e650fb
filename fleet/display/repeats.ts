/**
 * Keeps a resource's description, as in `fleetctl describe`, from showing the same error several times.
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

/**
 * Hides the messages that the "What to do next" advice already quotes. An error field with such a message is dropped. A
 * table cell points to the advice instead, but keeps its message if the output is piped.
 */
export function withoutQuoted(blocks: readonly Block[], advice: readonly Advice[]): Block[] {
  const quotedTextOf = (value: CellValue) => {
    const text = typeof value === "string" ? value : value?.text ?? "";
    // Strip a leading `WORD: ` before comparing, because the same message can have different prefixes. A status's
    // `lastError` starts with a device's name, and a `Stalled` condition's message starts with a reason.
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
