import { assertEquals } from "@std/assert";
import { deployment, deviceWith } from "../../testing/samples/operator_samples.ts";
import { entryContent, presentEntry } from "./entries.ts";
import { deploymentTarget } from "./rollout.ts";
import { deploymentIndexEntry, type Turn } from "./turn.ts";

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

Deno.test("a device is late only for the time that it has been online with the change", () => {
  const resource = deployment({ name: "web" });
  const toldAtMs = (revision: number, onlineSinceMs: number) => {
    const livenessSince = new Date(onlineSinceMs).toISOString();
    return deploymentTarget({ resource, workloadGeneration: 1, good: [] }, {
      device: deviceWith("d", { liveness: "Online", livenessSince, quarantined: false, failedIdentities: [] }),
      isOnHold: false,
      entry: { ...entryContent({ ...presentEntry(resource, 1), revision }), receivedAtMs: 5_000 },
      report: undefined,
      heartbeatAtMs: undefined,
    }).toldAtMs;
  };
  assertEquals([toldAtMs(1, 0), toldAtMs(1, 9_000), toldAtMs(2, 0)], [5_000, 9_000, undefined]);
});
