import { assertEquals } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeNotifier } from "../../testing/fakes/fake_notifier.ts";
import { feedWatchdog, LoopProgress, watchdogIntervalMs } from "./watchdog.ts";

const STALL_MS = 1_000;

Deno.test("watchdogIntervalMs() returns the interval that the service manager set for this process", () => {
  assertEquals(watchdogIntervalMs({ usec: "30000000" }, 7), 30_000);
  assertEquals(watchdogIntervalMs({ usec: "30000000", pid: "7" }, 7), 30_000);
  assertEquals(watchdogIntervalMs({ usec: "30000000", pid: "8" }, 7), null);
  for (const usec of [undefined, "", "0", "-1", "x", "1e3", "9".repeat(16)]) {
    assertEquals(watchdogIntervalMs({ usec }, 7), null);
  }
  assertEquals(watchdogIntervalMs({ usec: "1" }, 7), 1);
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`LoopProgress checks for a stall after ${STALL_MS + extra} ms of silence`, async () => {
    const clock = new FakeClock();
    const progress = new LoopProgress(clock, STALL_MS);
    progress.record("a");
    await clock.advance(STALL_MS + extra);
    assertEquals(progress.findStalledLoops(), extra > 0 ? ["a"] : []);
    progress.record("a");
    assertEquals(progress.findStalledLoops(), []);
  });
}

Deno.test("LoopProgress does not count the time in which answers are queued on a slow link", async () => {
  const clock = new FakeClock();
  let isBacklogged = true;
  const progress = new LoopProgress(clock, STALL_MS, () => isBacklogged);
  progress.record("a");
  await clock.advance(10 * STALL_MS);
  assertEquals(progress.findStalledLoops(), []);
  for (const expected of [[], [], ["a"]]) {
    for (isBacklogged of [false, true]) {
      await clock.advance(STALL_MS / 2);
      assertEquals(progress.findStalledLoops(), expected);
    }
  }
});

Deno.test("feedWatchdog() feeds while every loop makes progress, stops when one hangs, and resumes when it recovers", async () => {
  const clock = new FakeClock();
  const notifier = new FakeNotifier();
  const progress = new LoopProgress(clock, STALL_MS);
  const ending = new AbortController();
  progress.record("a");
  const options = { intervalMs: 200, notifier, progress, clock, log: silentLogger };
  const feeding = feedWatchdog(options, ending.signal);
  const fed = () => notifier.said.filter(({ watchdog }) => watchdog === true).length;
  await clock.advance(STALL_MS);
  assertEquals(fed(), 11);
  await clock.advance(10 * STALL_MS);
  assertEquals(fed(), 11);
  progress.record("a");
  await clock.advance(200);
  assertEquals(fed(), 13);
  ending.abort();
  await feeding;
});
