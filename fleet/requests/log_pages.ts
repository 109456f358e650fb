/**
 * Reads a log that is too long for one answer from the device. Each further request asks for the next older page.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { LOG_LINES_MAX, type LogAnswer, type LogLine, type LogRequest } from "../../contracts/containers/logs.ts";

/**
 * Maximum amount of log text to read, in characters. Pages arrive newest first but are printed oldest first, so all of
 * them are kept in memory.
 */
const COLLECTED_MAX_CHARS = 256 * 1_024 * 1_024;
/** How many characters each line and each page count towards `COLLECTED_MAX_CHARS`, on top of their text. */
const OVERHEAD_CHARS = 64;

/** A point in time in a log: either an age in s, or an absolute time by the device's clock in µs. */
export type LogTime = { readonly ageS: number } | { readonly atUs: number };

export interface LogQuery {
  /** How many of the last lines to read. `Infinity` for all lines. */
  readonly tail: number;
  readonly since?: LogTime | undefined;
  readonly until?: LogTime | undefined;
}

type PageRequest = Pick<LogRequest, "before" | "sinceS" | "sinceUs" | "tail" | "untilS" | "untilUs">;

export interface LogPages {
  /** The device's first answer. It has the newest lines, and the cursors for following the log. */
  readonly newest: LogAnswer;
  /**
   * The last answer, which has the oldest lines. If its `cut` flag (a size limit) or its `late` flag (a time limit) is
   * set, some requested lines are missing.
   */
  readonly oldest: LogAnswer;
  /** The lines of all answers, oldest first. */
  readonly lines: readonly LogLine[];
  /** Why the device stopped answering before all lines were read. */
  readonly failure?: FleetError;
}

/**
 * Reads the lines that a query selects, page by page from the newest to the oldest.
 *
 * @throws {FleetError} if the first request fails, or `E_LOGS` if the agent is too old to send pages
 */
export async function readLogPages(
  device: string,
  ask: (request: PageRequest) => Promise<LogAnswer>,
  query: LogQuery,
): Promise<LogPages> {
  const newest = await ask({ tail: Math.min(query.tail, LOG_LINES_MAX), ...rangeOf(query) });
  if (newest.nowUs === undefined) {
    throw new FleetError(`Cannot read the logs of ${device}: its agent is too old; upgrade it`, { code: "E_LOGS" });
  }
  const pages = [newest.lines];
  const collected = () => ({ newest, lines: pages.toReversed().flat() });
  let [oldest, left, chars] = [newest, query.tail - newest.lines.length, 0];
  while (left > 0 && oldest.earlier !== undefined) {
    chars += oldest.lines.reduce((sum, { text }) => sum + text.length + OVERHEAD_CHARS, OVERHEAD_CHARS);
    if (chars > COLLECTED_MAX_CHARS) return { ...collected(), oldest: { ...oldest, cut: true } };
    try {
      // Relative times such as `--since 1h` are measured from the device's time in its first answer. Otherwise the time
      // range would shift from page to page on a slow link.
      const range = rangeOf(query, newest.nowUs);
      oldest = await ask({ tail: Math.min(left, LOG_LINES_MAX), before: oldest.earlier, ...range });
    } catch (failure) {
      if (!isFleetError(failure)) throw failure;
      return { ...collected(), oldest, failure };
    }
    pages.push(oldest.lines);
    left -= oldest.lines.length;
  }
  return { ...collected(), oldest };
}

function rangeOf({ since, until }: LogQuery, nowUs?: number): Omit<PageRequest, "tail"> {
  const end = (time: LogTime | undefined): { ageS?: number; atUs?: number } => {
    if (time === undefined || "atUs" in time || nowUs === undefined) return time ?? {};
    return { atUs: Math.max(0, nowUs - 1e6 * time.ageS) };
  };
  const [from, to] = [end(since), end(until)];
  return defined({ sinceS: from.ageS, sinceUs: from.atUs, untilS: to.ageS, untilUs: to.atUs });
}
