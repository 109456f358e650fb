import { assert, assertEquals } from "@std/assert";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { ARTIFACT, release } from "../../testing/samples/operator_samples.ts";
import { DEVICE_INFO_SETTLE_MS, type IntentFacts } from "../releases/attempt.ts";
import { releaseTarget } from "../releases/desired_release.ts";
import type { Gate } from "../rollout/gate.ts";
import { DAMAGE_SHOWN_MS } from "./damage.ts";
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

const { releaseIdentity: _, ...ANONYMOUS } = COMPLETE;
const STAND_IN = { ...ANONYMOUS, attemptId: "00000000-0000-4000-8000-000000000002" };
const RUNNING = { agentVersion: "1.1.0", step: "ready", binarySha256: ARTIFACT.sha256 } as const;
const STARTING = { agentVersion: "1.0.0", step: "device-info" } as const;
const READY = { agentVersion: "1.0.0", step: "ready" } as const;

interface Circumstances {
  readonly revision?: number;
  readonly afterMs?: number;
  readonly version?: string;
  readonly paused?: boolean;
  readonly gate?: Gate;
  readonly hasNoUpdater?: boolean;
  readonly intent?: IntentFacts;
}

/** Plans one device again and again, each time from the status that the last plan gave it. */
function planner(revision: number) {
  let status: DeviceStatus | undefined;
  return (
    info: Pick<InfoReport, "agentVersion" | "step" | "binarySha256">,
    upgrade: UpgradeStatusReport | null,
    now: Circumstances = {},
  ): DevicePlan => {
    const { paused = false, version = "1.1.0" } = now;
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
          ...!now.hasNoUpdater && { updater: { version: "1.0.0", capabilities: ["https"] } },
          receivedAtMs: START_MS + (now.afterMs ?? 0),
        },
        heartbeat: { receivedAtMs: START_MS },
        intent: now.intent ?? null,
        upgrade,
        malformed: [],
        idIsShared: false,
        groups: ["edge"],
      },
      {
        releases: [release({ name: "agent", revision: now.revision ?? revision, version, paused })],
        unreadable: new Set(),
        gate: () => now.gate ?? "open",
      },
      BOUNDS,
    );
    status = plan.status;
    return plan;
  };
}

