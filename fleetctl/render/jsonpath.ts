/**
 * kubectl's dialect of JSONPath. Libraries implement the standard one, which has no templates, `range` or `\.`.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import { printableJsonLine, withControlsEscaped } from "../../lib/printable.ts";

/** A compiled JSONPath. It returns the values that match, or an empty list for a missing field. */
export type Path = (value: unknown) => unknown[];
export type Template = (value: unknown) => string;

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'`;
const LITERAL = new RegExp(`^(?:${QUOTED})$`);
/** Matches one piece of a JSONPath template: either plain text, or an expression in braces. */
const PIECE = new RegExp(String.raw`([^{]+)|\{((?:${QUOTED}|[^{}"'])*)\}`, "gy");
/**
 * Matches one step of a path, which is one of:
 * - The first dot of `..` (recursive descent).
 * - A field, filter or subscript: `.field`, `[?(filter)]` or `[0]`.
 * - A bare dot, as in `.[0]`.
 */
const STEP = new RegExp(
  String.raw`(\.(?=\.[^.]))|\.((?:[\w/-]|\\\.)+|\*)|\[\?\(((?:${QUOTED}|[^()"'])+)\)\]|\[([^\]]+)\]|\.(?=\[|$)`,
  "gy",
);
const FILTER = new RegExp(String.raw`^([@.][^\s=!<>]*)(?:\s*([=!]=|[<>]=?)\s*(${QUOTED}|\S+))?$`);
const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

/**
 * Compiles a template such as `{.metadata.name}` into a function that renders a value.
 *
 * @throws {InvalidArgumentError}
 */
export function parseTemplate(text: string): Template {
  if (!text.includes("{")) throw new InvalidArgumentError("Expected a template, like jsonpath='{.metadata.name}'.");
  const outer: Template[][] = [];
  let parts: Template[] = [];
  for (const [, plain, braced = ""] of scan(text, PIECE, "a closing } or quote")) {
    const expression = braced.trim();
    if (plain !== undefined || LITERAL.test(expression)) {
      const literal = plain ?? unquote(expression);
      parts.push(() => literal);
    } else if (expression === "end") {
      const enclosing = outer.pop();
      if (enclosing === undefined) throw new InvalidArgumentError("Expected {range PATH} before {end}.");
      parts = enclosing;
    } else if (/^range\b/.test(expression)) {
      const path = parsePath(expression.slice("range".length));
      const body: Template[] = [];
      parts.push((value) => path(value).map((item) => render(body, item)).join(""));
      outer.push(parts);
      parts = body;
    } else {
      const path = parsePath(expression);
      parts.push((value) => path(value).map(valueText).join(" "));
    }
  }
  if (outer.length > 0) throw new InvalidArgumentError("Expected {end} after {range}.");
  return (value) => render(parts, value);
}

function render(parts: readonly Template[], value: unknown): string {
  return parts.map((part) => part(value)).join("");
}

/** Renders a matched value, and escapes its control characters, because values may come from devices. */
export function valueText(value: unknown): string {
  return typeof value === "string" ? withControlsEscaped(value) : printableJsonLine(value).trimEnd();
}

/**
 * Compiles a path such as `.items[0].spec` into a function that returns the matching values.
 *
 * @throws {InvalidArgumentError}
 */
export function parsePath(text: string): Path {
  const steps = scan(text.trim().replace(/^[$@]/, ""), STEP, ".field or [subscript]").map(parseStep);
  return (value) => steps.reduce((values, union) => union.flatMap((path) => values.flatMap(path)), [value]);
}

/**
 * Compiles one step of a path. A union such as `[0,2]` gives one function per index. As in kubectl, the output lists
 * all matches of `[0]` before any match of `[2]`.
 */
function parseStep([, descent, field, filter, subscript]: RegExpExecArray): Path[] {
  if (descent !== undefined) return [withDescendants];
  if (field !== undefined) return [field === "*" ? children : member(field.replaceAll("\\.", "."))];
  if (filter !== undefined) return [parseFilter(filter.trim())];
  return subscript?.split(",").map((part) => parseSubscript(part.trim())) ?? [(value) => [value]];
}

function parseSubscript(text: string): Path {
  if (text === "*") return children;
  if (LITERAL.test(text)) {
    // Try a quoted subscript as one key first, as standard JSONPath does for ['example.com/rack']. If no such key
    // exists, read it as a path, as kubectl does for ['metadata.name'].
    const [asKey, asPath] = [member(unquote(text)), parsePath(`.${text.slice(1, -1)}`)];
    return (value) => asKey(value).length > 0 ? asKey(value) : asPath(value);
  }
  if (/^-?\d+$/.test(text)) return (value) => children([items(value).at(Number(text))]);
  const [slice, start = 0, end = Infinity, step = 1] = /^(-?\d+)?:(-?\d+)?(?::([1-9]\d*)?)?$/.exec(text) ?? [];
  if (slice === undefined) throw new InvalidArgumentError(`Expected *, an index, a slice or a 'key' at [${text}]`);
  return (value) => items(value).slice(Number(start), Number(end)).filter((_, index) => index % Number(step) === 0);
}

function parseFilter(text: string): Path {
  const [, field, operator, operand = ""] = FILTER.exec(text) ?? [];
  if (field === undefined) throw new InvalidArgumentError(`Expected one comparison, like @.type=="Ready", at ${text}`);
  const left = parsePath(field);
  if (operator === undefined) return (value) => items(value).filter((item) => left(item).length > 0);
  const right = parseOperand(operand);
  const matches = (item: unknown) => left(item).some((a) => right(item).some((b) => compare(a, operator, b)));
  return (value) => items(value).filter(matches);
}

function parseOperand(text: string): Path {
  if (/^[@.]/.test(text)) return parsePath(text);
  if (LITERAL.test(text)) return () => [unquote(text)];
  if (/^(?:true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?)$/.test(text)) return () => [JSON.parse(text)];
  throw new InvalidArgumentError(`Expected a quoted string, a number, true or false at ${text}`);
}

function compare(left: unknown, operator: string, right: unknown): boolean {
  const [a, b] = typeof right === "number" ? [Number(valueText(left)), right] : [valueText(left), valueText(right)];
  return { "==": a === b, "!=": a !== b, "<": a < b, "<=": a <= b, ">": a > b, ">=": a >= b }[operator] === true;
}

/** Splits all of `text` into matches of a sticky pattern. */
function scan(text: string, pattern: RegExp, expected: string): RegExpExecArray[] {
  const matches = [...text.matchAll(pattern)];
  const rest = text.slice(matches.reduce((length, [match]) => length + match.length, 0));
  if (rest !== "") throw new InvalidArgumentError(`Expected ${expected} at ${rest}`);
  return matches;
}

function unquote(text: string): string {
  return text.slice(1, -1).replaceAll(/\\(.)/g, (_, character) => ESCAPES[character] ?? character);
}

function member(name: string): Path {
  return (value) => isContainer(value) && Object.hasOwn(value, name) ? children([Reflect.get(value, name)]) : [];
}

function items(value: unknown): unknown[] {
  return Array.isArray(value) ? value : [];
}

function children(value: unknown): unknown[] {
  return isContainer(value) ? Object.values(value).filter((child) => child !== undefined) : [];
}

function withDescendants(value: unknown): unknown[] {
  return [value, ...children(value).flatMap(withDescendants)];
}

function isContainer(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}
