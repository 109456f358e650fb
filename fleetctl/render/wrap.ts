/**
 * Wraps text at word boundaries. Without this, a terminal would break lines in the middle of a word.
 *
 * @module
 */

// deno-lint-ignore no-control-regex -- colours take no room
const COLOR = /\u001b\[\d+m/g;
/** The programs that advice tells people to run. */
const PROGRAM = "(?:fleetctl|fleet-updater|install\\.sh|journalctl|systemctl|podman|kubectl|apt-get|du|export)";
/**
 * Matches a suggested command, as in `run: podman ps`. It counts as one word, because a line break would spoil it for
 * pasting. Unquoted text with a later colon, such as `podman pull failed: timeout`, is an error message and does not
 * match.
 */
const COMMAND = String.raw`(?<=^|: )${PROGRAM} (?!.*: ).*|'${PROGRAM} [^']*'\S*`;
/** Matches a word with the spaces before it. A list such as `a,b,c` may break after its commas. */
const WORD = new RegExp(String.raw` *(?:${COMMAND}|[^ ,]*,+(?=[a-zA-Z])|[^ ]+)`, "g");

export function charCount(text: string): number {
  let count = 0;
  for (const _ of text.replaceAll(COLOR, "")) count++;
  return count;
}

export function longestWordChars(text: string): number {
  return (text.match(WORD) ?? []).reduce((most, word) => Math.max(most, charCount(word.trimStart())), 0);
}

/** Breaks a text into one or more lines. A word that is longer than a line, such as a URL, stays whole. */
export function wrap(text: string, width: number | null): string[] {
  if (width === null || charCount(text) <= width) return [text];
  const lines: string[] = [];
  let line = "";
  for (const word of text.match(WORD) ?? []) {
    if (line === "" || charCount(line + word) <= width) line += word;
    else {
      lines.push(line);
      line = word.trimStart();
    }
  }
  return [...lines, line];
}

/** Wraps a text after a prefix, and indents the following lines by the prefix's length. Ends with a newline. */
export function wrapAfterPrefix(prefix: string, text: string, width: number | null): string {
  const indent = " ".repeat(charCount(prefix));
  const lines = wrap(text, width && width - indent.length);
  return lines.map((line, index) => {
    if (index === 0) return `${prefix}${line}\n`;
    // Indent a long command or URL less, if that makes it fit on the line.
    const room = (width ?? Infinity) - charCount(line);
    return `${room < 0 ? indent : indent.slice(0, room)}${line}\n`;
  }).join("");
}

/** Wraps each line of a text. Continuation lines are indented two spaces more than the line that they continue. */
export function wrapLines(text: string, width: number | null): string {
  if (width === null) return text;
  return text.split("\n").map((line) => {
    const indent = " ".repeat(line.length - line.trimStart().length);
    const [first = ""] = wrap(line, width);
    const rest = line.slice(first.length).trimStart();
    return rest === "" ? first : `${first}\n${wrapAfterPrefix(`${indent}  `, rest, width).slice(0, -1)}`;
  }).join("\n");
}
