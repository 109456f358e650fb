/**
 * Turns a schedule into its ticks. The grammar is the part of cron on which common programs agree; `croner` does the
 * calendar arithmetic, and sees only plain lists of numbers.
 *
 * @module
 */
import { Cron } from "croner";
import { decodeError } from "../../contracts/codec.ts";
import { type FleetError, isFleetError } from "../../contracts/errors.ts";
import { type Recurrence, WEEKDAYS } from "../../contracts/task_schedule.ts";

/** How late a tick may still get its run, in percent of the time from it to the next tick. */
const TICK_LATE_MAX_PERCENT = 25;
/** Upper limit of that delay, in ms: a quarter of a week would move a night's upgrade into the working day. */
export const TICK_LATE_MAX_MS = 3 * 60 * 60_000;

const MINUTE_MS = 60_000;
const MONTHS = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const MONTH_DAYS_MAX = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

interface CronField {
  readonly what: string;
  readonly min: number;
  readonly max: number;
  readonly names?: readonly string[];
}

const FIELDS: readonly CronField[] = [
  { what: "minute", min: 0, max: 59 },
  { what: "hour", min: 0, max: 23 },
  { what: "day of month", min: 1, max: 31 },
  { what: "month", min: 1, max: 12, names: MONTHS },
  // Not 7: it is Sunday to some programs, Saturday to others, and an error to Kubernetes.
  { what: "day of week", min: 0, max: 6, names: WEEKDAYS.map((day) => day.slice(0, 3).toUpperCase()) },
];

/** The ticks of one schedule, in ms since the epoch. */
export class Ticks {
  readonly cron: string;
  readonly #calendar: Cron;

  /** @throws {FleetError} `E_DECODE` if the schedule is ambiguous or never fires */
  constructor(schedule: Recurrence, path = "spec.schedule") {
    const at = `${path}.${Object.keys(schedule)[0]}`;
    this.cron = asCron(schedule);
    const texts = this.cron.split(" ");
    const values = FIELDS.map((field, index) => parseField(texts[index] ?? "", field, at));
    const [, , days = [], months = []] = values;
    const firstDay = Math.min(...days);
    if (months.every((month) => (MONTH_DAYS_MAX[month - 1] ?? 0) < firstDay)) {
      const problem = `never fires: there is no day ${firstDay} in ${months.map((n) => MONTHS[n - 1]).join(" or ")}`;
      throw decodeError(at, `${problem}; for manual runs only, set suspend: true`);
    }
    const pattern = values.map((list, index) => texts[index] === "*" ? "*" : list.join(",")).join(" ");
    this.#calendar = new Cron(pattern, { utcOffset: 0, mode: "5-part" });
  }

  /** The first tick strictly after a time. `Infinity` if the calendar has ended, in the year 9999. */
  after(ms: number): number {
    return this.#calendar.nextRun(new Date(ms))?.getTime() ?? Infinity;
  }

  /** The latest tick after `fromMs` and not after `untilMs`. Bisects, so an outage of years takes about 20 steps. */
  latest(fromMs: number, untilMs: number): number | undefined {
    let tickMs = this.after(fromMs);
    if (tickMs > untilMs) return undefined;
    for (let endMs = untilMs; endMs - tickMs >= MINUTE_MS;) {
      const middleMs = Math.floor((tickMs + endMs) / 2);
      const laterMs = this.after(middleMs);
      if (laterMs <= endMs) tickMs = laterMs;
      else endMs = middleMs;
    }
    return tickMs;
  }

  /** How long after a tick its run may still be created. */
  lateMaxMs(tickMs: number): number {
    return Math.min((this.after(tickMs) - tickMs) * TICK_LATE_MAX_PERCENT / 100, TICK_LATE_MAX_MS);
  }

  nextThree(ms: number): string[] {
    return this.#calendar.nextRuns(3, new Date(ms)).map((tick) => tick.toISOString());
  }
}

/** For a stored schedule, which may be invalid: an API server cannot check the whole grammar. */
export function readTicks(
  schedule: Recurrence,
  path?: string,
): { ticks: Ticks; problem?: undefined } | { ticks?: undefined; problem: FleetError } {
  try {
    return { ticks: new Ticks(schedule, path) };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { problem: error };
  }
}

/** `daily 02:00`, `Saturday 02:00`, `15 JAN 02:00`, or the cron expression. */
export function recurrenceText(schedule: Recurrence): string {
  const { daily, weekly, yearly } = schedule;
  if (daily !== undefined) return `daily ${daily.at}`;
  if (weekly !== undefined) return `${weekly.day} ${weekly.at}`;
  return yearly === undefined ? asCron(schedule) : `${yearly.day} ${MONTHS[yearly.month - 1]} ${yearly.at}`;
}

/** `Sat 2026-01-31 02:00` */
export function tickText(tick: string): string {
  return `${WEEKDAYS[new Date(tick).getUTCDay()]?.slice(0, 3)} ${tick.slice(0, 10)} ${tick.slice(11, 16)}`;
}

function asCron({ cron = "", daily, weekly, yearly }: Recurrence): string {
  const at = (daily ?? weekly ?? yearly)?.at;
  if (at === undefined) return cron.match(/[^ \t\r\n]+/g)?.join(" ") ?? "";
  const [hour, minute] = at.split(":").map(Number);
  return `${minute} ${hour} ${yearly?.day ?? "*"} ${yearly?.month ?? "*"} ${
    weekly ? WEEKDAYS.indexOf(weekly.day) : "*"
  }`;
}

function parseField(text: string, { what, min, max, names = [] }: CronField, path: string): number[] {
  const invalid = (problem: string) => decodeError(path, `${what} ${JSON.stringify(text)} ${problem}`);
  const ambiguous = (part: string, fix: string) => invalid(`has ${part}, which cron programs read differently; ${fix}`);
  const valueOf = (word: string) => {
    const value = /^[0-9]{1,2}$/.test(word) ? Number(word) : min + names.indexOf(word.toUpperCase());
    if (value >= min && value <= max) return value;
    if (value === 7) throw ambiguous("a 7", "write SUN or SAT");
    throw invalid(`must be from ${min} to ${max}${names.length > 0 ? `, or ${names[0]} to ${names.at(-1)}` : ""}`);
  };
  const values = new Set<number>();
  for (const part of text.split(",")) {
    const [matched, from, to, step] = /^(?:\*|(\w+)(?:-(\w+))?)(?:\/([0-9]+))?$/.exec(part) ?? [];
    if (matched === undefined) throw invalid("must be *, */STEP, or a list of N, N-M and N-M/STEP");
    if (from === undefined && part !== text) throw ambiguous("* in a list", `write ${min}-${max}`);
    const [first, last] = from === undefined ? [min, max] : [valueOf(from), valueOf(to ?? from)];
    if (first > last) throw ambiguous("a range that wraps around", "split it in two");
    if (step !== undefined && from !== undefined && to === undefined) {
      throw ambiguous("a step without a range", `write ${first}-${max}/${step}`);
    }
    const stride = Number(step ?? 1);
    if (stride < 1 || stride > max - min) throw invalid(`must have a step from 1 to ${max - min}`);
    for (let value = first; value <= last; value += stride) values.add(value);
  }
  return [...values];
}
