import { assertEquals } from "@std/assert";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { untilStranded } from "./safety_net.ts";

const REST_MS = 60_000;

/** When the net acts if something happens after each of the gaps, and then nothing more; null if it is stopped first. */
async function actsAfterMs(gapsMs: readonly number[], stopAfterMs = 10 * REST_MS): Promise<number | null> {
  const clock = new FakeClock();
  const startMs = clock.monotonicMs();
  let activeAtMs = startMs;
  const stopping = new AbortController();
  const watched = { activeAtMs: () => activeAtMs, longestRestMs: () => REST_MS };
  const acted = untilStranded(watched, clock, stopping.signal)
    .then((isStranded) => isStranded ? clock.monotonicMs() - startMs : null);
  for (const gapMs of gapsMs) {
    await clock.advance(gapMs);
    activeAtMs = clock.monotonicMs();
  }
  await clock.advance(stopAfterMs);
  stopping.abort();
  return await acted;
}

Deno.test("the safety net acts after two periods in which nothing has happened", async () => {
  assertEquals(await actsAfterMs([]), 2 * REST_MS);
  assertEquals(await actsAfterMs([1_000]), 3 * REST_MS);
});

Deno.test("the safety net leaves a program alone that keeps trying, however long the outage lasts", async () => {
  assertEquals(await actsAfterMs(Array(1_000).fill(REST_MS), REST_MS), null);
});
