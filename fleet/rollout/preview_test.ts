import { assertEquals } from "@std/assert";
import { digest } from "../../testing/samples/operator_samples.ts";
import { RUN_ID } from "../../testing/samples/task_samples.ts";
import type { Target } from "./target.ts";
import { previewRollout } from "./preview.ts";
import { currentRollout } from "./recovery.ts";
import { type Change } from "./change.ts";
import { resumedCohort } from "./waves.ts";

const NOW_MS = Date.parse("2026-03-01T12:00:00.000Z");
const CHANGE: Change = {
  noun: "release",
  attemptNoun: "upgrade",
  title: "version 2",
  uid: RUN_ID,
  identity: digest("a"),
  content: "new",
  attempts: [],
  settings: {},
  summary: undefined,
};

function target(isDead: boolean): Target {
  const cohort = "x86_64";
  const [content, silentSinceMs] = isDead ? ["new", NOW_MS] : ["old", undefined];
  return {
    cohort,
    stage: isDead ? "done" : "due",
    slot: undefined,
    hasRunBefore: false,
    isOnline: !isDead,
    isOnHold: false,
    hasCanaryLabel: false,
    process: undefined,
    heartbeatAtMs: undefined,
    deferral: undefined,
    reportRevision: undefined,
    life: { cohort, content, tookAtMs: NOW_MS - 60_000, silentSinceMs, restartingSinceMs: undefined },
  };
}

Deno.test("a preview foresees that dead devices hold a new rollout of the same content", () => {
  const targets = new Map([true, true, true, false].map((isDead, index) => [`d${index}`, target(isDead)]));
  const { gates, record } = previewRollout(CHANGE, targets, NOW_MS);
  assertEquals(record.hold?.reason, "DevicesSilent");
  assertEquals(gates.values().some((gate) => gate === "open"), false);
});

Deno.test("a preview foresees that a wave widens as soon as its last places are given out", () => {
  const ids = Array.from({ length: 20 }, (_, index) => `d${index}`);
  const cohort = { ...resumedCohort({ cohort: "x86_64", number: 1, size: 10 }), succeeded: ids.slice(0, 8) };
  const fresh = currentRollout(CHANGE, undefined, NOW_MS);
  const stored = { ...fresh, rule: "AllAtOnce" as const, openedAt: fresh.startedAt, cohorts: [cohort] };
  const { gates } = previewRollout(CHANGE, new Map(ids.slice(8).map((id) => [id, target(false)])), NOW_MS, stored);
  assertEquals([...gates.values()], Array(12).fill("open"));
});
