/**
 * Formats times, sizes and lists for people.
 *
 * @module
 */

/** The maximum number of devices that a line of text names. The rest are only counted. */
export const NAMED_DEVICES_MAX = 5;

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/**
 * Formats a time span as `45s`, `3m`, `26h` or `12d`. It moves to a larger unit at two of that unit, so 90 minutes is
 * `90m`. A negative span comes from clock skew, and shows as `0s`.
 */
export function age(spanMs: number): string {
  const span = Math.max(0, spanMs);
  if (span < 2 * MINUTE_MS) return `${Math.floor(span / SECOND_MS)}s`;
  if (span < 2 * HOUR_MS) return `${Math.floor(span / MINUTE_MS)}m`;
  if (span < 2 * DAY_MS) return `${Math.floor(span / HOUR_MS)}h`;
  return `${Math.floor(span / DAY_MS)}d`;
}

/** The age of an RFC 3339 timestamp, or `-` if it is missing or invalid. */
export function ageOf(instant: string | undefined, nowMs: number): string {
  const atMs = Date.parse(instant ?? "");
  return Number.isNaN(atMs) ? "-" : age(nowMs - atMs);
}

/** Formats a short time span precisely: `830ms`, `4.2s`. Spans of two minutes or more are formatted by {@link age}. */
export function duration(spanMs: number): string {
  if (spanMs < SECOND_MS) return `${Math.round(Math.max(0, spanMs))}ms`;
  if (spanMs < 2 * MINUTE_MS) return `${(Math.floor(spanMs / 100) / 10).toFixed(1)}s`;
  return age(spanMs);
}

/** Formats a timestamp with its age: `2026-01-31T12:00:00.000Z (3m ago)`. */
export function instantWithAge(instant: string, nowMs: number): string {
  return `${instant} (${ageOf(instant, nowMs)} ago)`;
}

/** Formats a size in binary units: `512 B`, `64.0 MiB`. */
export function byteSize(sizeBytes: number): string {
  let value = sizeBytes;
  let unit = 0;
  // Move to the next unit just below 1024, because 1023.95 would be rounded and printed as `1024.0`.
  while (value >= 1_023.95 && unit < BYTE_UNITS.length - 1) {
    value /= 1_024;
    unit++;
  }
  return `${unit === 0 ? value : value.toFixed(1)} ${BYTE_UNITS[unit]}`;
}

/** Formats a count with its noun: `1 device`, `2 devices`. */
export function counted(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

/** Joins the parts that are present; undefined if none is. */
export function joined(parts: readonly (string | undefined)[], separator = ", "): string | undefined {
  return parts.filter(Boolean).join(separator) || undefined;
}

/** Lists some items and counts the rest: `a, b and 3 more`. */
export function partialList(shown: readonly string[], total: number): string {
  return shown.join(", ") + (total > shown.length ? ` and ${total - shown.length} more` : "");
}

/** Returns `text (detail)`, or just the text if there is no detail. */
export function withDetail(text: string, detail: string | undefined): string {
  return detail === undefined ? text : `${text} (${detail})`;
}

/** Converts camel case to kebab case: `rolledBack` becomes `rolled-back`. */
export function toKebabCase(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** Lists the first few names and counts the rest, so that a status does not grow with the fleet. */
export function someNames(names: readonly string[]): string {
  return partialList(names.slice(0, NAMED_DEVICES_MAX), names.length);
}

export function withCause(problem: string, cause: string | undefined): string {
  return cause === undefined ? problem : `${problem}: ${cause}`;
}

/**
 * Inserts `name` into the sorted list `first`, and keeps only the first `namesMax` names. This lets a message name a
 * few devices without sorting the whole fleet.
 */
export function withFirstName(first: string[], name: string, namesMax: number): string[] {
  const last = first[namesMax - 1];
  return last !== undefined && name > last ? first : [...first, name].sort().slice(0, namesMax);
}
