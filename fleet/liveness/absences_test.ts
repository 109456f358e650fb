import { assertEquals } from "@std/assert";
import { ABSENCES_MAX, type DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { usuallyBackByMs, wasAbsentDuring, withAbsences } from "./absences.ts";

const HOUR_MS = 3_600_000;

/** The status after these changes of liveness, each at its hour. */
function after(...changes: [DeviceStatus["liveness"], number][]): DeviceStatus | undefined {
  let status: DeviceStatus | undefined;
  for (const [liveness, hour] of changes) {
    const livenessSince = new Date(hour * HOUR_MS).toISOString();
    status = withAbsences(status, { liveness, livenessSince } as DeviceStatus);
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

Deno.test("a status lists no short absence, and only the last few long ones", () => {
  assertEquals(after(["Lost", 1], ["Online", 1.25])?.absences, undefined);
  const nights = Array.from({ length: 20 }, (_, day): Parameters<typeof after> => [
    ["Lost", 24 * day],
    ["Online", 24 * day + 8],
  ]);
  const { absences = [] } = after(...nights.flat()) ?? {};
  assertEquals([absences.length, absences.at(-1)?.until], [ABSENCES_MAX, "1970-01-20T08:00:00.000Z"]);
});

Deno.test("a device that goes offline as it did a day or a week ago is expected back as it was then", () => {
  const backByHour = (...changes: Parameters<typeof after>) => {
    const atMs = usuallyBackByMs(after(["Stale", 20], ["Online", 31], ...changes));
    return atMs && atMs / HOUR_MS;
  };
  assertEquals(backByHour(), undefined);
  assertEquals([42.4, 42.5, 45.5, 45.6].map((hour) => backByHour(["Stale", hour])), [undefined, 56.5, 56.5, undefined]);
  assertEquals(backByHour(["Stale", 20 + 48]), undefined);
  // The shop closed for the weekend a week ago, and for one night yesterday.
  const weekend: Parameters<typeof after> = [["Stale", 44], ["Online", 79], ["Stale", 188], ["Online", 199]];
  assertEquals(backByHour(...weekend, ["Stale", 44 + 168]), 79 + 168 + 1.5);
});
