/**
 * Reads text, secrets and JSON as people and their editors save them.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import { JSON_DEPTH_MAX } from "../../contracts/core/limits.ts";

/** Maximum number of configuration problems listed; the rest are only counted. */
export const CONFIG_PROBLEMS_MAX = 32;

/**
 * Detects a file's encoding. It is UTF-8, unless a byte-order mark says UTF-16, which Windows editors and PowerShell
 * write.
 */
export function textEncoding([first, second]: Uint8Array): string {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : "utf-8";
}

/** What invalid bytes decode to. */
const REPLACEMENT_CHARACTER = "\ufffd";

/** Decodes a file by its byte-order mark, or as UTF-8. Invalid bytes become U+FFFD. */
export function decodeWrittenText(bytes: Uint8Array): string {
  return new TextDecoder(textEncoding(bytes)).decode(bytes);
}

/**
 * The secret in a file, without the line endings that editors and shells append.
 *
 * @throws {Error} when the file is not text
 */
export function decodeWrittenSecret(bytes: Uint8Array): string {
  const text = decodeWrittenText(bytes);
  if (text.includes(REPLACEMENT_CHARACTER)) throw new Error("it is not UTF-8 text");
  let length = text.length;
  while (text[length - 1] === "\n" || text[length - 1] === "\r") length--;
  return text.slice(0, length);
}

const INVISIBLE_NAMES: Readonly<Record<string, string>> = {
  "\u00a0": "no-break space",
  "\u00ad": "soft hyphen",
  "\u200b": "zero-width space",
  "\u200c": "zero-width non-joiner",
  "\u200d": "zero-width joiner",
  "\u200e": "left-to-right mark",
  "\u200f": "right-to-left mark",
  "\u202f": "narrow no-break space",
  "\u2060": "word joiner",
  "\u3000": "full-width space",
  "\ufeff": "byte-order mark",
};
/** A regular-expression class of the characters that text pasted from web pages and chats brings along. */
export const INVISIBLE = `[${Object.keys(INVISIBLE_NAMES).join("")}\u2000-\u200a]`;
const INVISIBLE_REGEXP = new RegExp(INVISIBLE);

/** Names an invisible character for a message, for example `no-break space (U+00A0)`. */
export function invisibleName(character: string): string {
  const code = character.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0");
  return `${INVISIBLE_NAMES[character] ?? "typographic space"} (U+${code})`;
}

/**
 * Explains why a value that looks right was rejected: it contains an invisible character, or starts or ends with
 * whitespace. Returns undefined if neither is the case. It never quotes the value.
 */
export function hiddenCause(value: unknown): string | undefined {
  if (typeof value !== "string") return undefined;
  const character = INVISIBLE_REGEXP.exec(value)?.[0];
  if (character !== undefined) return `the value contains a ${invisibleName(character)}`;
  return value === value.trim() ? undefined : "the value starts or ends with whitespace";
}

export const CODE_FENCE_PROBLEM = "remove the Markdown code fence (```)";

export interface WrittenJson {
  readonly value: unknown;
  /** One message per duplicate key, up to {@link CONFIG_PROBLEMS_MAX}. The last occurrence wins. */
  readonly repeated: readonly string[];
}

/**
 * Parses standard JSON. Unlike `JSON.parse`, it explains mistakes and reports duplicate keys.
 *
 * @throws {FleetError} `E_DECODE` with line, column and cause; values, which may be secret, are never quoted
 */
export function parseWrittenJson(text: string): WrittenJson {
  const reader = new JsonReader(text);
  const value = reader.readDocument();
  return { value, repeated: reader.repeated };
}

