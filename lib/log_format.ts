/**
 * Formats log lines. Values are bounded in size, depth and cost, secrets are redacted, and untrusted text can neither
 * forge a line nor control the terminal.
 *
 * @module
 */
import { errorText, isFleetError } from "../contracts/core/errors.ts";
import { bounded } from "../contracts/core/formats.ts";
import { SHORT_TEXT_MAX_CHARS } from "../contracts/core/limits.ts";
import { printable, REDACTED, withControlsEscaped, withoutUrlSecrets } from "./printable.ts";

/** Maximum length of one log field, in characters. */
export const LOG_FIELD_MAX_CHARS = 2_048;
/** Maximum number of fields per log line. With the limit on a field's length, it keeps any line below 66 KiB. */
export const LOG_FIELDS_MAX = 32;
/** Maximum number of nested values visited in one log field, so that a huge object costs no more than a small one. */
export const LOG_FIELD_NODES_MAX = 256;
/** Maximum depth shown in one log field; deeper values are replaced by their type. */
export const LOG_FIELD_DEPTH_MAX = 4;

const COLOURS: Readonly<Record<string, string>> = { debug: "90", info: "32", warn: "33", error: "31" };

/** Prefixes a field's name with `_` if the field would overwrite one of the line's own keys. */
function escapeReservedName(name: string): string {
  return name === "time" || name === "level" || name === "message" ? `_${name}` : name;
}

/** Formats a log line as one JSON object. `fields` must come from {@link sanitizeFields}. */
export function jsonLine(time: string, level: string, message: string, fields: Record<string, unknown>): string {
  const named = Object.entries(fields).map(([name, value]) => [escapeReservedName(name), value]);
  return withControlsEscaped(JSON.stringify({ time, level, message, ...Object.fromEntries(named) }));
}

function formatValue(value: unknown): string {
  if (typeof value !== "string") return printable(JSON.stringify(value) ?? "");
  const text = printable(value);
  return /^[^\s"=]+$/.test(text) ? text : JSON.stringify(text);
}

/** Formats a line for a terminal: time of day, level, message and `name=value` pairs. `time` is RFC 3339. */
export function humanLine(
  time: string,
  level: string,
  message: string,
  fields: Record<string, unknown>,
  colour: boolean,
): string {
  const paint = (code: string, text: string) => colour ? `\x1b[${code}m${text}\x1b[0m` : text;
  const pairs = Object.entries(fields).map(([name, value]) =>
    ` ${paint("2", `${printable(name)}=`)}${formatValue(value)}`
  );
  const label = level.toUpperCase().padEnd(5);
  const clock = paint("2", time.slice(11, 23));
  return `${clock} ${paint(COLOURS[level] ?? "0", label)} ${printable(message)}${pairs.join("")}`;
}

const SECRET_NAME_REGEXP = /passw|token|secret|authorization|credential|cookie|private_?key|seed|jwt/i;

/**
 * Redacts the secrets of URLs in a text, and limits its length. The text is also truncated before the search, to bound
 * the cost.
 */
function loggableText(text: string): string {
  return bounded(withoutUrlSecrets(bounded(text, 2 * LOG_FIELD_MAX_CHARS)), LOG_FIELD_MAX_CHARS);
}

interface Budget {
  nodes: number;
}

function loggableMember(name: string, value: unknown, depth: number, budget: Budget): unknown {
  return SECRET_NAME_REGEXP.test(name) && value !== undefined ? REDACTED : loggableValue(value, depth, budget);
}

function loggableValue(value: unknown, depth: number, budget: Budget): unknown {
  if (--budget.nodes < 0) return "…";
  switch (typeof value) {
    case "string":
      return loggableText(value);
    case "number":
      return Number.isFinite(value) ? value : String(value);
    case "boolean":
    case "undefined":
      return value;
    case "bigint":
      return loggableText(value.toString());
    case "function":
    case "symbol":
      return `<${typeof value}>`;
    case "object":
      return value === null ? null : loggableObject(value, depth, budget);
  }
}

function loggableObject(value: object, depth: number, budget: Budget): unknown {
  if (value instanceof Error) {
    return loggableText(isFleetError(value) ? `${errorText(value)} (${value.code})` : errorText(value));
  }
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? "<no date>" : value.toISOString();
  if (ArrayBuffer.isView(value)) return `<${value.byteLength} bytes>`;
  if (depth >= LOG_FIELD_DEPTH_MAX) return Array.isArray(value) ? "<list>" : "<object>";
  if (Array.isArray(value)) {
    return value.slice(0, LOG_FIELDS_MAX).map((item) => loggableValue(item, depth + 1, budget));
  }
  return loggableMembers(value, depth, budget);
}

/** Reads a member, or returns a placeholder if its getter throws, so that logging never fails. */
function memberOf(value: object, name: string): unknown {
  try {
    return (value as Record<string, unknown>)[name];
  } catch {
    return "<unreadable>";
  }
}

function loggableMembers(value: object, depth: number, budget: Budget): Record<string, unknown> {
  const result: [string, unknown][] = [];
  for (const name in value) {
    if (!Object.hasOwn(value, name)) continue;
    if (result.length >= LOG_FIELDS_MAX) break;
    result.push([
      bounded(name, SHORT_TEXT_MAX_CHARS),
      loggableMember(name, memberOf(value, name), depth + 1, budget),
    ]);
  }
  // fromEntries defines own properties, so that a name such as __proto__ stays data.
  return Object.fromEntries(result);
}

/** Replaces an oversized object with its truncated JSON. */
function boundedJson(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  const json = JSON.stringify(value);
  return json.length <= LOG_FIELD_MAX_CHARS ? value : bounded(json, LOG_FIELD_MAX_CHARS);
}

/** Bounds and redacts the fields of a line. */
export function sanitizeFields(fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const result: [string, unknown][] = [];
  for (const [name, value] of Object.entries(fields)) {
    if (value === undefined) continue;
    if (result.length >= LOG_FIELDS_MAX) break;
    result.push([
      bounded(name, SHORT_TEXT_MAX_CHARS),
      boundedJson(loggableMember(name, value, 0, { nodes: LOG_FIELD_NODES_MAX })),
    ]);
  }
  return Object.fromEntries(result);
}
