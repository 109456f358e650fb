import { assertEquals } from "@std/assert";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { CLOCK_JUMP_MS, ClockSkew } from "./clock_skew.ts";

Deno.test("ClockSkew measures again only after a failure, a step of the clock, or a time that a large skew shortens", async () => {
  const clock = new FakeClock();
  const answers = [null, 1, 2, -60_000, 4];
  const bus = { clockSkewMs: () => Promise.resolve(answers.shift() ?? null) };
  const skew = new ClockSkew({ bus, clock, rereads: { intervalMs: 1_000 } });
  assertEquals([await skew.readMs(), await skew.readMs()], [null, 1]);
  await clock.advance(7_999);
  assertEquals(await skew.readMs(), 1);
  await clock.advance(1);
  assertEquals(await skew.readMs(), 2);
  clock.setNowMs(clock.nowMs() - CLOCK_JUMP_MS + 1);
  assertEquals(await skew.readMs(), 2);
  clock.setNowMs(clock.nowMs() - 1);
  assertEquals(await skew.readMs(), -60_000);
  await clock.advance(1_000);
  assertEquals(await skew.readMs(), 4);
});
