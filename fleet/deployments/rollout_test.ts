import { assertEquals } from "@std/assert";
import { deploymentIndexEntry, type Turn } from "./rollout.ts";

Deno.test("a device that goes back lines up for a slot, but not for a place in a wave", () => {
  const turn = { name: "web", attempt: "a", cohort: "x86_64", isOnHold: false, silentSinceMs: undefined };
  const lines = (hasRunBefore: boolean) =>
    [[true, true], [true, false], [false, false]].map(([isOnline = false, isQueued = false]) =>
      deploymentIndexEntry({ ...turn, hasRunBefore, isOnline, isQueued } satisfies Turn, {
        entry: undefined,
        report: undefined,
      }).line
    );
  assertEquals([lines(false), lines(true)], [["queued", "ready", "offline"], ["queued", undefined, undefined]]);
});
