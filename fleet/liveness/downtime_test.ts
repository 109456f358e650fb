import { assertEquals } from "@std/assert";
import { instantAt } from "../../contracts/core/formats.ts";
import { type Downtime, isOutageUrgent, nextLastOutage } from "./downtime.ts";

/** Plays alternating periods of downtime and uptime, in minutes. Returns the minutes at which the urgency changes. */
function urgencyChanges(...periods: number[]): number[] {
  const minutes = periods.flatMap((length, index) => Array<boolean>(length).fill(index % 2 === 0));
  const changes: number[] = [];
  let downtime: Downtime = {};
  for (const [minute, isDown] of minutes.entries()) {
    const nowMs = minute * 60_000;
    downtime = {
      outageSince: isDown ? downtime.outageSince ?? instantAt(nowMs) : undefined,
      lastOutage: nextLastOutage(downtime, isDown, nowMs),
    };
    const wasUrgent = changes.length % 2 === 1;
    if (isOutageUrgent(downtime, nowMs) !== wasUrgent) changes.push(minute);
  }
  return changes;
}

Deno.test("a single outage is urgent from its 15th minute until it ends", () => {
  assertEquals(urgencyChanges(14, 60), []);
  assertEquals(urgencyChanges(40, 60), [15, 40]);
});

Deno.test("a repeated outage is urgent at 15 minutes in total, and until 15 good minutes in a row", () => {
  assertEquals(urgencyChanges(7, 2, 7, 60), []);
  assertEquals(urgencyChanges(10, 2, 10, 2, 10, 60), [17, 49]);
  assertEquals(urgencyChanges(3, 2, 3, 2, 3, 2, 3, 2, 3, 60), [23, 38]);
});

Deno.test("downtime starts from zero after 15 good minutes, but not after 14", () => {
  assertEquals(urgencyChanges(10, 14, 10, 60), [29, 49]);
  assertEquals(urgencyChanges(10, 15, 10, 60), []);
  assertEquals(urgencyChanges(10, 2, 10, 16, 20, 60), [17, 37, 53, 58]);
});

Deno.test("a relapse soon after an urgent outage is urgent at once", () => {
  assertEquals(urgencyChanges(20, 5, 1, 60), [15, 20, 25, 41]);
});
