/**
 * Makes text safe to show: a device's report may contain terminal escape sequences, and a URL may contain a signature.
 *
 * @module
 */

// C0 and C1 controls, and the marks that reorder or hide text.
// deno-lint-ignore no-control-regex -- control characters are what it replaces
const UNPRINTABLE_REGEXP = /[\u0000-\u001f\u007f-\u009f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]|\p{Cs}/gu;

function escapeCharacter(character: string): string {
  if (character === "\n") return "\\n";
  if (character === "\t") return "\\t";
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/**
 * The text as a person may see it: on one line, with control characters escaped and the secrets of URLs hidden.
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
  return withControlsEscaped(withoutUrlSecrets(text));
}

// deno-lint-ignore no-control-regex -- it matches escape sequences
const COLOUR_REGEXP = /\u001b\[[\d;]{0,32}m/g;

/** Like {@link printable}, for a program's output: its colours are dropped, and its tabs stay. */
export function printableLogLine(text: string): string {
  return text.replace(COLOUR_REGEXP, "").split("\t").map(printable).join("\t");
}

/** Escapes control characters. It redacts nothing, so it suits output that a program reads back. */
export function withControlsEscaped(text: string): string {
  return text.replace(UNPRINTABLE_REGEXP, escapeCharacter);
}

export const REDACTED = "[redacted]";

const URL_LOGIN_REGEXP = /:\/\/[^\s/]+@/g;
const URL_REGEXP = /:\/\/[^\s"]+/g;
/** Punctuation that may follow a URL in a sentence, without being part of the URL. */
const PUNCTUATION = ".,:;)'>";

/** Hides the login and the query of every URL in the text. Whoever sees the query of a signed URL can download it. */
export function withoutUrlSecrets(text: string): string {
  if (!text.includes("://")) return text;
  // A `?` before the `@` is either part of a password or the start of a query, so both sides are hidden.
  return text.replace(URL_LOGIN_REGEXP, (login) => `://${REDACTED}${login.includes("?") ? "?" : "@"}`)
    .replace(URL_REGEXP, withoutQuery);
}

function withoutQuery(url: string): string {
  const start = url.indexOf("?") + 1;
  let end = url.length;
  while (end > start && PUNCTUATION.includes(url.charAt(end - 1))) end--;
  return start === 0 || end === start ? url : url.slice(0, start) + REDACTED + url.slice(end);
}

/** A copy of a JSON value in which no string contains the secrets of a URL. */
export function redactedJson(value: object): unknown {
  return JSON.parse(JSON.stringify(value), (_, each) => typeof each === "string" ? withoutUrlSecrets(each) : each);
}

/** Indented JSON with a final line feed, safe to print. */
export function printableJson(value: unknown): string {
  return `${escapeUnprintableInJson(JSON.stringify(value, null, 2))}\n`;
}

/** One line of JSON with a final line feed, safe to print. */
export function printableJsonLine(value: unknown): string {
  return `${escapeUnprintableInJson(JSON.stringify(value))}\n`;
}

/**
 * Escapes the unprintable characters of a JSON text, except line feeds. They can occur only inside strings, where
 * escaping preserves the value.
 */
function escapeUnprintableInJson(json: string): string {
  return json.replace(UNPRINTABLE_REGEXP, (character) => character === "\n" ? character : escapeCharacter(character));
}
