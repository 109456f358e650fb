import { assertEquals } from "@std/assert";
import { type Beat, type BeatHistory, isShared, nextBeatHistory, nextSharedIdSince } from "./shared_id.ts";

/** Whether heartbeats, each as `<boot>.<sequence>`, come from two machines in the end. */
function shared(beats: string): boolean {
  let history: BeatHistory | undefined;
  for (const text of beats.split(" ")) {
    const [boot = 0, sequence = 0] = text.split(".").map(Number);
    const beat: Beat = { boot, sequence };
    history = nextBeatHistory(history, beat);
  }
  return isShared(history);
}

Deno.test("alternating heartbeats reveal two machines", () => {
  assertEquals(shared("1.7 2.1 1.8 2.2 1.9 2.3"), true);
  // Agents of one boot, in two containers.
  assertEquals(shared("1.70 1.1 1.71 1.2 1.72 1.3"), true);
});

Deno.test("a machine that restarts, reboots or loses heartbeats still counts as one", () => {
  for (const beats of ["1.1 1.2 1.3", "1.7 1.1 1.2 1.3", "1.7 2.1 2.2 3.1 3.2", "1.1 1.4 1.5 1.9", "1.2 1.1 1.3 1.4"]) {
    assertEquals(shared(beats), false, beats);
  }
  assertEquals(shared("1.1 1.1 1.1 1.1 2.1 2.1 3.1"), false);
});

Deno.test("a shared ID stays flagged until someone confirms the machine", () => {
  const [early, late] = ["2026-06-01T00:00:00.000Z", "2026-06-02T00:00:00.000Z"];
  const nowMs = Date.parse(late);
  assertEquals(nextSharedIdSince(undefined, undefined, false, nowMs), undefined);
  assertEquals(nextSharedIdSince(undefined, undefined, true, nowMs), late);
  assertEquals(nextSharedIdSince(early, undefined, false, nowMs), early);
  assertEquals(nextSharedIdSince(early, late, false, nowMs), undefined);
  assertEquals(nextSharedIdSince(early, late, true, nowMs + 1), "2026-06-02T00:00:00.001Z");
});
