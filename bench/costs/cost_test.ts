import { assertEquals } from "@std/assert";
import { perMinute, withRareReads } from "./cost.ts";

const cost = (each: number, peakMib: number) => ({ cpuS: each, peakMib, receivedMib: each, roundTrips: each });

Deno.test("perMinute() scales all but the peak", () => {
  assertEquals(perMinute(cost(3, 80), 30), cost(6, 80));
});

Deno.test("withRareReads() repeats the first load as often as the first read that the measurement misses", () => {
  assertEquals(withRareReads(cost(1, 80), cost(90, 200)), cost(11, 200));
});
