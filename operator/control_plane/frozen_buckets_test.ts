import { assertEquals, assertStringIncludes } from "@std/assert";
import { type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import type { WriteState } from "../../lib/bus/port.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FrozenBuckets, LEADERLESS_FROZEN_AFTER_MS } from "./frozen_buckets.ts";

/** Returns a function that lets time pass, and then asks servers whose buckets have these states. */
function open(otherwise: WriteState = { kind: "working" }) {
  const clock = new FakeClock();
  let current: Partial<Record<BucketName, WriteState>> = {};
  const frozen = new FrozenBuckets({ writeState: (bucket) => Promise.resolve(current[bucket] ?? otherwise) }, clock);
  return async (afterMs: number, states: typeof current) => {
    current = states;
    await clock.advance(afterMs);
    return await frozen.describe();
  };
}

const LEADERLESS = { [BUCKETS.resources]: { kind: "leaderless" } } as const;

Deno.test("several frozen buckets are counted, and the first is named with its error", async () => {
  const states = {
    [BUCKETS.desiredState]: { kind: "frozen", cause: "no space left on device" },
    [BUCKETS.resources]: { kind: "frozen", cause: "input/output error" },
  } as const;
  assertEquals(
    await open()(0, states),
    "It refuses all writes to 2 buckets, such as desired-state, until its restart, because one has failed: " +
      "no space left on device",
  );
});

Deno.test("a bucket counts as frozen once a replica has had no leader for a minute without a break", async () => {
  const describe = open();
  assertEquals(await describe(0, LEADERLESS), undefined);
  assertEquals(await describe(LEADERLESS_FROZEN_AFTER_MS - 1, LEADERLESS), undefined);
  for (const afterMs of [1, 1]) assertStringIncludes(await describe(afterMs, LEADERLESS) ?? "", "fleet-resources");
  assertEquals(await describe(1, {}), undefined);
  assertEquals(await describe(LEADERLESS_FROZEN_AFTER_MS, LEADERLESS), undefined);
});

Deno.test("a cluster in which no bucket has a leader is not taken for frozen", async () => {
  const describe = open({ kind: "leaderless" });
  for (let round = 0; round < 3; round++) assertEquals(await describe(LEADERLESS_FROZEN_AFTER_MS, {}), undefined);
});
