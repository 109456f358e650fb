import { assertEquals, assertStringIncludes, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { recurrence } from "../../contracts/tasks/task_schedule.ts";
import { freshSeed, seededRandom } from "../../testing/seeded_random.ts";
import { Ticks } from "./ticks.ts";

const DAY_MS = 86_400_000;
const ticksOf = (given: string | object) =>
  new Ticks(recurrence(typeof given === "string" ? { cron: given } : given, "spec.schedule"));

Deno.test("every schedule syntax yields its ticks in UTC", () => {
  const cases: [string | object, string, string][] = [
    [{ daily: { at: "02:30" } }, "2027-03-13T02:30", "2027-03-14T02:30 2027-03-15T02:30 2027-03-16T02:30"],
    [
      { weekly: { day: "Sunday", at: "00:08" } },
      "2026-12-25T00:00",
      "2026-12-27T00:08 2027-01-03T00:08 2027-01-10T00:08",
    ],
    [
      { yearly: { month: 2, day: 29, at: "23:59" } },
      "2095-01-01T00:00",
      "2096-02-29T23:59 2104-02-29T23:59 2108-02-29T23:59",
    ],
    ["0 0 1,16,31 * *", "2027-02-16T00:00", "2027-03-01T00:00 2027-03-16T00:00 2027-03-31T00:00"],
    ["0 0 30 * *", "2028-01-30T00:00", "2028-03-30T00:00 2028-04-30T00:00 2028-05-30T00:00"],
    ["*/25 * * * *", "2027-01-01T00:00", "2027-01-01T00:25 2027-01-01T00:50 2027-01-01T01:00"],
    ["0 0 */15 */6 *", "2027-01-02T00:00", "2027-01-16T00:00 2027-01-31T00:00 2027-07-01T00:00"],
    [" 05\t1  * feb MON-fri/2\r\n", "2027-01-01T00:00", "2027-02-01T01:05 2027-02-03T01:05 2027-02-05T01:05"],
  ];
  for (const [given, from, expected] of cases) {
    assertEquals(ticksOf(given).nextThree(Date.parse(`${from}Z`)).map((tick) => tick.slice(0, 16)).join(" "), expected);
  }
});

Deno.test("a schedule that is ambiguous or never fires is refused with the reason", () => {
  const cases: Record<string, (string | object)[]> = {
    "exactly 5 fields": [" ", "* * * *", "0 0 2 * * *", "@daily", "@every 1h", "2027-01-01T00:00:00"],
    "always UTC": ["CRON_TZ=Europe/Paris 0 2 * * *", "TZ=UTC 0 2 * *"],
    "restricts both": ["0 0 1 * MON", "0 0 */2 * 3", "0 0 1-31 * 0-6", "0 0 ? * 1"],
    "never fires": ["0 0 30 2 *", "0 0 31 APR,JUN *", { yearly: { month: 11, day: 31, at: "00:00" } }],
    "write SUN or SAT": ["0 0 * * 7", "0 0 * * 5-7"],
    "write 5-59/15": ["5/15 * * * *"],
    "wraps around": ["0 22-2 * * *", "0 0 * * FRI-SUN"],
    "* in a list": ["*,5 * * * *", "0 0 1,*/2 * *"],
    "a step from 1 to 59": ["*/0 * * * *", "*/60 * * * *"],
    "must be from": [
      "60 * * * *",
      "0 24 * * *",
      "0 0 0 * *",
      "0 0 L * *",
      "0 0 1W * *",
      "0 0 * 13 *",
      "0 0 * * Mondays",
    ],
    "or a list of": ["0 0 * * 1#2", "0 0 ? * *", "1, * * * *", "-1 * * * *", "0~5 * * * *"],
    "exactly one of": [{}, { cron: "* * * * *", daily: { at: "01:00" } }],
    "time of day": [{ daily: { at: "24:00" } }, { daily: { at: "2:00" } }],
    "at most 128": ["* * * * *".padEnd(129)],
  };
  for (const [reason, schedules] of Object.entries(cases)) {
    for (const given of schedules) assertStringIncludes(assertThrows(() => ticksOf(given), FleetError).message, reason);
  }
  ticksOf("*/59 23 31 12 *".padEnd(128));
});

Deno.test("a tick may be late by a quarter of the time to the next, and three hours at most", () => {
  const lateMinutes = (cron: string) => ticksOf(cron).lateMaxMs(Date.parse("2027-01-02T00:00Z")) / 60_000;
  assertEquals(["0 * * * *", "0 0,2 * * *", "0 0 * * *", "0 0 * * SAT"].map(lateMinutes), [15, 30, 180, 180]);
});

Deno.test("the next and the latest tick agree with a walk through the calendar", () => {
  const seed = freshSeed();
  const random = seededRandom(seed);
  const below = (limit: number) => Math.floor(random() * limit);
  for (let round = 0; round < 60; round++) {
    const [minute, hour, weekday] = [below(60), below(24), below(7)];
    const [days, months] = [[1 + below(3), 28 + below(4)], [2, 3, 1 + below(12)]];
    const byWeekday = round % 3 === 0;
    const ticks = ticksOf(`${minute} ${hour} ${byWeekday ? "*" : days} ${months} ${byWeekday ? weekday : "*"}`);
    const startMs = Date.UTC(2094 + below(8), 0, 1, hour, minute);
    let previousMs: number | undefined;
    for (let ms = startMs + DAY_MS; ms < startMs + 500 * DAY_MS; ms += DAY_MS) {
      const date = new Date(ms);
      if (!months.includes(date.getUTCMonth() + 1)) continue;
      if (byWeekday ? date.getUTCDay() !== weekday : !days.includes(date.getUTCDate())) continue;
      const found = [ticks.after(previousMs ?? startMs), ticks.latest(startMs, ms), ticks.latest(startMs, ms - 1)];
      assertEquals(found, [ms, ms, previousMs], `seed ${seed}: ${ticks.cron} at ${date.toISOString()}`);
      previousMs = ms;
    }
  }
});
