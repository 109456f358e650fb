/**
 * Reads text, secrets and JSON as people and their editors save them.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import { CONFIG_PROBLEMS_MAX, JSON_DEPTH_MAX } from "../../contracts/limits.ts";

/** Byte-order marks: Windows editors and PowerShell write UTF-16. */
const MARKS: readonly (readonly [encoding: string, first: number, second: number])[] = [
  ["utf-16le", 0xff, 0xfe],
  ["utf-16be", 0xfe, 0xff],
];

/** What invalid bytes decode to. */
const REPLACEMENT_CHARACTER = "\ufffd";

/** Decodes a file by its byte-order mark, or as UTF-8. Invalid bytes become U+FFFD. */
export function writtenText(bytes: Uint8Array): string {
  const [encoding = "utf-8"] = MARKS.find(([, first, second]) => bytes[0] === first && bytes[1] === second) ?? [];
  return new TextDecoder(encoding).decode(bytes);
}

/**
 * The secret in a file, without the line endings that editors and shells append.
 *
 * @throws {Error} when the file is not text
 */
export function writtenSecret(bytes: Uint8Array): string {
  const text = writtenText(bytes);
  if (text.includes(REPLACEMENT_CHARACTER)) throw new Error("it is not text in UTF-8");
  let length = text.length;
  while (text[length - 1] === "\n" || text[length - 1] === "\r") length--;
  return text.slice(0, length);
}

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
  const value = reader.document();
  return { value, repeated: reader.repeated };
}

const BLANKS_REGEXP = /[ \t\r\n]*/y;
const WORD_REGEXP = /[^\s,:[\]{}"]+/y;
const SCALAR_REGEXP = /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;
const ESCAPE_REGEXP = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;

/** Common mistakes, recognised by their first characters. */
const COMMON_MISTAKES: readonly (readonly [begins: RegExp, problem: string])[] = [
  [/^(?:\/\/|\/\*|#)/, "comments are not possible in JSON"],
  [/^['`\u2018-\u201f\u00ab\u00bb]/, 'names and texts stand between double quotes (")'],
  [/^\ufffd/, "this is not text in UTF-8"],
  [/^[\p{Z}\p{C}]/u, "an invisible character stands here"],
];

class JsonReader {
  readonly repeated: string[] = [];
  readonly #text: string;
  #at = 0;
  #depth = 0;

  constructor(text: string) {
    this.#text = text;
  }

  document(): unknown {
    const value = this.#value();
    if (this.#next() !== undefined) this.#refuse("more text follows the end of the document");
    return value;
  }

  #place(at: number): string {
    const before = this.#text.slice(0, at);
    const start = before.lastIndexOf("\n") + 1;
    return `line ${before.split("\n").length}, column ${[...before.slice(start)].length + 1}`;
  }

  #fail(problem: string, at = this.#at): never {
    throw new FleetError(`${this.#place(at)}: ${problem}`, { code: "E_DECODE", failureClass: "policy" });
  }

  /** Fails at an unexpected token, naming a common mistake if it is one. */
  #refuse(problem: string): never {
    const rest = this.#text.slice(this.#at, this.#at + 2);
    const mistake = COMMON_MISTAKES.find(([begins]) => begins.test(rest))?.[1];
    this.#fail(mistake ?? (rest === "" ? "the document ends too early" : problem));
  }

  /** Skips whitespace and peeks at the next character; undefined at the end. */
  #next(): string | undefined {
    BLANKS_REGEXP.lastIndex = this.#at;
    BLANKS_REGEXP.test(this.#text);
    this.#at = BLANKS_REGEXP.lastIndex;
    return this.#text[this.#at];
  }

  #value(): unknown {
    switch (this.#next()) {
      case "{":
        return this.#object();
      case "[":
        return this.#list();
      case '"':
        return this.#string();
    }
    WORD_REGEXP.lastIndex = this.#at;
    const word = WORD_REGEXP.exec(this.#text)?.[0] ?? "";
    if (word === "") this.#refuse("a value is missing here");
    if (!SCALAR_REGEXP.test(word)) this.#refuse('want a text between double quotes ("), a number, true, false or null');
    this.#at += word.length;
    return JSON.parse(word);
  }

  #string(): string {
    const start = this.#at++;
    for (let next = this.#text[this.#at]; next !== '"'; next = this.#text[this.#at]) {
      if (next === undefined || next === "\n" || next === "\r") {
        this.#fail("this quote is not closed in its line", start);
      }
      if (next === REPLACEMENT_CHARACTER) this.#fail("this is not text in UTF-8");
      if (next < " ") this.#fail("a tab in a text is written \\t");
      ESCAPE_REGEXP.lastIndex = this.#at;
      if (next !== "\\") this.#at++;
      else if (ESCAPE_REGEXP.test(this.#text)) this.#at = ESCAPE_REGEXP.lastIndex;
      else this.#fail("a backslash in a text is written \\\\");
    }
    const text: string = JSON.parse(this.#text.slice(start, ++this.#at));
    if (!text.isWellFormed()) this.#fail("this text contains a lone surrogate", start);
    return text;
  }

  /** Reads a bracketed, comma-separated sequence. */
  #parts(close: "]" | "}", readPart: () => void): void {
    const open = this.#at++;
    if (++this.#depth > JSON_DEPTH_MAX) this.#fail(`the document is nested deeper than ${JSON_DEPTH_MAX} levels`, open);
    const isOver = () => {
      const next = this.#next();
      if (next === undefined) this.#fail(`this bracket is not closed: want ${close}`, open);
      return next === close;
    };
    while (!isOver()) {
      readPart();
      if (isOver()) break;
      if (this.#text[this.#at] !== ",") this.#refuse(`want a comma or ${close} before this`);
      const comma = this.#at++;
      if (isOver()) this.#fail(`no comma stands before ${close}`, comma);
    }
    this.#at++;
    this.#depth--;
  }

  #list(): unknown[] {
    const items: unknown[] = [];
    this.#parts("]", () => items.push(this.#value()));
    return items;
  }

  #object(): unknown {
    const members = new Map<string, unknown>();
    const places = new Map<string, number>();
    this.#parts("}", () => {
      if (this.#next() !== '"') this.#refuse('want the name of a member between double quotes (")');
      const at = this.#at;
      const name = this.#string();
      if (this.#next() !== ":") this.#refuse("want a colon after the name of a member");
      this.#at++;
      const first = places.get(name);
      // Capped, because locating each one scans the text before it.
      if (first !== undefined && this.repeated.length < CONFIG_PROBLEMS_MAX) {
        this.repeated.push(this.#repetition(name, first, at));
      }
      places.set(name, at);
      members.set(name, this.#value());
    });
    // Defines own properties, so that a name such as __proto__ stays data.
    return Object.fromEntries(members);
  }

  #repetition(name: string, first: number, again: number): string {
    const shown = JSON.stringify(name.slice(0, 64));
    return `${this.#place(again)}: ${shown} stands here again, and what it has in ${this.#place(first)} does not count`;
  }
}
