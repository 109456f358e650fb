import { assertEquals } from "@std/assert";
import { ABSENCES_MAX, type DeviceStatus, EARLIER_ABSENCES_MAX } from "../../contracts/membership/device_resource.ts";
import { usuallyBackByMs, wasAbsentDuring, withAbsences } from "./absences.ts";

const HOUR_MS = 3_600_000;

/** The status after these changes of liveness, each at its hour. */
function after(...changes: [DeviceStatus["liveness"], number][]): DeviceStatus | undefined {
  let status: DeviceStatus | undefined;
  for (const [liveness, hour] of changes) {
    const livenessSince = new Date(hour * HOUR_MS).toISOString();
    status = withAbsences(status, { agentVersion: "1.0.0", liveness, livenessSince } as DeviceStatus);
  }
  return status;
}

Deno.test("a device was absent only if it was offline from the start of a window to its end", () => {
  const window = { opensMs: 2 * HOUR_MS, closesMs: 5 * HOUR_MS };
  assertEquals(wasAbsentDuring(after(["Lost", 1]), window), true);
  assertEquals(wasAbsentDuring(after(["Lost", 1], ["Online", 6], ["Lost", 7], ["Online", 8]), window), true);
  assertEquals(wasAbsentDuring(after(["Lost", 1], ["Online", 4]), window), false);
  assertEquals(wasAbsentDuring(after(["Online", 1], ["Lost", 3]), window), false);
});

type Changes = Parameters<typeof after>;

/** An absence of so many hours, which begins at 20:00 unless another hour is given. */
function off(day: number, hours: number, hour = 20): Changes {
  return [["Stale", 24 * day + hour], ["Online", 24 * day + hour + hours]];
}

/** The absences of a shop that is open from 8:00 to 20:00, except on Sundays and holidays. Day 0 is a Monday. */
function shopUntil(lastDay: number, ...holidays: number[]): Changes {
  const openDays = [...Array(lastDay + 1).keys()].filter((day) => day % 7 !== 6 && !holidays.includes(day));
  return openDays.flatMap((day): Changes => [["Online", 24 * day + 8], ["Stale", 24 * day + 20]]).slice(0, -1);
}

/** For how many hours after 20:00, not counting the slack, a device is excused that goes offline on that day. */
function excusedHours(past: Changes, day: number, hour = 20): number | undefined {
  const atMs = usuallyBackByMs(after(...past, ["Stale", 24 * day + hour]));
  return atMs && atMs / HOUR_MS - 24 * day - 20 - 1.5;
}

Deno.test("a status lists a limited number of absences, and short ones push out no long ones", () => {
  const nights = [...Array(40).keys()].flatMap((day) => off(day, 0.5));
  const reboots = [...Array(10).keys()].flatMap((hour) => off(40, 0.49, hour));
  const { absences = [], earlierAbsences = [], shortAbsences = [] } = after(...nights, ...reboots) ?? {};
  assertEquals([earlierAbsences, absences, shortAbsences].map((list) => [list.length, list.at(-1)?.from]), [
    [EARLIER_ABSENCES_MAX, "1970-02-01T20:00:00.000Z"],
    [ABSENCES_MAX, "1970-02-09T20:00:00.000Z"],
    [ABSENCES_MAX, "1970-02-10T09:00:00.000Z"],
  ]);
  const later = after(...nights, ...reboots, ...off(80, 1));
  assertEquals([later?.earlierAbsences, later?.shortAbsences], [undefined, undefined]);
});

Deno.test("a device is off as usual only after two recent absences at about that hour", () => {
  const twice = [...off(0, 11), ...off(1, 11)];
  assertEquals(usuallyBackByMs(after(...twice)), undefined);
  assertEquals([1, 7].map((day) => excusedHours(off(0, 11), day)), [undefined, undefined]);
  assertEquals([18.4, 18.5, 21.5, 21.6].map((hour) => excusedHours(twice, 2, hour)), [undefined, 11, 11, undefined]);
  const weekly = [...off(0, 11), ...off(7, 11)];
  assertEquals([28, 35, 42].map((day) => excusedHours(weekly, day)), [11, 11, undefined]);
  assertEquals([6, 7, 8].map((day) => excusedHours(twice, day)), [11, 11, undefined]);
});

Deno.test("a device is excused for the shortest of its last three absences at that hour", () => {
  const nights = (...lengths: number[]) => lengths.flatMap((hours, day) => off(day, hours));
  assertEquals(excusedHours(nights(8, 10, 12, 20), 4), 10);
  assertEquals(excusedHours(nights(12, 20), 2), 12);
});

Deno.test("an outage just before closing time does not shorten the usual night", () => {
  const past = [...shopUntil(3), ...off(3, 0.5, 19)];
  assertEquals([excusedHours(past, 3), excusedHours([...past, ...off(3, 12)], 4)], [12, 12]);
});

Deno.test("a weekend is usual from the third on, and a holiday changes no later week", () => {
  assertEquals([5, 12, 19, 21].map((day) => excusedHours(shopUntil(day), day)), [12, 12, 36, 12]);
  for (let holiday = 14; holiday < 21; holiday++) {
    const hours = [21, 22, 23, 24, 25, 26].map((day) => excusedHours(shopUntil(day, holiday), day));
    assertEquals(hours, [12, 12, 12, 12, 12, 36], `holiday on day ${holiday}`);
  }
});
