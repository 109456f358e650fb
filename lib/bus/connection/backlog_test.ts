import { assertEquals } from "@std/assert";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { Backlog } from "./backlog.ts";

const ANSWER_MS = 2_500;
const SILENCE_MS = 5_000;
const GRACE_MS = SILENCE_MS / 20;

interface Link {
  /** How long each ping takes. Further pings get no reply. */
  readonly pingsMs: readonly number[];
  /** Until when bytes keep arriving, counted from the first ping. */
  readonly arrivesUntilMs?: number;
  /** How long before the first ping the request was sent. */
  readonly waitedMs?: number;
}

/** How long after the first ping an unanswered request counts as lost. */
async function lostAfterMs({ arrivesUntilMs = Infinity, pingsMs, waitedMs = ANSWER_MS }: Link): Promise<number> {
  const clock = new FakeClock();
  const startMs = clock.monotonicMs();
  const pings = [...pingsMs];
  const link = {
    heardAtMs: () => Math.min(clock.monotonicMs(), startMs + arrivesUntilMs),
    ping: () => clock.sleep(pings.shift() ?? 1e9),
  };
  const patience = { sinceMs: startMs - waitedMs, silenceMs: SILENCE_MS };
  const lost = new Backlog(link, clock).untilLost(ANSWER_MS, patience, new AbortController().signal);
  const lostAtMs = lost.then(() => clock.monotonicMs());
  await clock.advance(1_000_000);
  return await lostAtMs - startMs;
}

Deno.test("a request is lost once a ping that followed the server's time to answer has overtaken it", async () => {
  assertEquals(await lostAfterMs({ pingsMs: [20, 20] }), ANSWER_MS + 40);
});

Deno.test("a request waits as long as bytes arrive, in front of either ping", async () => {
  assertEquals(await lostAfterMs({ pingsMs: [60_000, 20] }), ANSWER_MS + 60_020);
  assertEquals(await lostAfterMs({ pingsMs: [20, 60_000] }), ANSWER_MS + 60_020);
});

Deno.test("a request fails once the link has been silent for as long as is allowed", async () => {
  assertEquals(await lostAfterMs({ pingsMs: [], arrivesUntilMs: 30_000 }), 30_000 + SILENCE_MS + GRACE_MS);
});

Deno.test("the silence of an idle link before a request does not count against it", async () => {
  assertEquals(await lostAfterMs({ pingsMs: [], arrivesUntilMs: -30_000 }), SILENCE_MS - ANSWER_MS + GRACE_MS);
});

Deno.test("a process that was suspended reads what has arrived before it calls the link silent", async () => {
  assertEquals(await lostAfterMs({ pingsMs: [], arrivesUntilMs: -3_600_000, waitedMs: 3_600_000 }), GRACE_MS);
});
