import { assertEquals } from "@std/assert";
import type { Liveness } from "../../contracts/membership/device_resource.ts";
import { STALE_AFTER_MS } from "../../contracts/core/limits.ts";
import { judgeLiveness, LIVENESS_OVERDUE_MS, type LivenessFacts, overdueLiveness } from "./liveness.ts";

const BOUNDS = { heartbeatIntervalMs: 30, staleAfterMs: 120, lostAfterMs: 1_000 };
const START = 10_000;

function judge(changes: Partial<LivenessFacts>): [Liveness, number, number | null] {
  const facts = { nowMs: START, watchedSinceMs: 0, heartbeatAtMs: null, openPhaseAtMs: null, previous: null };
  const { liveness, sinceMs, recheckAtMs } = judgeLiveness({ ...facts, ...changes }, BOUNDS);
  return [liveness, sinceMs, recheckAtMs];
}

const was = (liveness: Liveness, sinceMs = 1) => ({ liveness, sinceMs });

Deno.test("a heartbeat marks a device online from the time of its receipt", () => {
  assertEquals(judge({ heartbeatAtMs: START - 5 }), ["Online", START - 5, START + 116]);
  assertEquals(judge({ heartbeatAtMs: START - 5, previous: was("Unknown") }), ["Online", START - 5, START + 116]);
});

Deno.test("a device that stays online keeps its time, and is reconciled when it would be stale", () => {
  assertEquals(judge({ heartbeatAtMs: START - 5, previous: was("Online") }), ["Online", 1, START + 116]);
});

Deno.test("a device turns stale after the timeout, measured from receipt", () => {
  const previous = was("Online");
  assertEquals(judge({ heartbeatAtMs: START - 119, previous })[0], "Online");
  assertEquals(judge({ heartbeatAtMs: START - 120, previous })[0], "Online");
  assertEquals(judge({ heartbeatAtMs: START - 121, previous }), ["Stale", START - 1, null]);
});

Deno.test("a silent device needs a new heartbeat to come back online", () => {
  const previous = was("Stale");
  assertEquals(judge({ heartbeatAtMs: START - 91, previous }), ["Stale", 1, null]);
  assertEquals(judge({ heartbeatAtMs: START - 90, previous })[0], "Online");
  assertEquals(judge({ heartbeatAtMs: START - 90, previous: was("Lost") })[0], "Online");
});

Deno.test("a silent device is lost once its open phase exceeds the timeout", () => {
  const silent = { heartbeatAtMs: START - 2_000, previous: was("Stale") };
  assertEquals(judge({ ...silent, openPhaseAtMs: START - 999 }), ["Stale", 1, START + 2]);
  assertEquals(judge({ ...silent, openPhaseAtMs: START - 1_000 }), ["Stale", 1, START + 1]);
  assertEquals(judge({ ...silent, openPhaseAtMs: START - 1_001 }), ["Lost", START - 1, null]);
});

Deno.test("a device in an open phase is not lost while heartbeats arrive", () => {
  assertEquals(judge({ heartbeatAtMs: START, openPhaseAtMs: 0, previous: was("Online") })[0], "Online");
});

Deno.test("a lost device stays lost until it is heard, and is stale when its phase has ended", () => {
  const silent = { heartbeatAtMs: START - 2_000, previous: was("Lost") };
  assertEquals(judge({ ...silent, openPhaseAtMs: START - 10 }), ["Lost", 1, null]);
  assertEquals(judge(silent)[0], "Stale");
});

Deno.test("a device with no heartbeats at all is unknown, never lost", () => {
  const previous = was("Online");
  assertEquals(judge({ openPhaseAtMs: 0, previous }), ["Unknown", START, null]);
  assertEquals(judge({ openPhaseAtMs: 0, previous: was("Lost") }), ["Unknown", 1, null]);
  assertEquals(judge({}), ["Unknown", START, null]);
});

Deno.test("a silence keeps its start when a restart of NATS erases the heartbeats", () => {
  assertEquals(judge({ previous: was("Stale", 7) }), ["Unknown", 7, null]);
});

Deno.test("a new watch keeps the last verdict for one silence period", () => {
  const watchedSinceMs = START - 120;
  for (const liveness of ["Online", "Stale", "Lost", "Unknown"] as const) {
    const previous = was(liveness);
    assertEquals(judge({ watchedSinceMs, previous }), [liveness, 1, START + 1]);
    assertEquals(judge({ watchedSinceMs, heartbeatAtMs: 0, previous }), [liveness, 1, START + 1]);
  }
  assertEquals(judge({ watchedSinceMs: START - 121, heartbeatAtMs: 0, previous: was("Online") })[0], "Stale");
  assertEquals(judge({ watchedSinceMs: START - 121, previous: was("Online") })[0], "Unknown");
});

Deno.test("a phase that was open before the watch began gets a fresh timeout", () => {
  const facts = { heartbeatAtMs: 0, openPhaseAtMs: 0, previous: was("Stale") };
  assertEquals(judge({ ...facts, watchedSinceMs: START - 1_000 })[0], "Stale");
  assertEquals(judge({ ...facts, watchedSinceMs: START - 1_001 })[0], "Lost");
});

