/**
 * Computes the times at which a schedule fires. `contracts/tasks/cron.ts` parses the schedule into lists of numbers,
 * and the `croner` library does the calendar arithmetic on those lists.
 *
 * @module
 */
import { Cron } from "croner";
import { asCron, cronValues, MONTHS } from "../../contracts/tasks/cron.ts";
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import type { Recurrence } from "../../contracts/tasks/task_schedule.ts";
import { SHORT_WEEKDAYS } from "../../contracts/core/weekdays.ts";

/** How late a scheduled run is allowed to start, in percent of the time between that run and the next one. */
const TICK_LATE_MAX_PERCENT = 25;
/**
 * The maximum delay with which a scheduled run is still started, in ms. `TICK_LATE_MAX_PERCENT` alone would let a
 * weekly upgrade start 42 hours late, and so slip from the night into the working day.
 */
export const TICK_LATE_MAX_MS = 3 * 60 * 60_000;

const MINUTE_MS = 60_000;

/** Computes the times at which a schedule fires ("ticks"), in ms since the epoch. */
export class Ticks {
  readonly cron: string;
  readonly #calendar: Cron;

  /**
   * Parses a schedule.
   *
   * @throws {FleetError} `E_DECODE` if the schedule is ambiguous or never fires
   */
  constructor(schedule: Recurrence, path = "spec.schedule") {
    const values = cronValues(schedule, path);
    this.cron = asCron(schedule);
    const texts = this.cron.split(" ");
    const pattern = values.map((list, index) => texts[index] === "*" ? "*" : list.join(",")).join(" ");
    this.#calendar = new Cron(pattern, { utcOffset: 0, mode: "5-part" });
  }

  /** The first scheduled time strictly after `ms`. `Infinity` if there is none up to the year 9999. */
  after(ms: number): number {
    return this.#calendar.nextRun(new Date(ms))?.getTime() ?? Infinity;
  }

  /**
   * The latest scheduled time in the range (`fromMs`, `untilMs`]. It uses binary search, so a range of years takes only
   * about 20 steps.
   */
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

  /** How late the run that is scheduled for `tickMs` is allowed to start, in ms. */
  lateMaxMs(tickMs: number): number {
    return Math.min((this.after(tickMs) - tickMs) * TICK_LATE_MAX_PERCENT / 100, TICK_LATE_MAX_MS);
  }

  nextThree(ms: number): string[] {
    return this.#calendar.nextRuns(3, new Date(ms)).map((tick) => tick.toISOString());
  }
}

/**
 * Parses a schedule, and returns a problem instead of throwing it. A stored schedule may be invalid, because the
 * Kubernetes API server cannot check the whole grammar.
 */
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

/** Describes a schedule as `daily 02:00`, `Saturday 02:00`, `15 JAN 02:00`, or the cron expression. */
export function recurrenceText(schedule: Recurrence): string {
  const { daily, weekly, yearly } = schedule;
  if (daily !== undefined) return `daily ${daily.at}`;
  if (weekly !== undefined) return `${weekly.day} ${weekly.at}`;
  return yearly === undefined ? asCron(schedule) : `${yearly.day} ${MONTHS[yearly.month - 1]} ${yearly.at}`;
}

/** Formats a scheduled time in UTC, such as `Sat 2026-01-31 02:00`. */
export function tickText(tick: string): string {
  return `${SHORT_WEEKDAYS[new Date(tick).getUTCDay()]} ${tick.slice(0, 10)} ${tick.slice(11, 16)}`;
}
