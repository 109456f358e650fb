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

Deno.test("ClockSkew tells the server's time after a step back, a suspension, and a question that fails", async () => {
  const HOUR_MS = 3_600_000;
  const clock = new FakeClock();
  const startMs = clock.nowMs();
  const answers = [-5 * HOUR_MS];
  const bus = { clockSkewMs: () => Promise.resolve(answers.shift() ?? null) };
  const skew = new ClockSkew({ bus, clock, rereads: { intervalMs: 1_000 } });
  const serverHours = () => (skew.serverNowMs() - startMs) / HOUR_MS;
  assertEquals(serverHours(), 0);
  await skew.readMs();
  await clock.advance(HOUR_MS);
  assertEquals(serverHours(), 6);
  clock.setNowMs(startMs - 24 * HOUR_MS);
  assertEquals(serverHours(), 6);
  // Only the wall clock counts the two hours of a suspension.
  clock.setNowMs(startMs + 3 * HOUR_MS);
  assertEquals(serverHours(), 8);
  assertEquals([await skew.readMs(), serverHours()], [null, 8]);
});
