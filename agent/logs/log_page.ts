/**
 * Selects the log lines for one answer, and the position at which the next request should continue. A log is searched
 * backward by position. It is never searched by time, because the device's clock might have been set back.
 *
 * @module
 */
import { LOG_ANSWER_MAX_BYTES, type LogLine, type LogRequest } from "../../contracts/containers/logs.ts";
import type { LogEnd } from "./log_file.ts";
import { NewestLines } from "./newest_lines.ts";

/** Maximum size of an answer's lines, in bytes. It leaves room for the answer's other fields. */
const LINES_MAX_BYTES = LOG_ANSWER_MAX_BYTES - 1_024;

/** A range of time that includes both ends. */
interface TimeRange {
  readonly sinceUs: number;
  readonly untilUs: number;
}

export function hasTimeRange({ sinceS, sinceUs, untilS, untilUs }: LogRequest): boolean {
  return (sinceS ?? sinceUs ?? untilS ?? untilUs) !== undefined;
}

export function timeRangeOf({ sinceS, sinceUs, untilS, untilUs }: LogRequest, nowUs: number): TimeRange {
  const ago = (ageS: number | undefined) => ageS === undefined ? undefined : nowUs - 1e6 * ageS;
  return { sinceUs: sinceUs ?? ago(sinceS) ?? 0, untilUs: untilUs ?? ago(untilS) ?? Infinity };
}

interface LogPage {
  readonly lines: LogLine[];
  readonly cut: true | undefined;
  readonly earlier: string | undefined;
}

export function pageOf(read: Omit<LogEnd, "cursorUs">, tail: number, { sinceUs, untilUs }: TimeRange): LogPage {
  const recent = read.lines.filter(({ atUs }) => atUs >= sinceUs);
  const wanted = recent.filter(({ atUs }) => atUs <= untilUs);
  const newest = new NewestLines(tail, LINES_MAX_BYTES);
  for (const line of wanted) newest.add(line);
  const { lines } = newest;
  const lacksSome = read.isCut && recent[0] === read.lines[0] && lines.length < tail;
  const cut = lacksSome || newest.isCut || undefined;
  if (lines.length < wanted.length) return { lines, cut, earlier: wanted[wanted.length - lines.length]?.position };
  // Stop searching backward only if every line just read is older than the requested range. A few old lines prove
  // nothing: a device without a hardware clock logs some lines with an old time after each boot.
  const isPastRange = read.lines.length > 0 && recent.length === 0;
  return { lines, cut, earlier: isPastRange ? undefined : read.earlier };
}
