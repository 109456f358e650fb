/**
 * Reads a time zone's offsets from a file of tzdata, in the format of RFC 9636.
 *
 * @module
 */

/** A zone's offset from UTC at a moment. Both are in ms, and the offset is positive east of Greenwich. */
export type ZoneOffsets = (atMs: number) => number;

const SECOND_MS = 1_000;
const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;

const HEADER_BYTES = 44;
const COUNTS_START = 20;
const TYPE_BYTES = 6;

const NAME = String.raw`(?:[A-Za-z]{3,}|<[^>]+>)`;
const TIME = String.raw`[+-]?\d+(?::\d+){0,2}`;
const DAY = String.raw`M\d+\.\d\.\d|J?\d+`;
/** Matches the yearly rule at the end of a file, such as `CET-1CEST,M3.5.0,M10.5.0/3`. */
const RULE_REGEXP = new RegExp(
  `^${NAME}(${TIME})(?:${NAME}(${TIME})?,(${DAY})(?:/(${TIME}))?,(${DAY})(?:/(${TIME}))?)?$`,
);

/** Where the parts of a block of data are. A file has one block with times of 4 bytes, and then one with times of 8. */
interface Block {
  readonly transitions: number;
  readonly timesStart: number;
  readonly typeIndexesStart: number;
  readonly typesStart: number;
  readonly end: number;
}

/** Parses a TZif file. Null if the bytes are not a whole file of version 2 or newer. */
export function parseTzif(bytes: Uint8Array): ZoneOffsets | null {
  const decoder = new TextDecoder();
  if (!/^TZif[2-9]/.test(decoder.decode(bytes.subarray(0, 5)))) return null;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  try {
    const block = blockAt(view, blockAt(view, 0, 4).end, 8);
    const [, rule] = /^\n(.*)\n/.exec(decoder.decode(bytes.subarray(block.end))) ?? [];
    if (rule === undefined) return null;
    return offsetsOf(view, block, rule);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return null;
  }
}

function blockAt(view: DataView, start: number, timeBytes: number): Block {
  const count = (index: number) => view.getUint32(start + COUNTS_START + 4 * index);
  const [utcFlags, standardFlags, leapSeconds] = [count(0), count(1), count(2)];
  const [transitions, types, nameBytes] = [count(3), count(4), count(5)];
  const timesStart = start + HEADER_BYTES;
  const typeIndexesStart = timesStart + transitions * timeBytes;
  const typesStart = typeIndexesStart + transitions;
  const end = typesStart + types * TYPE_BYTES + nameBytes + leapSeconds * (timeBytes + 4) + standardFlags + utcFlags;
  return { transitions, timesStart, typeIndexesStart, typesStart, end };
}

/**
 * Builds a zone's offsets from its listed transitions and its yearly rule.
 *
 * @param rule Applies from the last transition on. If it is empty, the last offset stays
 */
function offsetsOf(view: DataView, block: Block, rule: string): ZoneOffsets | null {
  const offsetOfType = (type: number) => view.getInt32(block.typesStart + type * TYPE_BYTES) * SECOND_MS;
  const firstOffsetMs = offsetOfType(0);
  const transitions = Array.from({ length: block.transitions }, (_, index) => ({
    atMs: Number(view.getBigInt64(block.timesStart + 8 * index)) * SECOND_MS,
    offsetMs: offsetOfType(view.getUint8(block.typeIndexesStart + index)),
  }));
  const listed: ZoneOffsets = (atMs) => transitions.findLast((one) => one.atMs <= atMs)?.offsetMs ?? firstOffsetMs;
  if (rule === "") return listed;
  const yearly = parseRule(rule);
  if (yearly === null) return null;
  const lastMs = transitions.at(-1)?.atMs ?? -Infinity;
  return (atMs) => atMs < lastMs ? listed(atMs) : yearly(atMs);
}

/**
 * Parses a zone's yearly rule. It is written like the variable `TZ` of POSIX, whose offsets are positive west of
 * Greenwich.
 */
function parseRule(rule: string): ZoneOffsets | null {
  const [, standard, daylight, startDay, startTime = "2", endDay, endTime = "2"] = RULE_REGEXP.exec(rule) ?? [];
  if (standard === undefined) return null;
  const standardMs = 0 - durationMs(standard);
  if (startDay === undefined || endDay === undefined) return () => standardMs;
  const daylightMs = daylight === undefined ? standardMs + HOUR_MS : 0 - durationMs(daylight);
  const changesIn = (year: number) => [
    { atMs: midnightMs(startDay, year) + durationMs(startTime) - standardMs, offsetMs: daylightMs },
    { atMs: midnightMs(endDay, year) + durationMs(endTime) - daylightMs, offsetMs: standardMs },
  ];
  return (atMs) => {
    const year = new Date(atMs).getUTCFullYear();
    // Include the neighbouring years. South of the equator, the current daylight saving time may have begun last year.
    // A clock change may also fall into a neighbouring year in UTC.
    const changes = [year - 1, year, year + 1].flatMap(changesIn).sort((a, b) => a.atMs - b.atMs);
    return changes.findLast((change) => change.atMs <= atMs)?.offsetMs ?? standardMs;
  };
}

/** Parses a duration in hours, such as `2`, `-1` or `5:45`. */
function durationMs(text: string): number {
  const [hours = 0, minutes = 0, seconds = 0] = text.split(":").map((part) => Math.abs(Number(part)));
  const ms = hours * HOUR_MS + (minutes * 60 + seconds) * SECOND_MS;
  return text.startsWith("-") ? -ms : ms;
}

/**
 * The start of a rule's day, read as if it were UTC.
 *
 * @param day `M3.5.0` is the last (5) Sunday (0) of March. `J60` is March 1, and `59` is February 29 in a leap year
 */
function midnightMs(day: string, year: number): number {
  if (day.startsWith("J")) {
    const inCommonYear = new Date(Date.UTC(2001, 0, Number(day.slice(1))));
    return inCommonYear.setUTCFullYear(year);
  }
  if (!day.startsWith("M")) return Date.UTC(year, 0, Number(day) + 1);
  const [month = 1, week = 1, weekday = 0] = day.slice(1).split(".").map(Number);
  const first = new Date(Date.UTC(year, month - 1, 1));
  const daysLater = (weekday - first.getUTCDay() + 7) % 7 + 7 * (week - 1);
  const dayMs = first.getTime() + daysLater * DAY_MS;
  return dayMs < Date.UTC(year, month, 1) ? dayMs : dayMs - 7 * DAY_MS;
}
