import { assertEquals } from "@std/assert";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { Rereads } from "./rereads.ts";

const MINUTE_MS = 60_000;

/** @returns the minute in which a copy from minute 0 is due, if the link fails for a moment in the given minutes */
async function dueMinute(outages: readonly number[], { isMetered = false, standsIn = false } = {}): Promise<number> {
  const clock = new FakeClock();
  const rereads = new Rereads({ intervalMs: 30 * MINUTE_MS, clock, isMetered: () => isMetered });
  const copy = { checkedAtMs: clock.monotonicMs(), changedAtMs: clock.monotonicMs() };
  for (let minute = 1;; minute++) {
    await clock.advance(MINUTE_MS);
    if (outages.includes(minute)) {
      rereads.onDisconnected();
      rereads.onReconnected(0.5);
    }
    if (rereads.isDue(copy, standsIn)) return minute;
  }
}

Deno.test("the device info is reread after 30 minutes and a status after 2 hours, or 12 times later if metered", async () => {
  assertEquals([await dueMinute([], { standsIn: true }), await dueMinute([])], [30, 120]);
  assertEquals(await dueMinute([], { standsIn: true, isMetered: true }), 360);
});

Deno.test("an outage brings the reread forward, and to the reconnect itself if the document had just changed", async () => {
  assertEquals([await dueMinute([4]), await dueMinute([5]), await dueMinute([5], { isMetered: true })], [4, 11, 71]);
});

Deno.test("further outages do not put the reread off", async () => {
  assertEquals(await dueMinute([5, 7, 9]), 11);
});

Deno.test("a long pause ends within a usual interval once the link is no longer metered", async () => {
  const clock = new FakeClock();
  let [isMetered, isOver] = [true, false];
  const rereads = new Rereads({ intervalMs: 30 * MINUTE_MS, clock, isMetered: () => isMetered });
  void rereads.pause(1, new AbortController().signal).then(() => isOver = true);
  await clock.advance(100 * MINUTE_MS);
  assertEquals(isOver, false);
  isMetered = false;
  await clock.advance(30 * MINUTE_MS);
  assertEquals(isOver, true);
});
