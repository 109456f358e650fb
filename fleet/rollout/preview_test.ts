import { assertEquals } from "@std/assert";
import { digest } from "../../testing/samples/operator_samples.ts";
import { RUN_ID } from "../../testing/samples/task_samples.ts";
import type { Target } from "./canaries.ts";
import { previewRollout } from "./preview.ts";

const NOW_MS = Date.parse("2026-03-01T12:00:00.000Z");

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
  const names = { noun: "release", title: "version 2", uid: RUN_ID, identity: digest("a"), content: "new" };
  const targets = new Map([true, true, true, false].map((isDead, index) => [`d${index}`, target(isDead)]));
  const { gates, record } = previewRollout(
    { ...names, attemptNoun: "upgrades", attempts: [], settings: {}, summary: undefined },
    targets,
    NOW_MS,
  );
  assertEquals(record.hold?.reason, "DevicesSilent");
  assertEquals(gates.values().some((gate) => gate === "open"), false);
});
