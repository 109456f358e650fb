import { assert, assertEquals, assertRejects, assertStrictEquals } from "@std/assert";
import { FleetError } from "../contracts/core/errors.ts";
import { FakeClock, settle } from "../testing/fakes/fake_clock.ts";
import { SkippingClock } from "../testing/fakes/skipping_clock.ts";
import { backoffMs, doubledMs, IdleLimit, systemClock, TIMER_MAX_MS, withDeadline } from "./deadline.ts";

Deno.test("withDeadline() returns the work's result and leaves no timer", async () => {
  const clock = new FakeClock();
  assertEquals(await withDeadline(100, "wait", () => Promise.resolve(7), { clock }), 7);
  assertEquals(clock.sleeping, 0);
});

Deno.test("withDeadline() rethrows the work's error", async () => {
  const clock = new FakeClock();
  const failure = new Error("broken");
  const caught = await assertRejects(() => withDeadline(100, "wait", () => Promise.reject(failure), { clock }));
  assertStrictEquals(caught, failure);
  assertEquals(clock.sleeping, 0);
});

for (const [elapsedMs, expired] of [[99, false], [100, true], [101, true]] as const) {
  Deno.test(`withDeadline() of 100 ms ${expired ? "rejects" : "waits"} after ${elapsedMs} ms`, async () => {
    const clock = new FakeClock();
    let aborted = false;
    const { promise, resolve } = Promise.withResolvers<string>();
    const result = withDeadline(100, "ask the registry", (signal) => {
      signal.addEventListener("abort", () => aborted = true);
      return promise;
    }, { clock, code: "E_ASK" });
    result.catch(() => {});
    await clock.advance(elapsedMs);
    assertEquals(aborted, expired);
    resolve("answer");
    if (expired) {
      const error = await assertRejects(
        () => result,
        FleetError,
        "Cannot ask the registry: not done within 100 ms",
      );
      assertEquals([error.code, error.retry, error.failureClass], ["E_ASK", "transient", "environment"]);
    } else assertEquals(await result, "answer");
  });
}

Deno.test("withDeadline() takes a result that is read just after a suspension", async () => {
  const clock = new SkippingClock();
  const result = withDeadline(60_000, "wait", () => settle().then(() => "answer"), { clock });
  clock.skip(600_000);
  assertEquals(await result, "answer");
});

Deno.test("withDeadline() grants extra time only once", async () => {
  const clock = new SkippingClock();
  let hasEnded = false;
  const result = withDeadline(60_000, "wait", () => new Promise(() => {}), { clock }).finally(() => hasEnded = true);
  const rejected = assertRejects(() => result, FleetError, "not done within 60000 ms");
  for (const expected of [false, true]) {
    clock.skip(600_000);
    await settle();
    assertEquals(hasEnded, expected);
  }
  await rejected;
});

Deno.test("withDeadline() ends with the outer signal's reason, and ignores what the work does after that", async () => {
  const clock = new FakeClock();
  const outer = new AbortController();
  const { promise, reject } = Promise.withResolvers<never>();
  const result = withDeadline(100, "wait", () => promise, { clock, signal: outer.signal });
  const reason = new Error("shutting down");
  outer.abort(reason);
  assertStrictEquals(await assertRejects(() => result), reason);
  reject(new Error("late"));
  await clock.advance(0);
  assertEquals(clock.sleeping, 0);
});

Deno.test("withDeadline() does not start the work when the outer signal has aborted", async () => {
  let started = false;
  const work = () => {
    started = true;
    return Promise.resolve();
  };
  await assertRejects(() => withDeadline(100, "wait", work, { signal: AbortSignal.abort(new Error("over")) }));
  assert(!started);
});

Deno.test("an idle limit ends only after a whole limit without progress", async () => {
  const [clock, error] = [new FakeClock(), new Error("idle")];
  using idle = new IdleLimit(clock, 1_000, error);
  for (let step = 0; step < 10; step++) {
    await clock.advance(999);
    idle.renew();
  }
  await clock.advance(999);
  assertEquals(idle.signal.aborted, false);
  await clock.advance(1);
  assertStrictEquals(idle.signal.reason, error);
});

Deno.test("an idle limit counts no time on hold, and ends with the error of its raise", async () => {
  const [clock, error] = [new FakeClock(), new Error("idle for long")];
  using idle = new IdleLimit(clock, 1_000, new Error("idle"));
  idle.suspend();
  await clock.advance(5_500);
  idle.renew();
  idle.raiseTo(3_000, error);
  await clock.advance(2_999);
  assertEquals([idle.signal.aborted, idle.endsAtMs], [false, 8_500]);
  await clock.advance(1);
  assertStrictEquals(idle.signal.reason, error);
});

Deno.test("an idle limit that is disposed leaves no timer, and never ends", async () => {
  const clock = new FakeClock();
  const idle = new IdleLimit(clock, 1_000, new Error("idle"));
  idle[Symbol.dispose]();
  assertEquals(clock.sleeping, 0);
  await clock.advance(1_000);
  assertEquals(idle.signal.aborted, false);
});

Deno.test("an idle limit that ran out during a suspension waits once for the progress that came meanwhile", async () => {
  const clock = new SkippingClock();
  using renewed = new IdleLimit(clock, 60_000, new Error("idle"));
  using silent = new IdleLimit(clock, 60_000, new Error("idle"));
  clock.skip(600_000);
  await settle();
  assertEquals([renewed.signal.aborted, silent.signal.aborted], [false, false]);
  renewed.renew();
  clock.skip(20_000);
  await settle();
  assertEquals([renewed.signal.aborted, silent.signal.aborted], [false, true]);
});

Deno.test("systemClock.sleep() waits, and stops at an abort without leaving a timer", async () => {
  const startMs = systemClock.monotonicMs();
  await systemClock.sleep(5);
  assert(systemClock.monotonicMs() - startMs >= 4);
  const controller = new AbortController();
  const reason = new Error("enough");
  const sleeping = systemClock.sleep(TIMER_MAX_MS + 1, controller.signal);
  controller.abort(reason);
  assertStrictEquals(await assertRejects(() => sleeping), reason);
  assertStrictEquals(await assertRejects(() => systemClock.sleep(5, controller.signal)), reason);
});

Deno.test("backoffMs() doubles its ceiling up to the maximum", () => {
  const options = { minMs: 100, maxMs: 1_000, random: () => 1 - Number.EPSILON };
  assertEquals([0, 1, 2, 3, 4, 5, 5_000].map((failures) => backoffMs(failures, options)), [
    100,
    200,
    400,
    800,
    1_000,
    1_000,
    1_000,
  ]);
});

Deno.test("backoffMs() spreads pauses over the whole range", () => {
  const options = { minMs: 100, maxMs: 1_000 };
  assertEquals(backoffMs(3, { ...options, random: () => 0 }), 0);
  assertEquals(backoffMs(3, { ...options, random: () => 0.5 }), 400);
  for (let index = 0; index < 100; index++) {
    const pauseMs = backoffMs(2, options);
    assert(pauseMs >= 0 && pauseMs <= 400);
  }
});

Deno.test("doubledMs() doubles exactly, and stops only at a maximum that is given", () => {
  assertEquals([0, 1, 3, 4].map((times) => doubledMs(times, { minMs: 100, maxMs: 1_000 })), [100, 200, 800, 1_000]);
  assertEquals(doubledMs(10, { minMs: 100 }), 102_400);
});
