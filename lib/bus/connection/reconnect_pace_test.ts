import { assert, assertEquals } from "@std/assert";
import { seededRandom } from "../../../testing/seeded_random.ts";
import { RECONNECT_SPREAD_MAX_MS, ReconnectPace } from "./reconnect_pace.ts";

const BACKOFF = { minMs: 500, maxMs: 30_000, random: () => 1 };

/** By default every pause is at its ceiling. */
function deviceAmong(devices: number, random = BACKOFF.random): ReconnectPace {
  const pace = new ReconnectPace({ deviceId: "a", backoff: { ...BACKOFF, random } });
  for (const revision of [1_000_000, 1_000_000 + devices]) pace.onHeartbeat(revision);
  return pace;
}

Deno.test("the first reconnect is spread by the size of the fleet", () => {
  const spreads = [0, 5, 100, 1_000, 10_000, 100_000].map((devices) => deviceAmong(devices).reconnectMs("other", 1));
  assertEquals(spreads, [500, 500, 500, 5_000, 45_000, RECONNECT_SPREAD_MAX_MS]);
  assertEquals(deviceAmong(10_000).reconnectMs("expired", 1), 500);
});

Deno.test("a program's rare writes among the heartbeats do not delay its reconnects", () => {
  const pace = new ReconnectPace({ deviceId: undefined, backoff: BACKOFF });
  for (const revision of [1, 1_000_000]) pace.onHeartbeat(revision);
  assertEquals(pace.reconnectMs("other", 1), 500);
});

Deno.test("a device pauses widely after a refused login, but not after being logged out", () => {
  const pace = deviceAmong(5);
  const pauses = (["refused", "refused", "other"] as const).map((cause) => pace.reconnectMs(cause, 1));
  assertEquals(pauses, [500, 30_000, 2_000]);
  pace.onDisconnected(BACKOFF.maxMs);
  assertEquals(pace.reconnectMs("refused", 1), 500);
  assertEquals(deviceAmong(0).retryMs("refused"), 30_000);
  assertEquals(new ReconnectPace({ deviceId: undefined, backoff: BACKOFF }).retryMs("refused"), 500);
});

Deno.test("pauses grow while connections end soon after their login, until one has lasted", () => {
  const pausesAfter = (pace: ReconnectPace, lifetimesMs: number[]) =>
    lifetimesMs.map((workedForMs) => {
      pace.onDisconnected(workedForMs);
      return pace.reconnectMs("other", 3);
    });
  assertEquals(pausesAfter(deviceAmong(5), [0, 1_000, 29_999, 30_000, 0, 0, 30_001]), [
    500,
    1_000,
    2_000,
    500,
    500,
    1_000,
    500,
  ]);
  assertEquals(pausesAfter(deviceAmong(5), Array(20).fill(0)).at(-1), 30_000);
  // A rolling restart can hit a device twice within seconds, and with it a part of the fleet.
  assertEquals(pausesAfter(deviceAmong(10_000), [60_000, 1_000]), [45_000, 45_000]);
});

Deno.test("devices spread their searches for a working server and slow them down, but programs do not", () => {
  const seconds = (pace: ReconnectPace) => [0, 1, 3, 4, 5].map((searches) => pace.searchMs(20_000, searches) / 1_000);
  assertEquals(seconds(deviceAmong(100_000, () => 0)), [20, 40, 160, 320, 320]);
  assertEquals(seconds(deviceAmong(100_000)), [65, 130, 520, 1_040, 1_040]);
  assertEquals(seconds(new ReconnectPace({ deviceId: undefined, backoff: BACKOFF })), [10, 10, 10, 10, 10]);
});

Deno.test("a stalling server widens the pauses, unless the fleet is known to be small", () => {
  const pauses = (pace: ReconnectPace) => [1, 2, 3].map(() => pace.retryMs("stalled"));
  assertEquals(pauses(deviceAmong(10_000)), [90_000, 180_000, 180_000]);
  assertEquals(pauses(deviceAmong(0)), [60_000, 120_000, 120_000]);
  assertEquals(pauses(deviceAmong(5)), [500, 1_000, 2_000]);
});

Deno.test("a dead server of a cluster does not cost another spread", () => {
  const pace = deviceAmong(10_000);
  assertEquals([1, 2, 3, 4].map(() => pace.reconnectMs("other", 3)), [45_000, 1_000, 2_000, 45_000]);
});

Deno.test("neither an outage nor an emptied bucket distorts the estimate", () => {
  const pace = deviceAmong(1_000);
  pace.onDisconnected(BACKOFF.maxMs);
  for (const revision of [9_000_000, 1, 2]) pace.onHeartbeat(revision);
  const spreadMs = pace.reconnectMs("other", 1);
  assert(spreadMs > 4_500 && spreadMs <= 5_000, `${spreadMs}`);
});

for (const outageMs of [0, 5_000, 600_000]) {
  Deno.test(`10,000 devices return evenly after an outage of ${outageMs} ms`, () => {
    const random = seededRandom(outageMs);
    const perSecond: number[] = [];
    for (let device = 0; device < 10_000; device++) {
      const pace = deviceAmong(10_000, random);
      let atMs = -outageMs;
      while (atMs <= 0) atMs += pace.reconnectMs("other", 1);
      const second = Math.floor(atMs / 1_000);
      perSecond[second] = (perSecond[second] ?? 0) + 1;
    }
    assert(perSecond.length <= 45 && Math.max(...perSecond) < 300, perSecond.join());
  });
}
