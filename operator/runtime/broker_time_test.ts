import { assertEquals } from "@std/assert";
import { CLOCK_STEP_MIN_MS } from "../../fleet/liveness/clock_step.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { BROKER_CLOCK_POLL_MS, BrokerTime } from "./broker_time.ts";

Deno.test("the broker's time advances by the monotonic clock, not the local wall clock", async () => {
  const clock = new FakeClock(1_000_000);
  let skewMs: number | null = null;
  const time = new BrokerTime({ clockSkewMs: () => Promise.resolve(skewMs) }, clock);
  assertEquals([await time.measure(), time.nowMs()], [false, 1_000_000]);
  skewMs = 400_000;
  assertEquals([await time.measure(), time.nowMs()], [true, 600_000]);
  await clock.advance(1_000);
  clock.setNowMs(9_000_000);
  assertEquals(time.nowMs(), 601_000);
  skewMs = null;
  assertEquals([await time.measure(), time.nowMs()], [false, 601_000]);
});

Deno.test("a watch counts as continuous from its start until it is interrupted", async () => {
  const clock = new FakeClock(1_000);
  const time = new BrokerTime({ clockSkewMs: () => Promise.resolve(0) }, clock);
  assertEquals(time.watchedSinceMs, null);
  await time.measure();
  time.begin();
  await clock.advance(500);
  assertEquals(time.watchedSinceMs, 1_000);
  time.interrupt();
  assertEquals(time.watchedSinceMs, null);
  time.begin();
  assertEquals(time.watchedSinceMs, 1_500);
});

/** A watched broker whose clock starts at 1,000,000, and whose answers take as long as a test says. */
async function watchedBroker() {
  const clock = new FakeClock();
  const broker = { offsetMs: 1_000_000, answerMs: 0, readsAtShare: 0.5 };
  const clockSkewMs = async () => {
    const readMs = broker.offsetMs + clock.monotonicMs() + broker.answerMs * broker.readsAtShare;
    const skewMs = clock.nowMs() + broker.answerMs / 2 - readMs;
    if (broker.answerMs > 0) await clock.sleep(broker.answerMs);
    return skewMs;
  };
  const time = new BrokerTime({ clockSkewMs }, clock, 120_000);
  const steps: number[] = [];
  time.onStep(({ byMs }) => steps.push(byMs));
  await time.measure();
  time.begin();
  return { broker, clock, steps, time };
}

Deno.test("a large step of the broker's clock begins a new watch, and drift does not", async () => {
  for (const byMs of [15_001, -15_001]) {
    const { broker, steps, time } = await watchedBroker();
    broker.offsetMs += CLOCK_STEP_MIN_MS;
    assertEquals([await time.confirm(1_000_000), time.nowMs()], [true, broker.offsetMs]);
    broker.offsetMs += byMs;
    assertEquals([await time.confirm(1_000_000), time.watchedSinceMs, steps], [false, broker.offsetMs, [byMs]]);
  }
});

Deno.test("a small step moves the watch with the clock, so it keeps its length", async () => {
  for (const byMs of [CLOCK_STEP_MIN_MS + 1, -15_000]) {
    const { broker, clock, steps, time } = await watchedBroker();
    await clock.advance(30_000);
    broker.offsetMs += byMs;
    assertEquals([await time.confirm(1_000_000), time.watchedSinceMs, steps], [false, 1_000_000 + byMs, [byMs]]);
  }
});

Deno.test("an answer that lay unread moves the time only as far as it proves", async () => {
  const { broker, clock, time } = await watchedBroker();
  Object.assign(broker, { offsetMs: broker.offsetMs - 1, answerMs: 40_000, readsAtShare: 0 });
  await clock.advanceUntil(time.measure(), 40_000);
  assertEquals(time.nowMs(), 1_039_999);
});

Deno.test("neither a slow answer nor a step of the local clock during it counts as a step", async () => {
  const { broker, clock, steps, time } = await watchedBroker();
  broker.answerMs = 20_000;
  const confirming = time.confirm(1_000_000);
  clock.setNowMs(0);
  await clock.advance(20_000);
  assertEquals([await confirming, time.nowMs(), steps], [true, 1_020_000, []]);
});

Deno.test("a long gap between measurements breaks the watch, even before the next one", async () => {
  const { clock, steps, time } = await watchedBroker();
  await clock.advance(60_000);
  assertEquals(time.watchedSinceMs, 1_000_000);
  await clock.advance(1);
  assertEquals(time.watchedSinceMs, 1_060_001);
  await time.measure();
  await clock.advance(1_000);
  assertEquals([time.watchedSinceMs, steps], [1_060_001, []]);
});

Deno.test("a running operator notices a step by itself, and sees no gap", async () => {
  const { broker, clock, steps, time } = await watchedBroker();
  const ending = new AbortController();
  const running = time.run(ending.signal);
  await clock.advance(300_000);
  assertEquals(time.watchedSinceMs, 1_000_000);
  broker.offsetMs -= 60_000;
  await clock.advance(BROKER_CLOCK_POLL_MS);
  assertEquals(steps, [-60_000]);
  ending.abort();
  await running;
});
