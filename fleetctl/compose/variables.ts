/**
 * Expands Compose variables such as `${NAME:-default}`, and parses the env files that define them.
 *
 * Errors are thrown as `SyntaxError`, and the caller adds the location. They never quote a value, which could be a
 * password.
 *
 * @module
 */
import { INVISIBLE, invisibleName } from "../../lib/config/written_text.ts";
import type { Budget } from "./budget.ts";
import { isPasswordName } from "./password_patterns.ts";
import { type Origin, type Piece, textOf, type Value, valueOf } from "./values.ts";

/** Maximum length of an expanded value, in characters. It stops exponential growth, and no manifest could fit more. */
const EXPANDED_MAX_CHARS = 1_024 * 1_024;
/** How deep variable defaults can be nested, as in `${A:-${B:-x}}`. */
const NESTING_MAX = 32;

export interface Variables {
  get(name: string): Value | undefined;
  /** Called for a variable that has neither a value nor a default, and so becomes empty. */
  onUnset(name: string): void;
  /** Called for a variable that has no value, and so takes its default. */
  onDefault?(name: string): void;
  readonly budget: Budget;
}

const REFERENCE_REGEXP = /\$(?:\$|([A-Za-z_]\w*)|\{)/g;
const BRACED_REGEXP = /^([A-Za-z_]\w*)(?:(:?)([-+?])(.*))?$/s;

/**
 * Replaces the variable references in a text with their values.
 *
 * @param origin Where the text is written
 * @throws {SyntaxError} for a malformed reference, or a required variable without a value
 */
export function interpolate(text: string, variables: Variables, origin?: Origin, depth = 0): Value {
  if (depth > NESTING_MAX) throw new SyntaxError(`nests variables deeper than ${NESTING_MAX} levels`);
  variables.budget.spendOnText(text);
  const result: Piece[] = [];
  let length = 0;
  const append = (value: Value) => {
    for (const piece of value) {
      const last = result.at(-1);
      if (last === undefined || last.origin !== piece.origin) result.push(piece);
      else result[result.length - 1] = { ...last, text: last.text + piece.text };
      length += piece.text.length;
    }
  };
  const expand = (operand: string) => interpolate(operand, variables, origin, depth + 1);
  let end = 0;
  for (const { 0: start, 1: bareName, index } of text.matchAll(REFERENCE_REGEXP)) {
    if (index < end) continue;
    append(valueOf(text.slice(end, index), origin));
    end = start === "${" ? closingBrace(text, index + 1) + 1 : index + start.length;
    const reference = bareName ?? text.slice(index + 2, end - 1);
    append(start === "$$" ? valueOf("$", origin) : substitute(reference, variables, expand));
    if (length > EXPANDED_MAX_CHARS) throw new SyntaxError(`expands to over ${EXPANDED_MAX_CHARS} characters`);
  }
  append(valueOf(text.slice(end), origin));
  return result;
}

/** Lists the variables that a text refers to, also in defaults. */
export function referencedNames(text: string): string[] {
  return [...text.matchAll(/\$(?:\$|\{?([A-Za-z_]\w*))/g)].flatMap(([, name]) => name ?? []);
}

/** Looks a variable up, and counts its value towards the project's size limit. */
export function useVariable(name: string, { budget, get }: Pick<Variables, "budget" | "get">): Value | undefined {
  const value = get(name);
  budget.spend({ uses: value?.length || 1, sizeBytes: textOf(value ?? []).length });
  return value;
}

function closingBrace(text: string, opening: number): number {
  let open = 0;
  for (let index = opening; index < text.length; index++) {
    if (text[index] === "{") open++;
    if (text[index] === "}" && --open === 0) return index;
  }
  throw new SyntaxError("has a ${ without its }; write $$ for a dollar sign");
}

/** Tells the user how to give a variable its value. It does not suggest `--env` for a password, which would be refused. */
export function howToSet(name: string): string {
  return isPasswordName(name)
    ? `set ${name} in .env, or pass --secret VARIABLE=NAME for each variable under environment that uses it`
    : `pass --env ${name}=VALUE`;
}

function substitute(reference: string, variables: Variables, expand: (operand: string) => Value): Value {
  const [, name, colon, operator, operand = ""] = BRACED_REGEXP.exec(reference) ?? [];
  if (name === undefined) throw new SyntaxError("has a ${…} that Compose does not know; write $$ for a dollar sign");
  const value = useVariable(name, variables);
  const isSet = value !== undefined && (value.length > 0 || !colon);
  if (operator === "+") return isSet ? expand(operand) : [];
  if (isSet) return value;
  if (operator === "-") {
    variables.onDefault?.(name);
    return expand(operand);
  }
  // The author's message is shown as written, because its variables could be passwords.
  if (operator === "?") {
    throw new SyntaxError(`needs a value for ${name}${operand && ` (${operand})`}; ${howToSet(name)}`);
  }
  variables.budget.spendOnText(name);
  variables.onUnset(name);
  return [];
}

/**
 * Matches one statement of an env file: a comment, a blank line, or a name with an optional value. A quoted value may
 * span lines.
 */
const STATEMENT_REGEXP = new RegExp(
  String.raw`[^\S\n]*(?:#.*|(?:export[ \t]+)?(?<name>[\w.[\]-]+)[ \t]*(?:[=:][^\S\n]*` +
    String.raw`(?:(?<quote>["'])(?<quoted>(?:\\[^]|(?!\k<quote>)[^\\])*)\k<quote>[^\S\n]*(?:#.*)?` +
    String.raw`|(?<plain>(?![\s"'])[^\n]+))?)?)?(?:\n|$)`,
  "y",
);
const CONTROLS: Readonly<Record<string, string>> = { a: "\x07", b: "\b", f: "\f", n: "\n", r: "\r", t: "\t", v: "\v" };

/**
 * Parses `.env` or an `env_file`. A value can refer to variables from `outer` or from earlier lines. If both define a
 * name, `outer` wins.
 *
 * @param file The file's path
 * @throws {SyntaxError} with the number of the line
 */
export function parseEnvFile(source: string, outer: Variables, file: string): Map<string, Value> {
  const text = source.replace(/^\ufeff/gm, "").replace(/\r\n?/g, "\n");
  const values = new Map<string, Value>();
  const variables = { ...outer, get: (name: string) => outer.get(name) ?? values.get(name) };
  for (let index = 0; index < text.length;) {
    try {
      STATEMENT_REGEXP.lastIndex = index;
      const found = STATEMENT_REGEXP.exec(text);
      if (found === null) throw new SyntaxError(lineProblem(text.slice(index).split("\n", 1).join()));
      const { name, quote, quoted = "", plain = "" } = found.groups ?? {};
      if (name !== undefined) {
        const origin = { name, file, passwords: new Set<string>() };
        const value = !/[=:]/.test(found[0])
          ? useVariable(name, outer)
          : quote === "'"
          ? valueOf(quoted.replaceAll("\\'", "'"), origin)
          : interpolate(quote ? expandEscapes(quoted) : plain.split(" #", 1).join().trimEnd(), variables, origin);
        if (value !== undefined) values.set(name, value);
      }
      index += found[0].length;
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      throw new SyntaxError(`line ${text.slice(0, index).split("\n").length} ${error.message}`);
    }
  }
  return values;
}

function expandEscapes(text: string): string {
  return text.replace(/\\(?:([abfnrtv\\"$])|0([0-3][0-7]{2}))/g, (_, letter, octal) => {
    const character = octal ? String.fromCharCode(parseInt(octal, 8)) : CONTROLS[letter] ?? letter;
    return character === "$" ? "$$" : character;
  });
}

function lineProblem(line: string): string {
  const invisible = new RegExp(INVISIBLE).exec(line)?.[0];
  if (invisible !== undefined) return `has a ${invisibleName(invisible)}`;
  return /^[^=]+=\s*["']/.test(line) ? "has an unclosed quote, or text after the closing one" : "is not NAME=VALUE";
}
