import { assertEquals } from "@std/assert";
import { type FleetDeploymentStatus, fleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { DETAIL_MAX_CHARS } from "../../contracts/core/limits.ts";
import { Tally } from "../../fleet/rollout/tally.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { type DeploymentStatusFacts, nextDeploymentStatus } from "./deployment_status.ts";

const NOW_MS = Date.parse("2026-06-01T12:00:00.000Z");

function facts(changes: Partial<DeploymentStatusFacts> = {}): DeploymentStatusFacts {
  return {
    nowMs: NOW_MS,
    generation: 2,
    spec: deployment({ name: "web" }).spec,
    counts: { targets: 4, ready: 4, failed: 0, pending: 0, waiting: 0, due: 0 },
    placing: false,
    ...changes,
  };
}

function conditions(status: FleetDeploymentStatus): string[] {
  return (status.conditions ?? []).map(({ type, status, reason, message }) =>
    `${type} ${status} ${reason}: ${message}`
  );
}

Deno.test("the status is ready when all targets are ready", () => {
  const status = nextDeploymentStatus(undefined, facts());
  assertEquals(fleetDeploymentStatus(status, "status"), status);
  assertEquals([status.targets, status.ready, status.failed, status.pending, status.observedGeneration], [
    4,
    4,
    0,
    0,
    2,
  ]);
  assertEquals(conditions(status), [
    "Accepted True Accepted: the spec is understood",
    "Ready True AllReady: 4 of 4 targets are ready",
    "Progressing False NothingLeft: 0 pending",
    "Degraded False NoFailures: no target has failed",
    "Held False NotHeld: nothing holds the deployment",
  ]);
});

Deno.test("the status counts pending and failed targets", () => {
  const tally = new Tally();
  tally.add("d1", { outcome: { kind: "failed", atMs: 0, error: "x".repeat(DETAIL_MAX_CHARS) } });
  const status = nextDeploymentStatus(
    undefined,
    facts({
      counts: { targets: 6, ready: 1, failed: 2, pending: 3, waiting: 0, due: 3 },
      tally,
    }),
  );
  assertEquals(status.lastError?.length, DETAIL_MAX_CHARS);
  assertEquals(status.lastError?.slice(0, 6), "d1: xx");
  assertEquals(conditions(status).slice(1), [
    "Ready False NotAllReady: 1 of 6 targets are ready",
    "Progressing True Pending: 3 pending, 2 failed",
    "Degraded True DevicesFailed: 2 failed",
    "Held False NotHeld: nothing holds the deployment",
  ]);
});

Deno.test("the status is not ready while devices are being assigned", () => {
  const placing = nextDeploymentStatus(undefined, facts({ placing: true }));
  assertEquals(conditions(placing).slice(1, 3), [
    "Ready False Placing: 4 of 4 targets are ready, and placement is still in progress",
    "Progressing True Placing: 0 pending",
  ]);
  const nowhere = nextDeploymentStatus(
    undefined,
    facts({ counts: { targets: 0, ready: 0, failed: 0, pending: 0, waiting: 0, due: 0 } }),
  );
  assertEquals(conditions(nowhere)[1], "Ready False NoTargets: it is placed on no device");
});

Deno.test("an unsupported selector is reported, and a condition keeps its time", () => {
  const spec = { ...deployment({ name: "web" }).spec, targetSelector: { matchExpressions: {} } };
  const first = nextDeploymentStatus(undefined, facts({ spec }));
  assertEquals(
    conditions(first)[0],
    [
      "Accepted False MatchExpressionsUnsupported: targetSelector.matchExpressions is not supported:",
      "the deployment reaches no new device, and stays where it runs",
    ].join(" "),
  );
  const second = nextDeploymentStatus(first, facts({ spec, nowMs: NOW_MS + 60_000, generation: 3 }));
  assertEquals(second.conditions?.[0]?.lastTransitionTime, "2026-06-01T12:00:00.000Z");
  assertEquals(second.conditions?.[0]?.observedGeneration, 3);
});

Deno.test("a deployment that is not stable has run well once it is ready on a device an hour into its rollout", () => {
  const startedAt = new Date(NOW_MS).toISOString();
  const rollout = { identity: "0".repeat(64), rule: "AllAtOnce", startedAt, canaries: 0, canariesPassed: 0 } as const;
  const statusAfter = (ms: number, ready: number, previous?: FleetDeploymentStatus) =>
    nextDeploymentStatus(
      previous,
      facts({
        nowMs: NOW_MS + ms,
        counts: { targets: 4, ready, failed: 1 - ready, pending: 3, waiting: 0, due: 0 },
        unhealthy: 1 - ready,
        bestState: ready > 0 ? "up" : "down",
        given: { rollout },
      }),
    );
  const HOUR_MS = 3_600_000;
  const [early, late] = [statusAfter(HOUR_MS - 1, 1), statusAfter(HOUR_MS, 1)];
  assertEquals([early.hasRun, late.hasRun, statusAfter(HOUR_MS, 0).hasRun], [undefined, true, undefined]);

  const isOutAfter = (ms: number, previous: FleetDeploymentStatus) =>
    statusAfter(ms, 0, previous).outageSince !== undefined;
  assertEquals(isOutAfter(2 * HOUR_MS, late), true);
  // The operator writes no status while nothing happens, so the last one can be from the first hour.
  assertEquals([isOutAfter(HOUR_MS - 1, early), isOutAfter(48 * HOUR_MS, early)], [false, true]);
  assertEquals(isOutAfter(48 * HOUR_MS, statusAfter(HOUR_MS - 1, 0, early)), false);
});
