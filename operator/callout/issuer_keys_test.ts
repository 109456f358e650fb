import { assertEquals } from "@std/assert";
import { silentLogger as log } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { CALLOUT_BOUNDS as bounds } from "./config.ts";
import { IssuerKeys, type KeySet, parseKeySet } from "./issuer_keys.ts";

Deno.test("keys are fetched regularly and on demand, at a bounded rate, and outlast any outage", async () => {
  const [clock, ending] = [new FakeClock(), new AbortController()];
  let fetches = 0;
  const fetch = async () => parseKeySet({ keys: ++fetches > 3 ? [] : [{ kid: `key-${fetches}` }] });
  const keys = new IssuerKeys({ fetch, save: async () => {}, initial: null, bounds, clock, log });
  const running = keys.run(ending.signal);
  await clock.advance(bounds.keysRefreshMs);
  assertEquals(keys.current?.ids, ["key-2"]);

  const demands = Promise.all(Array.from({ length: 100 }, () => keys.refresh()));
  await clock.advance(bounds.keysGapMs - 1);
  assertEquals(fetches, 2);
  await clock.advanceUntil(demands, 1);
  await clock.advance(10 * bounds.keysGapMs);
  assertEquals(fetches, 3);

  await clock.advance(24 * 3_600_000);
  assertEquals(keys.current?.ids, ["key-3"]);
  ending.abort();
  await running;
});

Deno.test("keys are saved once per change, and a failure to save them is retried", async () => {
  const [clock, ending] = [new FakeClock(), new AbortController()];
  const published = ["a", "b", "b", "b", "c"];
  const tried: unknown[] = [];
  const fetch = async () => parseKeySet({ keys: [{ kid: published.shift() ?? "c" }] });
  async function save({ ids }: KeySet) {
    if (tried.push(...ids) === 1) throw new Error("the disk is full");
  }
  const initial = parseKeySet({ keys: [{ kid: "a" }] });
  const running = new IssuerKeys({ fetch, save, initial, bounds, clock, log }).run(ending.signal);
  await clock.advance(10 * bounds.keysRefreshMs);
  assertEquals(tried, ["b", "b", "c"]);
  ending.abort();
  await running;
});
