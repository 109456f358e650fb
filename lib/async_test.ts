import { assert, assertEquals, assertRejects } from "@std/assert";
import { FakeClock, settle } from "../testing/fakes/fake_clock.ts";
import { aborted, Backoff, EventLoopSlice, forEachConcurrently, onAbort, WakeUp } from "./async.ts";
import { systemClock } from "./deadline.ts";

/** Whether a pause is over, once everything has run that can. */
async function isOver(pause: Promise<void>): Promise<boolean> {
  let over = false;
  void pause.then(() => over = true);
  await settle();
  return over;
}

Deno.test("a pause ends on timeout, wake-up or abort, and leaves no timer behind", async () => {
  const clock = new FakeClock();
  const wakeUp = new WakeUp(clock);
  const { signal } = new AbortController();
  const timed = wakeUp.pause(100, signal);
  assertEquals(await isOver(timed), false);
  await clock.advance(100);
  assertEquals(await isOver(timed), true);
  const woken = wakeUp.pause(100, signal);
  wakeUp.wake();
  assertEquals(await isOver(woken), true);
  const ending = new AbortController();
  const ended = wakeUp.pause(100, ending.signal);
  ending.abort();
  assertEquals(await isOver(ended), true);
  assertEquals(await isOver(wakeUp.pause(100, ending.signal)), true);
  assertEquals(clock.sleeping, 0);
});

Deno.test("a wake-up while nobody waits ends the next pause, and only that one", async () => {
  const clock = new FakeClock();
  const wakeUp = new WakeUp(clock);
  const { signal } = new AbortController();
  wakeUp.wake();
  wakeUp.wake();
  assertEquals(await isOver(wakeUp.pause(100, signal)), true);
  const next = wakeUp.pause(100, signal);
  assertEquals(await isOver(next), false);
  await clock.advance(100);
  assertEquals(await isOver(next), true);
});

Deno.test("onAbort() calls listeners that subscribe before or after the abort, but none that was disposed", async () => {
  const controller = new AbortController();
  const calls: string[] = [];
  onAbort(controller.signal, () => calls.push("before"));
  onAbort(controller.signal, () => calls.push("disposed"))[Symbol.dispose]();
  const ended = aborted(controller.signal);
  assertEquals(await isOver(ended), false);
  controller.abort();
  onAbort(controller.signal, () => calls.push("after"));
  assertEquals(calls, ["before", "after"]);
  assertEquals(await isOver(ended), true);
});

Deno.test("a backoff doubles up to its ceiling, starts over after a reset, and ends with its signal", async () => {
  const backoff = new Backoff(new FakeClock(), { minMs: 100, maxMs: 300, random: () => 0.5 });
  assertEquals(Array.from({ length: 4 }, () => backoff.nextMs()), [50, 100, 150, 150]);
  backoff.reset();
  assertEquals(backoff.nextMs(), 50);
  assertEquals(await isOver(backoff.pause(AbortSignal.abort())), true);
});

Deno.test("work that renews its slice lets timers fire", async () => {
  let fired = false;
  setTimeout(() => fired = true, 0);
  const slice = new EventLoopSlice(5, systemClock);
  for (let renewals = 0; renewals < 100 && !fired; renewals++) {
    while (!slice.isOver) await Promise.resolve();
    await slice.renew();
  }
  assert(fired, "a timer waits for ever");
});

Deno.test("a slice is over after its time and not before", async () => {
  const long = new EventLoopSlice(1_000_000, systemClock);
  const none = new EventLoopSlice(0, systemClock);
  assertEquals([long.isOver, none.isOver], [false, true]);
  await long.renew();
  assertEquals(long.isOver, false);
});

Deno.test("a slice never ends on a simulated clock", () => {
  assertEquals(new EventLoopSlice(0, new FakeClock()).isOver, false);
});

Deno.test("forEachConcurrently starts no further item after one has failed", async () => {
  const started: number[] = [];
  const slow = Promise.withResolvers<void>();
  const all = forEachConcurrently([0, 1, 2, 3], 2, (item) => {
    started.push(item);
    return item === 0 ? Promise.reject(new Error("broken")) : slow.promise;
  });
  await assertRejects(() => all, Error, "broken");
  slow.resolve();
  await slow.promise;
  assertEquals(started, [0, 1]);
});