Deno.test("liveness is not judged while no watch runs", () => {
  const facts = { watchedSinceMs: null, heartbeatAtMs: 0, openPhaseAtMs: 0 };
  assertEquals(judge({ ...facts, previous: was("Online") }), ["Online", 1, null]);
  assertEquals(judge(facts), ["Unknown", START, null]);
});

Deno.test("liveness comes from the heartbeat when the operator has not judged it in time", () => {
  const judged = (liveness: Liveness, silenceMs: number) =>
    overdueLiveness({ liveness, livenessSince: "" }, { atMs: 0 }, silenceMs);
  const overdueMs = STALE_AFTER_MS + LIVENESS_OVERDUE_MS;
  assertEquals([judged("Online", 0), judged("Online", overdueMs), judged("Online", overdueMs + 1)], [
    undefined,
    undefined,
    "Stale",
  ]);
  for (const liveness of ["Stale", "Lost", "Unknown"] as const) {
    assertEquals([judged(liveness, LIVENESS_OVERDUE_MS), judged(liveness, LIVENESS_OVERDUE_MS + 1)], [
      undefined,
      "Online",
    ]);
    assertEquals(judged(liveness, overdueMs + 1), undefined);
  }
});

const QUIET = { heartbeatIntervalMs: 900, previous: was("Online") };

Deno.test("a heartbeat may be equally late at any announced interval", () => {
  assertEquals(judge({ ...QUIET, heartbeatAtMs: START - 990 }), ["Online", 1, START + 1]);
  assertEquals(judge({ ...QUIET, heartbeatAtMs: START - 991 }), ["Stale", START - 1, null]);
  assertEquals(judge({ ...QUIET, heartbeatIntervalMs: 1, heartbeatAtMs: START - 120 })[0], "Online");
});

Deno.test("a quiet device that is told something must be heard within the usual time", () => {
  const quiet = { ...QUIET, heartbeatAtMs: START - 500 };
  assertEquals(judge({ ...quiet, toldAtMs: START - 120 }), ["Online", 1, START + 1]);
  assertEquals(judge({ ...quiet, toldAtMs: START - 121 }), ["Stale", START - 1, null]);
  assertEquals(judge({ ...quiet, toldAtMs: START - 501 })[0], "Online");
  assertEquals(judge({ ...QUIET, heartbeatAtMs: START - 991, toldAtMs: START })[0], "Stale");
});

Deno.test("a quiet device that has ignored a change stays stale until it is heard", () => {
  const stale = { ...QUIET, previous: was("Stale", START - 300) };
  assertEquals(judge({ ...stale, heartbeatAtMs: START - 500 }), ["Stale", START - 300, null]);
  assertEquals(judge({ ...stale, heartbeatAtMs: START - 299 })[0], "Online");
});

Deno.test("a quiet device whose heartbeat was lost gets its whole interval, unless it is told something", () => {
  assertEquals(judge({ ...QUIET, watchedSinceMs: START - 990 }), ["Online", 1, START + 1]);
  assertEquals(judge({ ...QUIET, watchedSinceMs: START - 991 })[0], "Unknown");
  assertEquals(judge({ ...QUIET, watchedSinceMs: START - 500, toldAtMs: START - 121 })[0], "Unknown");
});

Deno.test("an operator that was away does not start a quiet device's interval over", () => {
  assertEquals(judge({ ...QUIET, watchedSinceMs: START - 200, heartbeatAtMs: START - 990 })[0], "Online");
  assertEquals(judge({ ...QUIET, watchedSinceMs: START - 200, heartbeatAtMs: START - 991 })[0], "Stale");
});

Deno.test("liveness follows the announced interval while no operator judges it", () => {
  const judged = (liveness: Liveness, sinceMs: number, nowMs: number) => {
    const status = { liveness, livenessSince: new Date(sinceMs).toISOString() };
    return overdueLiveness(status, { atMs: START, heartbeatIntervalMs: 900_000 }, START + nowMs);
  };
  assertEquals([judged("Online", 0, 1_012_000), judged("Online", 0, 1_012_001)], [undefined, "Stale"]);
  // An operator that lags may find a device silent up to one interval after its heartbeat.
  const knownMs = START + 30_000;
  assertEquals([judged("Stale", knownMs - 1, 540_000), judged("Stale", knownMs + 1, 540_000)], ["Online", undefined]);
});

Deno.test("times that lie ahead after a step back neither delay Lost nor keep a quiet device Stale", () => {
  const aheadMs = START + 3_600_000;
  const silent = { heartbeatAtMs: 0, openPhaseAtMs: aheadMs, watchedSinceMs: START - 1_001 };
  assertEquals(judge(silent)[0], "Lost");
  const previous = { liveness: "Stale", sinceMs: aheadMs } as const;
  assertEquals(judge({ ...QUIET, heartbeatAtMs: START, previous })[0], "Online");
});