const BLANKS_REGEXP = /[ \t\r\n]*/y;
const WORD_REGEXP = /[^\s,:[\]{}"]+/y;
const SCALAR_REGEXP = /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;
const ESCAPE_REGEXP = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;

/** Common mistakes, recognised by their first characters. */
const COMMON_MISTAKES: readonly (readonly [begins: RegExp, problem: string])[] = [
  [/^(?:\/\/|\/\*|#)/, "JSON does not allow comments"],
  [/^```/, CODE_FENCE_PROBLEM],
  [/^['`\u2018-\u201f\u00ab\u00bb]/, 'keys and strings need straight double quotes (")'],
  [/^\ufffd/, "invalid UTF-8"],
  [/^[\p{Z}\p{C}]/u, "unexpected invisible character"],
];

class JsonReader {
  readonly repeated: string[] = [];
  readonly #text: string;
  #at = 0;
  #depth = 0;

  constructor(text: string) {
    this.#text = text;
  }

  readDocument(): unknown {
    const value = this.#readValue();
    if (this.#peek() !== undefined) this.#refuse("unexpected text after the document");
    return value;
  }

  #lineAndColumn(at: number): string {
    const before = this.#text.slice(0, at);
    const start = before.lastIndexOf("\n") + 1;
    return `line ${before.split("\n").length}, column ${[...before.slice(start)].length + 1}`;
  }

  #fail(problem: string, at = this.#at): never {
    throw new FleetError(`${this.#lineAndColumn(at)}: ${problem}`, { code: "E_DECODE", failureClass: "policy" });
  }

  /** Fails at an unexpected token, naming a common mistake if it is one. */
  #refuse(problem: string): never {
    const rest = this.#text.slice(this.#at, this.#at + 3);
    const mistake = COMMON_MISTAKES.find(([begins]) => begins.test(rest))?.[1];
    this.#fail(mistake ?? (rest === "" ? "unexpected end of file" : problem));
  }

  /** Skips whitespace and peeks at the next character; undefined at the end. */
  #peek(): string | undefined {
    BLANKS_REGEXP.lastIndex = this.#at;
    BLANKS_REGEXP.test(this.#text);
    this.#at = BLANKS_REGEXP.lastIndex;
    return this.#text[this.#at];
  }

  #readValue(): unknown {
    switch (this.#peek()) {
      case "{":
        return this.#readObject();
      case "[":
        return this.#readList();
      case '"':
        return this.#readString();
    }
    WORD_REGEXP.lastIndex = this.#at;
    const word = WORD_REGEXP.exec(this.#text)?.[0] ?? "";
    if (word === "") this.#refuse("expected a value");
    if (!SCALAR_REGEXP.test(word)) {
      this.#refuse('expected a string in double quotes ("), a number, true, false or null');
    }
    this.#at += word.length;
    return JSON.parse(word);
  }

  #readString(): string {
    const start = this.#at++;
    for (let next = this.#text[this.#at]; next !== '"'; next = this.#text[this.#at]) {
      if (next === undefined || next === "\n" || next === "\r") {
        this.#fail("unterminated string", start);
      }
      if (next === REPLACEMENT_CHARACTER) this.#fail("invalid UTF-8");
      if (next < " ") this.#fail("a tab in a string must be written as \\t");
      ESCAPE_REGEXP.lastIndex = this.#at;
      if (next !== "\\") this.#at++;
      else if (ESCAPE_REGEXP.test(this.#text)) this.#at = ESCAPE_REGEXP.lastIndex;
      else this.#fail("a backslash in a string must be written as \\\\");
    }
    const text: string = JSON.parse(this.#text.slice(start, ++this.#at));
    if (!text.isWellFormed()) this.#fail("this string contains a lone surrogate", start);
    return text;
  }

  /** Reads a bracketed, comma-separated sequence. */
  #readSequence(close: "]" | "}", readPart: () => void): void {
    const open = this.#at++;
    if (++this.#depth > JSON_DEPTH_MAX) this.#fail(`the document is nested deeper than ${JSON_DEPTH_MAX} levels`, open);
    const isOver = () => {
      const next = this.#peek();
      if (next === undefined) this.#fail(`unclosed bracket: expected ${close}`, open);
      return next === close;
    };
    while (!isOver()) {
      readPart();
      if (isOver()) break;
      if (this.#text[this.#at] !== ",") this.#refuse(`expected a comma or ${close} before this`);
      const comma = this.#at++;
      if (isOver()) this.#fail(`trailing comma before ${close}`, comma);
    }
    this.#at++;
    this.#depth--;
  }

  #readList(): unknown[] {
    const items: unknown[] = [];
    this.#readSequence("]", () => items.push(this.#readValue()));
    return items;
  }

  #readObject(): unknown {
    const members = new Map<string, unknown>();
    const places = new Map<string, number>();
    this.#readSequence("}", () => {
      if (this.#peek() !== '"') this.#refuse('expected a key in double quotes (")');
      const at = this.#at;
      const name = this.#readString();
      if (this.#peek() !== ":") this.#refuse("expected a colon after the key");
      this.#at++;
      const first = places.get(name);
      // The number of reported duplicates is capped, because locating each one scans the text before it.
      if (first !== undefined && this.repeated.length < CONFIG_PROBLEMS_MAX) {
        this.repeated.push(this.#duplicateKeyMessage(name, first, at));
      }
      places.set(name, at);
      members.set(name, this.#readValue());
    });
    // Defines own properties, so that a name such as __proto__ stays data.
    return Object.fromEntries(members);
  }

  #duplicateKeyMessage(name: string, first: number, again: number): string {
    const shown = JSON.stringify(name.slice(0, 64));
    return `${this.#lineAndColumn(again)}: ${shown} is a duplicate key, overriding ${this.#lineAndColumn(first)}`;
  }
}
