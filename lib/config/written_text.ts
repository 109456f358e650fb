/**
 * Text as people and their editors save it.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import { CONFIG_PROBLEMS_MAX, JSON_DEPTH_MAX } from "../../contracts/limits.ts";

/** Marks at the beginning of a file that say how it is encoded. Some editors of Windows write them, some shells UTF-16. */
const MARKS: readonly (readonly [encoding: string, first: number, second: number])[] = [
  ["utf-16le", 0xff, 0xfe],
  ["utf-16be", 0xfe, 0xff],
];

/** What stands for bytes that are no text. */
export const NO_TEXT = "\ufffd";

/**
 * The text of a file. A byte-order mark says how it is encoded, and is no part of it.
 *
 * @param bytes The file's content
 * @returns its text, with {@link NO_TEXT} for what is none
 */
export function writtenText(bytes: Uint8Array): string {
  const [encoding = "utf-8"] = MARKS.find(([, first, second]) => bytes[0] === first && bytes[1] === second) ?? [];
  return new TextDecoder(encoding).decode(bytes);
}

/**
 * The secret that a file holds. Line ends are how editors and shells end a file, never a part of a secret.
 *
 * @param bytes The file's content
 * @throws {Error} when it is no text
 */
export function writtenSecret(bytes: Uint8Array): string {
  const text = writtenText(bytes);
  if (text.includes(NO_TEXT)) throw new Error("it is not text in UTF-8");
  let length = text.length;
  while (text[length - 1] === "\n" || text[length - 1] === "\r") length--;
  return text.slice(0, length);
}

/** What a text holds. */
export interface WrittenJson {
  readonly value: unknown;
  /** A line for each member that stands in its object more than once (the first ones); the last one is in the value. */
  readonly repeated: readonly string[];
}

/**
 * Reads a text of JSON.
 *
 * @param text As `writtenText` gives it
 * @throws {FleetError} `E_DECODE` with line, column and cause; nothing of the content is in it but single characters and
 * names of members
 */
export function parseWrittenJson(text: string): WrittenJson {
  const reader = new Reader(text);
  const value = reader.document();
  return { value, repeated: reader.repeated };
}

const BLANKS_REGEXP = /[ \t\r\n]*/y;
const WORD_REGEXP = /[^\s,:[\]{}"]+/y;
const SCALAR_REGEXP = /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;
const ESCAPE_REGEXP = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;

/** What people write that JSON does not have, by how it begins. */
const FOREIGN: readonly (readonly [begins: RegExp, problem: string])[] = [
  [/^(?:\/\/|\/\*|#)/, "comments are not possible in JSON"],
  [/^['`\u2018-\u201f\u00ab\u00bb]/, 'names and texts stand between double quotes (")'],
  [/^\ufffd/, "this is not text in UTF-8"],
  [/^[\p{Z}\p{C}]/u, "an invisible character stands here"],
];

class Reader {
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

  /** Fails at something that cannot stand here: often it is what other formats have. */
  #refuse(problem: string): never {
    const rest = this.#text.slice(this.#at, this.#at + 2);
    const foreign = FOREIGN.find(([begins]) => begins.test(rest))?.[1];
    this.#fail(foreign ?? (rest === "" ? "the document ends too early" : problem));
  }

  /** The next character that is no blank; undefined at the end. */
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
      if (next === NO_TEXT) this.#fail("this is not text in UTF-8");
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

  /** Reads what stands between brackets, with commas between its parts. */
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
      // A person reads no more of them, and each costs a look at the text before it.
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
