/**
 * Finds characters that look like a blank or like nothing, and that YAML takes for a part of the text: they come along from web
 * pages and chats, and nobody can see why a line is refused.
 *
 * @module
 */

const NAMES: Readonly<Record<string, string>> = {
  "\u00a0": "no-break space",
  "\u00ad": "soft hyphen",
  "\u200b": "zero-width space",
  "\u200c": "zero-width non-joiner",
  "\u200d": "zero-width joiner",
  "\u200e": "left-to-right mark",
  "\u200f": "right-to-left mark",
  "\u202f": "narrow no-break space",
  "\u2060": "word joiner",
  "\u3000": "ideographic space",
  "\ufeff": "byte-order mark",
};
const INVISIBLE = `[${Object.keys(NAMES).join("")}\u2000-\u200a]`;
/** At the start of a line, behind a colon, a comma or a hyphen, before a colon, and at the end of a line. */
const PLACES = new RegExp(`^[ \\t]*(${INVISIBLE})|[:,-][ \\t]*(${INVISIBLE})|(${INVISIBLE})[ \\t]*(?::|\\r?$)`);

/** An invisible character. */
export interface InvisibleCharacter {
  /** Counts from 1. */
  readonly line: number;
  /** Its name and its code: `no-break space (U+00A0)`. */
  readonly name: string;
}

/**
 * The first invisible character at a place where YAML expects a blank or nothing.
 *
 * @param lines Lines of the file
 * @param from First line to look at, from 1
 * @param to Last line
 */
export function invisibleCharacter(
  lines: readonly string[],
  from: number,
  to: number,
): InvisibleCharacter | undefined {
  for (let line = from; line <= Math.min(to, lines.length); line++) {
    const found = PLACES.exec(lines[line - 1] ?? "")?.slice(1).find((character) => character !== undefined);
    if (found === undefined) continue;
    const code = found.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0");
    return { line, name: `${NAMES[found] ?? "blank of another width"} (U+${code})` };
  }
  return undefined;
}