Deno.test("planDevice() does not reinstall an agent that root replaced, until the release is retried", () => {
  for (const [revision, blamed] of [[1, COMPLETE], [2, COMPLETE], [1, STAND_IN]] as const) {
    const plan = planner(revision);
    assertEquals(plan({ agentVersion: "1.1.0", step: "ready" }, COMPLETE).status.desiredReason, "UpToDate");
    const failed = { ...blamed, ...REPAIR, phase: "failed" } as const;
    const plans = [
      plan(STARTING, COMPLETE),
      plan(STARTING, { ...failed, phase: "rolling-back" }),
      plan(READY, { ...failed, phase: "rolling-back" }),
      plan(READY, failed),
      plan(READY, failed),
    ];
    assertEquals(plans.map(({ attempt }) => attempt), Array(5).fill(null));
    assertEquals(plans.at(-1)?.status.desiredReason, "RolledBack");
    assert(plan(READY, failed, { revision: revision + 1 }).attempt !== null);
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

Deno.test("planDevice() respects a repair, whichever reports it sees and whatever held the device up meanwhile", () => {
  const earlier = { ...COMPLETE, targetVersion: "1.0.0", artifactSha256: "0".repeat(64), releaseIdentity: "earlier" };
  // Installed by the operator; by install.sh; by install.sh after an upgrade.
  for (const [last, blamed] of [[COMPLETE, COMPLETE], [null, STAND_IN], [earlier, STAND_IN]] as const) {
    const failed = { ...blamed, ...REPAIR, phase: "failed" } as const;
    const rollingBack = { ...failed, phase: "rolling-back" } as const;
    const sights = [
      [STARTING, last, { hasNoUpdater: true }],
      [STARTING, last, { paused: true }],
      [STARTING, last, { gate: "Queued" }],
      [STARTING, last, {}],
      [STARTING, rollingBack, {}],
      [READY, rollingBack, {}],
    ] as const;
    for (let seen = 0; seen < 2 ** sights.length; seen++) {
      const plan = planner(1);
      plan(RUNNING, last);
      for (const [info, upgrade, now] of sights.filter((_, index) => seen & 1 << index)) {
        assertEquals(plan(info, upgrade, now).attempt, null, `after ${last?.targetVersion}, ${seen.toString(2)}`);
      }
      const { attempt, status } = plan(READY, failed);
      assertEquals([attempt, status.desiredReason, status.conditions], [null, "RolledBack", undefined]);
    }
  }
});

Deno.test("planDevice() waits for a repair's report although it never saw the upgrade finish", () => {
  assertEquals(planner(1)(STARTING, COMPLETE).attempt, null);
});

Deno.test("planDevice() withdraws an attempt that a late report of a repair has overtaken, but not a retry", () => {
  const plan = planner(1);
  const intentOf = ({ attempt }: DevicePlan): IntentFacts => {
    assert(attempt !== null);
    return { revision: 2, attempt: { ...attempt, attemptId: "again", artifactSha256: ARTIFACT.sha256 } };
  };
  plan(RUNNING, COMPLETE);
  plan(STARTING, COMPLETE);
  const intent = intentOf(plan(STARTING, COMPLETE, { afterMs: DEVICE_INFO_SETTLE_MS }));
  const failed = { ...COMPLETE, ...REPAIR, phase: "failed" } as const;
  const late = plan(STARTING, { ...failed, phase: "rolling-back" }, { intent });
  assertEquals([late.withdraw, late.status.desiredReason], [true, "RolledBack"]);
  const retry = intentOf(plan(READY, failed, { revision: 2 }));
  const retried = plan(READY, failed, { revision: 2, intent: retry });
  assertEquals([retried.withdraw, retried.status.desiredReason], [false, "Pending"]);
});

Deno.test("planDevice() does not let the restarts of a crashing agent put off its attempt for ever", () => {
  const installed = planner(1);
  installed(RUNNING, null);
  const crashing = { agentVersion: "1.1.0", step: "device-info" } as const;
  assertEquals(installed(crashing, null, { version: "1.2.0" }).attempt?.targetVersion, "1.2.0");

  const reflashed = planner(1);
  reflashed(RUNNING, COMPLETE);
  const starts = [0, 30_000, 60_000].map((afterMs) => reflashed(STARTING, COMPLETE, { afterMs }));
  assertEquals(starts.map(({ attempt }) => attempt?.targetVersion), [undefined, undefined, "1.1.0"]);
});

Deno.test("planDevice() does not prolong the wait for a repair's report when the broker's clock is set back", () => {
  const plan = planner(1);
  plan(RUNNING, COMPLETE);
  assertEquals(plan(STARTING, COMPLETE, { afterMs: 86_400_000 }).status.desiredReason, "Pending");
  assertEquals(plan(STARTING, COMPLETE).attempt?.targetVersion, "1.1.0");
});

Deno.test("planDevice() lets a retry follow a repair during the switch, and a repair that lifts a quarantine", () => {
  const plan = planner(1);
  const chosen = { ...COMPLETE, ...REPAIR, failureClass: "environment" } as const;
  assertEquals(plan(STARTING, { ...chosen, phase: "rollback-failed" }).status.desiredReason, "Quarantined");
  const failed = { ...chosen, phase: "failed" } as const;
  const { attempt, status } = plan(READY, failed);
  assertEquals([attempt, status.desiredReason], [null, "RolledBack"]);
  assertEquals(plan(READY, failed, { revision: 2 }).attempt?.releaseRevision, 2);
});

const DAMAGE = { ...REPAIR, reason: "AgentDamaged", failureClass: "environment", error: "it was damaged" } as const;

Deno.test("planDevice() installs a release again once the updater has replaced its damaged agent", () => {
  const attempt = { attemptId: COMPLETE.attemptId ?? "", targetVersion: "1.1.0", artifactSha256: ARTIFACT.sha256 };
  const carried = { revision: 1, attempt: { ...attempt, releaseIdentity: COMPLETE.releaseIdentity ?? "" } };
  for (const [blamed, now] of [[COMPLETE, { intent: carried }], [COMPLETE, {}], [STAND_IN, {}]] as const) {
    const plan = planner(1);
    plan(RUNNING, COMPLETE, now);
    const { attempt, status, statusFirst } = plan(READY, { ...blamed, ...DAMAGE, phase: "failed" }, now);
    assertEquals([attempt?.targetVersion, status.desiredReason, statusFirst], ["1.1.0", "Pending", true]);
    assertEquals([status.failedIdentities, status.notRetried], [[], undefined]);
  }
});

Deno.test("planDevice() shows a damaged agent for three days, whether or not another attempt follows", () => {
  const failed = { ...COMPLETE, ...DAMAGE, phase: "failed" } as const;
  for (const [info, upgrade] of [[RUNNING, STAND_IN], [READY, failed]] as const) {
    const plan = planner(1);
    plan(READY, failed);
    const shown = [-1, 0, 1].map((ms) => plan(info, upgrade, { afterMs: DAMAGE_SHOWN_MS + ms }).status);
    assertEquals(shown.map(({ conditions }) => conditions?.[0]?.message), ["it was damaged", undefined, undefined]);
    assertEquals(shown[0]?.earlierFailures, undefined);
  }
});
