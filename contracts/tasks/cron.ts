/**
 * The grammar of schedules: the part of cron on which common programs agree.
 *
 * @module
 */
import { decodeError } from "../core/codec.ts";
import type { Recurrence } from "./task_schedule.ts";
import { SHORT_WEEKDAYS, WEEKDAYS } from "../core/weekdays.ts";

export const MONTHS = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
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
  // 7 is refused, because it is Sunday to some programs, Saturday to others, and an error to Kubernetes.
  { what: "day of week", min: 0, max: 6, names: SHORT_WEEKDAYS.map((day) => day.toUpperCase()) },
];

/**
 * The numbers that each of the five fields matches.
 *
 * @throws {FleetError} `E_DECODE` if the schedule is ambiguous or never fires
 */
export function cronValues(schedule: Recurrence, path: string): number[][] {
  const at = `${path}.${Object.keys(schedule)[0]}`;
  const texts = asCron(schedule).split(" ");
  const values = FIELDS.map((field, index) => parseField(texts[index] ?? "", field, at));
  const [, , days = [], months = []] = values;
  const firstDay = Math.min(...days);
  if (months.every((month) => (MONTH_DAYS_MAX[month - 1] ?? 0) < firstDay)) {
    const problem = `never fires: there is no day ${firstDay} in ${months.map((n) => MONTHS[n - 1]).join(" or ")}`;
    throw decodeError(at, `${problem}; to start tasks only by hand, set suspend: true`);
  }
  return values;
}

export function asCron({ cron = "", daily, weekly, yearly }: Recurrence): string {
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
