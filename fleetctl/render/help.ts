/**
 * Fits a help page to the screen. Commander wraps the lists of options and commands, but not the text that we add.
 *
 * @module
 */
import { Help } from "commander";
import { wrapAfterPrefix } from "./wrap.ts";

/** The width of a help page if the output is not a terminal. The Commander library uses the same default. */
const DEFAULT_WIDTH_CHARS = 80;
/** Matches consecutive lines that are all indented, or all not. */
const BLOCK_REGEXP = /(?:^ .*\n)+|(?:^\S.*\n)+/gm;
const EXAMPLE_REGEXP = /^ {2}((?:\S+ )*fleetctl(?: \S+)+)(?: {2,}(.*))?$/;
/** Matches a word of a command line, or an option with its value. Quoted text counts as one word. */
const ARGUMENT_REGEXP = /(?:--?[\w-]+ (?![-|>]))?(?:'[^']*'|"[^"]*"|\$\([^)]*\)|\S)+/g;

/** Wraps the paragraphs, examples and lists that are too wide. Examples can still be pasted into a shell. */
export function fitHelp(page: string, screenWidth: number | null): string {
  const width = screenWidth ?? DEFAULT_WIDTH_CHARS;
  return page.replaceAll(BLOCK_REGEXP, (block) => {
    if (block.split("\n").every((line) => line.length <= width)) return block;
    if (!block.startsWith(" ")) return fitParagraph(block, width);
    const lines = block.replaceAll(/ \\\n +/g, " ").trimEnd().split("\n");
    const hasComments = lines.some((line) => EXAMPLE_REGEXP.exec(line)?.[2] !== undefined);
    return lines.map((line) => fitIndentedLine(line, width)).join(hasComments ? "\n" : "");
  });
}

/** Rewraps a paragraph, but keeps a line break at the end of a sentence. */
function fitParagraph(paragraph: string, width: number): string {
  const unbroken = paragraph.trimEnd().replaceAll(/(?<!\.)\n/g, " ");
  return `${new Help().boxWrap(unbroken, width)}\n`;
}

function fitIndentedLine(line: string, width: number): string {
  const [, command, comment] = EXAMPLE_REGEXP.exec(line) ?? [];
  if (command !== undefined) return (comment === undefined ? "" : `  # ${comment}\n`) + fitCommand(command, width);
  const [, term, meaning = ""] = /^( +\S+ {2,})([^ #].*)/.exec(line) ?? [];
  // Only a line with a term and its description is wrapped. Other lines may be YAML, which wrapping would break.
  return term === undefined ? `${line}\n` : wrapAfterPrefix(term, meaning, width);
}

/** Continues a long command on further lines, with backslashes. */
function fitCommand(command: string, width: number): string {
  if (`  ${command}`.length <= width) return `  ${command}\n`;
  const [program, ...rest] = command.match(ARGUMENT_REGEXP) ?? [];
  const lines: string[] = [];
  let line = `  ${program}`;
  for (const argument of rest) {
    if (`${line} ${argument} \\`.length <= width) line += ` ${argument}`;
    else {
      lines.push(line);
      line = `    ${argument}`;
    }
  }
  return `${[...lines, line].join(" \\\n")}\n`;
}
