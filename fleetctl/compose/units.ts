/**
 * Parses Compose's durations, sizes, file modes and command lines. Each parser throws a `SyntaxError` for bad input.
 *
 * @module
 */

const UNITS_S: Readonly<Record<string, number>> = { ns: 1e-9, us: 1e-6, µs: 1e-6, ms: 1e-3, s: 1, m: 60, h: 3_600 };
const DURATION_PART_REGEXP = /(\d{1,12}(?:\.\d{1,12})?)(ns|us|µs|ms|s|m|h)/g;

/** Parses a duration into seconds, rounded up: `1m30s` is 90. */
export function parseSeconds(text: string): number {
  if (text === "0") return 0;
  if (text === "" || text.replace(DURATION_PART_REGEXP, "") !== "") {
    throw new SyntaxError("must be a duration with its unit, such as 30s or 1m30s");
  }
  const parts = [...text.matchAll(DURATION_PART_REGEXP)];
  return Math.ceil(parts.reduce((sum, [, amount, unit = ""]) => sum + Number(amount) * (UNITS_S[unit] ?? 0), 0));
}

/** Parses a size into MiB, rounded up: `1.5g` is 1,536. A plain number counts bytes. */
export function parseMebibytes(text: string): number {
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])i?)?b?$/.exec(text.toLowerCase()) ?? [];
  if (amount === undefined) throw new SyntaxError("must be a size, such as 64m or 1gb");
  return Math.ceil(Number(amount) * 1_024 ** (["", "k", "m", "g", "t"].indexOf(unit) - 2));
}

export function parseDecimal(text: string): number {
  if (!/^-?(?:\d+|\d*\.\d+)$/.test(text)) throw new SyntaxError("must be a number");
  return Number(text);
}

/** Parses a boolean. Like Compose, it also accepts the words of YAML 1.1, such as `yes` and `off`. */
export function parseBoolean(text: string): boolean {
  if (!/^(?:true|yes|y|on|false|no|n|off)$/i.test(text)) throw new SyntaxError("must be true or false");
  return /^(?:t|y|on)/i.test(text);
}

/** Parses an octal file mode, and returns it as four digits, such as `0440`. */
export function parseFileMode(text: string): string {
  const [, digits] = /^(?:0o?)?([0-7]{3,4})$/.exec(text) ?? [];
  if (digits === undefined) throw new SyntaxError("must be an octal mode, such as 0440");
  return digits.padStart(4, "0");
}

/**
 * Converts a numeric file mode to four octal digits. As in Compose, a number without a leading zero is decimal. The
 * exception is 1777, which is read as octal because it is the well-known mode of /tmp.
 */
export function parseNumericMode(text: string): string {
  return parseFileMode(/^[1-9]\d*$/.test(text) && text !== "1777" ? Number(text).toString(8).padStart(4, "0") : text);
}

const WORD_PART_REGEXP =
  /([ \t\r\n]+)|'([^']*)'|"((?:\\.|[^"\\])*)"|(\\.|`[^`]*`|\$\([^()]*\)|[^ \t\r\n'"\\;&|<>`()])|(.)/gs;

/** Splits a command at spaces outside quotes. No shell runs it, so nothing is expanded. */
export function splitCommand(text: string): string[] {
  const words: string[] = [];
  let word: string | undefined;
  for (const [, space, single, double, plain = "", stray] of `${text} `.matchAll(WORD_PART_REGEXP)) {
    if (stray !== undefined && "'\"`".includes(stray)) throw new SyntaxError("has an unclosed quote");
    // Reject unquoted shell syntax. Compose either rejects it too, or silently ignores the rest of the command.
    if (stray !== undefined) throw new SyntaxError(`has a ${stray}, but no shell runs it; quote it, or use sh -c '…'`);
    if (space === undefined) word = (word ?? "") + (single ?? expandEscapes(double ?? plain));
    else if (word !== undefined) {
      words.push(word);
      word = undefined;
    }
  }
  return words;
}

function expandEscapes(text: string): string {
  return text.replace(/\\(.)/gs, (_, character) => character === "n" ? "\n" : character === "t" ? "\t" : character);
}
