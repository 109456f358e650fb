/**
 * What people mean though they type something else: values that no field takes as they stand, and whose meaning is clear all
 * the same. A value that its field takes is never touched.
 *
 * @module
 */
import type { ManifestProblem } from "./manifest_input.ts";

/**
 * The document with those refused values replaced whose meaning is clear: blanks around a value, numbers in quotes, and the
 * ways in which tools print a SHA-256.
 *
 * @param value The parsed document
 * @param base Dotted path where it stands
 * @param problems What is wrong with it
 * @returns null when there is no such value
 */
export function withClearMeanings(value: unknown, base: string, problems: readonly ManifestProblem[]): unknown {
  let copy: unknown = null;
  for (const { path, message } of problems) {
    const found = memberAt(value, base, path);
    const text = found?.holder[found.key];
    if (typeof text !== "string") continue;
    const meant = message.includes("must be an integer") ? numberOf(text) : meaningOf(text);
    if (meant === text) continue;
    copy ??= structuredClone(value);
    replaceAt(copy, base, path, meant);
  }
  return copy;
}

const SHA256_REGEXP = /^(?:sha-?256:)?([0-9a-f]{64})$/i;

function numberOf(text: string): string | number {
  return /^\s*\d{1,15}\s*$/.test(text) ? Number(text) : text;
}

function meaningOf(text: string): string {
  const trimmed = text.replace(/^[ \t\r\n]+|[ \t\r\n]+$/g, "");
  return SHA256_REGEXP.exec(trimmed)?.[1]?.toLowerCase() ?? trimmed;
}

/** Puts a value where a dotted path leads; nothing happens where it leads nowhere. */
export function replaceAt(value: unknown, base: string, path: string, replacement: unknown): void {
  const found = memberAt(value, base, path);
  if (found !== undefined) found.holder[found.key] = replacement;
}

interface Member {
  readonly holder: Record<string, unknown>;
  readonly key: string;
}

/** Keys may hold dots themselves, so that the longest one that fits is taken. */
function memberAt(value: unknown, base: string, path: string): Member | undefined {
  if (!path.startsWith(base)) return undefined;
  let rest = path.slice(base.length).replace(/^\./, "");
  let found: Member | undefined;
  let node = value;
  while (rest !== "") {
    if (typeof node !== "object" || node === null) return undefined;
    const holder = node as Record<string, unknown>;
    const index = /^\[(\d+)\]/.exec(rest);
    const key = index?.[1] ?? longestKey(holder, rest);
    if (key === undefined || !Object.hasOwn(holder, key)) return undefined;
    found = { holder, key };
    node = holder[key];
    rest = rest.slice(index?.[0].length ?? key.length).replace(/^\./, "");
  }
  return found;
}

function longestKey(holder: Record<string, unknown>, path: string): string | undefined {
  if (Object.hasOwn(holder, path)) return path;
  for (let end = path.length - 1; end > 0; end--) {
    if ((path[end] === "." || path[end] === "[") && Object.hasOwn(holder, path.slice(0, end))) {
      return path.slice(0, end);
    }
  }
  return undefined;
}
