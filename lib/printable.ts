/**
 * Makes untrusted text safe to print: a device's report may contain terminal escape sequences.
 *
 * @module
 */

// C0 and C1 controls, and the marks that reorder or hide text.
// deno-lint-ignore no-control-regex -- control characters are what it replaces
const UNPRINTABLE_REGEXP = /[\u0000-\u001f\u007f-\u009f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]|\p{Cs}/gu;

function escaped(character: string): string {
  if (character === "\n") return "\\n";
  if (character === "\t") return "\\t";
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/**
 * The text on one line, with control characters escaped.
 *
 * @example
 * ```ts
 * import { printable } from "./printable.ts";
 * import { assertEquals } from "@std/assert";
 *
 * assertEquals(printable("a\u001b[31mb\n"), "a\\u001b[31mb\\n");
 * ```
 */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE_REGEXP, escaped);
}

/** Indented JSON with a final line feed, safe to print. */
export function printableJson(value: unknown): string {
  return `${unprintableEscaped(JSON.stringify(value, null, 2))}\n`;
}

/** One line of JSON with a final line feed, safe to print. */
export function printableJsonLine(value: unknown): string {
  return `${unprintableEscaped(JSON.stringify(value))}\n`;
}

/** These characters can occur only inside JSON strings, where escaping preserves the value. */
function unprintableEscaped(json: string): string {
  return json.replace(UNPRINTABLE_REGEXP, (character) => character === "\n" ? character : escaped(character));
}
