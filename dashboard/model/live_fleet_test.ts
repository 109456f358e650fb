import { assertEquals } from "@std/assert";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import {
  DASHBOARD_READ_FRESH_MS,
  DASHBOARD_READ_KEPT_MS,
  DASHBOARD_READ_REST_FACTOR,
  DASHBOARD_READ_WAIT_MS,
  ReadCache,
} from "./live_fleet.ts";

Deno.test("viewers share a slow read without waiting for it, and reads are spaced out", async () => {
  const clock = new FakeClock();
  const cache = new ReadCache(clock);
  let reads = 0;
  const get = async () => (await cache.get("key", () => (reads++, clock.sleep(1_000).then(() => "found")))).value;
  const first = get();
  await clock.advance(DASHBOARD_READ_WAIT_MS);
  assertEquals([await first, await get()], [undefined, undefined]);
  await clock.advance(1_000 - DASHBOARD_READ_WAIT_MS);
  await clock.advance(1_000 * DASHBOARD_READ_REST_FACTOR - 1);
  assertEquals([await get(), reads], ["found", 1]);
  await clock.advance(1);
  assertEquals([await clock.advanceUntil(get(), 1_000), reads], ["found", 2]);
});

Deno.test("a failed read keeps the last value, until nobody asks for it", async () => {
  const clock = new FakeClock();
  const cache = new ReadCache(clock);
  await cache.get("key", async () => 1);
  await clock.advance(DASHBOARD_READ_FRESH_MS);
  const read = await cache.get<number>("key", () => Promise.reject(new Error("gone")));
  assertEquals(read, { value: 1, ageMs: DASHBOARD_READ_FRESH_MS, problem: "gone" });
  for (const [ms, isKept] of [[DASHBOARD_READ_KEPT_MS, true], [1, false]] as const) {
    await clock.advance(ms);
    cache.dropUnused();
    assertEquals(cache.has("key"), isKept);
  }
});

Deno.test("a costly read is reused without counting as old, unless it has failed", async () => {
  const clock = new FakeClock();
  const cache = new ReadCache(clock);
  let reads = 0;
  const get = () =>
    cache.get("key", async () => ++reads === 2 ? Promise.reject(new Error("gone")) : reads, { minMs: 50_000 });
  await get();
  await clock.advance(49_999);
  assertEquals(await get(), { value: 1, ageMs: 0, problem: undefined });
  await clock.advance(1);
  assertEquals((await get()).problem, "gone");
  await clock.advance(DASHBOARD_READ_FRESH_MS);
  assertEquals((await get()).value, 3);
});

Deno.test("a costly read is not reused if it says that it is incomplete", async () => {
  const clock = new FakeClock();
  const cache = new ReadCache(clock);
  const get = (problem?: string) => cache.get("key", async () => ({ problem }), { minMs: 540_000 });
  assertEquals((await get("no such bucket")).problem, "no such bucket");
  await clock.advance(DASHBOARD_READ_FRESH_MS);
  assertEquals(await get(), { value: { problem: undefined }, ageMs: 0, problem: undefined });
});

Deno.test("a read is repeated for a moment after its basis has changed, and otherwise rarely", async () => {
  const clock = new FakeClock();
  const cache = new ReadCache(clock);
  let reads = 0;
  const [settleMs, maxMs] = [5_000, 50_000];
  const steps = [
    [0, "a", 1],
    [settleMs, "a", 2],
    [maxMs - 1, "a", 2],
    [1, "a", 3],
    [DASHBOARD_READ_FRESH_MS, "b", 4],
    [DASHBOARD_READ_FRESH_MS, "b", 5],
    [settleMs, "b", 6],
    [settleMs, "b", 6],
  ] as const;
  for (const [ms, text, value] of steps) {
    await clock.advance(ms);
    const basis = { text, settleMs, maxMs };
    assertEquals(await cache.get("key", async () => ++reads, { basis }), { value, ageMs: 0, problem: undefined });
  }
});
