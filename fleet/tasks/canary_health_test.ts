import { assertEquals } from "@std/assert";
import type { EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import { pure } from "../../testing/pure.ts";
import { type CanaryDeployment, hasRecovered, isServing, recoveryLimitMs } from "./canary_health.ts";

const RESULT_AT_MS = 1_000_000;
const [EARLIER_BOOT, BOOT, LATER_BOOT] = [1, 2, 3];

function entry(ranWell: string[], startPeriodSeconds = 0): EntryContent {
  const containers = [{ name: "app", image: "app:1", healthCheck: { command: ["true"], startPeriodSeconds } }];
  const document = { schema: 2, deploymentId: "id", name: "web", generation: 1, podmanV0: { containers } };
  return { document, stored: document, generation: 1, version: "v", identity: "v", ranWell };
}

/** How many seconds after the canary's result this report shows a recovery; undefined if it never does. */
function recoversAfterS(changes: Partial<CanaryDeployment["report"]>, silentSinceMs?: number): number | undefined {
  const report = { phase: "ready" as const, receivedAtMs: RESULT_AT_MS, ...changes };
  const canary = { resultAtMs: RESULT_AT_MS, boot: BOOT, silentSinceMs };
  const seconds = Array.from({ length: 901 }, (_, second) => second);
  return seconds.find((second) =>
    hasRecovered({ entry: entry(["old"]), report }, canary, RESULT_AT_MS + second * 1_000)
  );
}

pure("only a report from the canary's new boot, or a later one, shows a recovery", () => {
  assertEquals(recoversAfterS({ boot: EARLIER_BOOT, receivedAtMs: 0 }), undefined);
  assertEquals(recoversAfterS({ boot: BOOT, receivedAtMs: 0 }), 0);
  assertEquals(recoversAfterS({ boot: BOOT }), 10);
  assertEquals(recoversAfterS({ boot: LATER_BOOT, receivedAtMs: RESULT_AT_MS + 60_000 }), 70);
});

pure("an older agent's latest report counts once the agent has been online for two minutes", () => {
  assertEquals(recoversAfterS({ receivedAtMs: 0 }), 120);
  assertEquals(recoversAfterS({ receivedAtMs: 0 }, RESULT_AT_MS + 60_000), undefined);
  assertEquals(recoversAfterS({ phase: "failed", reason: "StartFailed" }), undefined);
});

pure("containers that serve during a change have recovered, but those that start or fail have not", () => {
  const waiting = { boot: BOOT, phase: "pending", reason: "WaitingForWindow" } as const;
  assertEquals(recoversAfterS(waiting), 120);
  assertEquals(recoversAfterS({ ...waiting, healthy: false }), undefined);
  assertEquals(recoversAfterS({ boot: BOOT, phase: "failed", reason: "RolledBack", healthy: true }), 120);
  assertEquals(recoversAfterS({ boot: BOOT, phase: "progressing", reason: "ContainerStarting" }), undefined);
});

pure("a deployment that downloads an image has recovered only if its containers run meanwhile", () => {
  const pulling = { boot: BOOT, phase: "progressing", reason: "Pulling" } as const;
  assertEquals(recoversAfterS(pulling), 120);
  assertEquals(recoversAfterS({ ...pulling, isStarting: true }), undefined);
});

pure("a deployment that downloads its first image does not serve yet", () => {
  const report = { phase: "progressing", reason: "Pulling", receivedAtMs: 0 } as const;
  assertEquals([[], ["old"]].map((ranWell) => isServing({ entry: entry(ranWell), report })), [false, true]);
});

pure("a deployment gets 15 minutes to recover, or a longer start period", () => {
  const limitS = (startPeriodS: number) =>
    recoveryLimitMs({ entry: entry([], startPeriodS), report: undefined }) / 1_000;
  assertEquals([0, 899, 900, 901].map(limitS), [900, 900, 900, 901]);
});
