import { assertEquals } from "@std/assert";
import { seededRandom } from "../../testing/seeded_random.ts";
import { type Beat, type BeatHistory, isShared, nextBeatHistory, nextSharedIdSince } from "./shared_id.ts";

/** Whether heartbeats, each as `<boot>.<sequence>`, come from several machines in the end. */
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

/** The heartbeats of machines that keep their pace only roughly, without the share that is lost. */
function beatsOf(machines: number, rounds: number, lostShare: number): string[] {
  const random = seededRandom(machines);
  const beats: { at: number; text: string }[] = [];
  for (let boot = 1; boot <= machines; boot++) {
    let at = random();
    for (let sequence = 1; sequence <= rounds; sequence++) {
      at += 0.9 + 0.2 * random();
      if (random() >= lostShare) beats.push({ at, text: `${boot}.${sequence}` });
    }
  }
  return beats.sort((a, b) => a.at - b.at).filter(({ at }) => at < rounds - 1).map(({ text }) => text);
}

Deno.test("any number of clones is revealed within ten heartbeats of each, and later if some are lost", () => {
  for (const machines of [3, 4, 5, 8, 9, 50, 1_000]) {
    assertEquals(shared(beatsOf(machines, 10, 0).join(" ")), true, `${machines}`);
  }
  for (const machines of [20, 50, 1_000]) {
    assertEquals(shared(beatsOf(machines, 30, 0.1).join(" ")), true, `${machines}`);
  }
});

Deno.test("an id stops looking shared when one clone is left, but not when one of many goes", () => {
  const three = "1.1 2.1 3.1 1.2 2.2 3.2 1.3 2.3 3.3 1.4 2.4 3.4";
  assertEquals(shared(`${three} 1.5 1.6`), false);
  assertEquals(shared(`${three} 1.5 2.5 1.6 2.6 1.7 2.7 1.8 2.8`), true);
});

Deno.test("a machine that restarts, reboots or loses heartbeats still counts as one", () => {
  for (const beats of ["1.1 1.2 1.3", "1.7 1.1 1.2 1.3", "1.7 2.1 2.2 3.1 3.2", "1.1 1.4 1.5 1.9", "1.2 1.1 1.3 1.4"]) {
    assertEquals(shared(beats), false, beats);
  }
  assertEquals(shared("1.1 1.1 1.1 1.1 2.1 2.1 3.1"), false);
  // A boot loop, and a link that loses every other heartbeat.
  assertEquals(shared(Array.from({ length: 100 }, (_, boot) => `${boot}.1`).join(" ")), false);
  assertEquals(shared(Array.from({ length: 100 }, (_, index) => `1.${2 * index}`).join(" ")), false);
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
