import { assert, assertEquals } from "@std/assert";
import type { DeviceStatus } from "../../contracts/device_resource.ts";
import { API_VERSION } from "../../contracts/resource.ts";
import { ARTIFACT, release } from "../../testing/samples/operator_samples.ts";
import { DEVICE_INFO_SETTLE_MS } from "../releases/attempt.ts";
import { releaseTarget } from "../releases/desired_release.ts";
import { type DevicePlan, type InfoReport, planDevice, type UpgradeStatusReport } from "./device_plan.ts";

const START_MS = Date.parse("2026-11-30T08:00:00.000Z");
const BOUNDS = { heartbeatIntervalMs: 30_000, staleAfterMs: 90_000, lostAfterMs: 900_000 };
const FIRST = release({ name: "agent" });

const COMPLETE: UpgradeStatusReport = {
  attemptId: "00000000-0000-4000-8000-000000000001",
  targetVersion: "1.1.0",
  artifactSha256: ARTIFACT.sha256,
  releaseIdentity: releaseTarget(FIRST, "x86_64", "script")?.identity ?? "",
  phase: "complete",
  rolledBack: false,
  startedAtMs: START_MS - 3_600_000,
  receivedAtMs: START_MS - 3_600_000,
};
const REPAIR = {
  reason: "RepairRequested",
  failureClass: "version",
  rolledBack: true,
  receivedAtMs: START_MS,
} as const;

/** Plans one device again and again, each time from the status that the last plan gave it. */
function planner(revision: number) {
  let status: DeviceStatus | undefined;
  return (
    info: Pick<InfoReport, "agentVersion" | "step">,
    upgrade: UpgradeStatusReport,
    now: { readonly revision?: number; readonly afterMs?: number; readonly version?: string } = {},
  ): DevicePlan => {
    const metadata = { ...FIRST.metadata, name: "d1" };
    const plan = planDevice(
      {
        nowMs: START_MS + (now.afterMs ?? 0),
        watchedSinceMs: START_MS,
        device: { apiVersion: API_VERSION, kind: "Device", metadata, spec: { groups: [] }, ...status && { status } },
        info: {
          ...info,
          arch: "x86_64",
          form: "script",
          os: { name: "debian", version: "12", kernel: "6.1" },
          updater: { version: "1.0.0", capabilities: ["https"] },
          receivedAtMs: START_MS,
        },
        heartbeat: { receivedAtMs: START_MS },
        intent: null,
        upgrade,
        malformed: [],
        idIsShared: false,
        groups: ["edge"],
      },
      {
        releases: [release({ name: "agent", revision: now.revision ?? revision, version: now.version ?? "1.1.0" })],
        unreadable: new Set(),
      },
      BOUNDS,
    );
    status = plan.status;
    return plan;
  };
}

Deno.test("planDevice() does not reinstall an agent that root replaced, until the release is retried", () => {
  const { releaseIdentity: _, ...anonymous } = COMPLETE;
  const standIn = { ...anonymous, attemptId: "00000000-0000-4000-8000-000000000002" };
  for (const [revision, blamed] of [[1, COMPLETE], [2, COMPLETE], [1, standIn]] as const) {
    const plan = planner(revision);
    assertEquals(plan({ agentVersion: "1.1.0", step: "ready" }, COMPLETE).status.desiredReason, "UpToDate");
    const [starting, ready] = [{ agentVersion: "1.0.0", step: "device-info" }, {
      agentVersion: "1.0.0",
      step: "ready",
    }] as const;
    const failed = { ...blamed, ...REPAIR, phase: "failed" } as const;
    const plans = [
      plan(starting, COMPLETE),
      plan(starting, { ...failed, phase: "rolling-back" }),
      plan(ready, { ...failed, phase: "rolling-back" }),
      plan(ready, failed),
      plan(ready, failed),
    ];
    assertEquals(plans.map(({ attempt }) => attempt), Array(5).fill(null));
    assertEquals(plans.at(-1)?.status.desiredReason, "RolledBack");
    assert(plan(ready, failed, { revision: revision + 1 }).attempt !== null);
  }
});

Deno.test("planDevice() upgrades a reflashed device once its agent is READY, or has had time to report", () => {
  for (const [step, afterMs] of [["ready", 0], ["podman", DEVICE_INFO_SETTLE_MS]] as const) {
    const plan = planner(1);
    plan({ agentVersion: "1.1.0", step: "ready" }, COMPLETE);
    const { attempt, recheckAtMs } = plan({ agentVersion: "1.0.0", step: "podman" }, COMPLETE);
    assertEquals([attempt, recheckAtMs], [null, START_MS + DEVICE_INFO_SETTLE_MS]);
    assertEquals(plan({ agentVersion: "1.0.0", step }, COMPLETE, { afterMs }).attempt?.targetVersion, "1.1.0");
  }
});

Deno.test("planDevice() sends an undo at once to an agent that keeps restarting before it reports READY", () => {
  const plan = planner(1);
  plan({ agentVersion: "1.1.0", step: "ready" }, COMPLETE);
  const { attempt } = plan({ agentVersion: "1.1.0", step: "device-info" }, COMPLETE, { version: "1.0.0" });
  assertEquals(attempt?.targetVersion, "1.0.0");
});
