/**
 * Walks the closed lists of states. Each entry must be named here as healthy, or must show in the report.
 *
 * @module
 */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { Blockers } from "../../agent/reporting/heartbeat.ts";
import type { AgentReleaseSpec, AgentReleaseStatus } from "../../contracts/releases/agent_release.ts";
import { isTerminalPhase, UPGRADE_PHASES } from "../../contracts/releases/agent_upgrade.ts";
import { BLOCKED_CAUSES, DEFER_REASONS } from "../../contracts/devices/device_blockers.ts";
import { type DeviceStatus, LIVENESS } from "../../contracts/membership/device_resource.ts";
import type { FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { READINESS_STEPS } from "../../contracts/devices/readiness.ts";
import type { Condition } from "../../contracts/resources/resource.ts";
import { HOLD_REASONS } from "../../contracts/rollouts/rollout_record.ts";
import { TASK_RUN_REASONS } from "../../contracts/tasks/task_run.ts";
import { SKIP_REASONS, type TaskScheduleStatus } from "../../contracts/tasks/task_schedule.ts";
import { UPGRADE_REASONS } from "../../contracts/releases/upgrade_reasons.ts";
import {
  ago,
  FLEET_NOW_MS,
  MemoryFleet,
  sampleDeviceStatus,
  sampleReleaseStatus,
} from "../../testing/fleetctl/memory_fleet.ts";
import {
  addDevices,
  addRun,
  conditionSince,
  MINUTE_MS,
  silentFor,
  target,
} from "../../testing/fleetctl/troubled_fleet.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { digest } from "../../testing/samples/operator_samples.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { CONDITION_REASONS, CONDITIONS_OF_KIND } from "../resources/conditions.ts";
import { deploymentState } from "../deployments/kind.ts";
import { DESIRED_REASONS } from "../releases/attempt.ts";
import { releaseState } from "../releases/kind.ts";
import { holdRule } from "../rollout/holds.ts";
import type { Finding } from "./finding.ts";
import { readFleetView } from "./read_view.ts";
import { DEPLOYMENT_VERDICTS, RELEASE_VERDICTS } from "./resource_health.ts";

const NEWER = "FromTheFuture";
type Fill = (fleet: MemoryFleet) => Promise<unknown>;

async function findingsOf(fill: Fill): Promise<readonly Finding[]> {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "fine", 1);
  await fill(fleet);
  return checkedReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS).findings;
}

async function codesOf(fill: Fill): Promise<string> {
  return (await findingsOf(fill)).map(({ code }) => code).join(" ");
}

/** Each state that is not healthy must give exactly one finding, which can wait. */
async function walk<State extends string>(
  states: readonly State[],
  healthy: readonly NoInfer<State>[],
  fill: (state: State) => Fill,
): Promise<void> {
  for (const state of states) {
    const findings = await findingsOf(fill(state));
    const message = `${state}: ${findings.map(({ code }) => code)}`;
    assertEquals(findings.map(({ urgent }) => urgent), healthy.includes(state) ? [] : [false], message);
  }
}

/** Five of them, so that one finding stands for several devices. */
function devices(status: Partial<DeviceStatus>): Fill {
  return (fleet) => addDevices(fleet, "d", 5, status);
}

function condition(type: string, reason: string, status: Condition["status"] = "True"): Condition {
  return { ...conditionSince(type, status, 1), reason };
}

Deno.test("every liveness, startup step and blocked cause is healthy or reported", async () => {
  await walk(LIVENESS, ["Online"], (liveness) => devices({ liveness, livenessSince: ago(0) }));
  await walk(READINESS_STEPS, ["ready"], (step) => devices({ step }));
  await walk(READINESS_STEPS, [], (step) => devices({ step, blocked: "it does not answer" }));
  // A server that has gone back cannot wait. `problems_test.ts` has that cause.
  await walk([...BLOCKED_CAUSES.filter((cause) => cause !== "server-went-back"), NEWER], [], (cause) => {
    const blockers = new Blockers();
    blockers.set(cause as "disk", "it does not work");
    return devices({ blocked: blockers.text() ?? "" });
  });
});

Deno.test("every reason of a device is healthy or reported once, with or without its release", async () => {
  const waiting = [
    "Pending",
    "Upgrading",
    "Queued",
    "WaitingForCanaries",
    "WaitingForWave",
    "Paused",
    "ReleaseHeld",
  ] as const;
  const healthy = ["UpToDate", "NoRelease", "OnHold", "Retired", ...waiting] as const;
  const all = [...DESIRED_REASONS, NEWER];
  await walk(all, healthy, (reason) => devices(target(reason, 90)));
  await walk(all, healthy, (reason) => async (fleet) => {
    await fleet.release("agent", {}, sampleReleaseStatus());
    await devices(target(reason, 90))(fleet);
  });
});

Deno.test("every deferral and condition of a device is healthy or reported", async () => {
  await walk(
    [...DEFER_REASONS, NEWER],
    ["UpdaterBusy", "OnHold"],
    (reason) => devices({ conditions: [condition("UpgradeDeferred", reason)] }),
  );
  for (const type of CONDITIONS_OF_KIND.Device) {
    const codes = await codesOf(devices({ conditions: [condition(type, "DiskLow")] }));
    assert(codes !== "UnknownState", `${type} has no verdict`);
  }
  await walk(
    [...Object.keys(CONDITION_REASONS), NEWER],
    ["OnHold", "AgentReplaced"],
    (type) => devices({ conditions: [condition(type, NEWER)] }),
  );
});

Deno.test("every phase of an upgrade is reported once it lasts, and so is every reason of a failure", async () => {
  const inPhase = (phase: (typeof UPGRADE_PHASES)[number], minutes: number, reason = "Internal") => {
    const at = ago(minutes * MINUTE_MS);
    const state = phase === "failed" ? "Failed" : phase === "rollback-failed" ? "Quarantined" : "Upgrading";
    const upgrade = { phase, reason, startedAt: at, updatedAt: at };
    return devices({ ...target(state), livenessSince: at, upgrade });
  };
  await walk(UPGRADE_PHASES.filter((phase) => !isTerminalPhase(phase)), UPGRADE_PHASES, (phase) => inPhase(phase, 60));
  await walk(UPGRADE_PHASES, ["complete"], (phase) => inPhase(phase, 61));
  await walk([...UPGRADE_REASONS, NEWER], [], (reason) => inPhase("failed", 1, reason));
});

Deno.test("a device with several symptoms of one fault is reported once", async () => {
  const { updaterVersion: _, ...withoutUpdater } = sampleDeviceStatus();
  const stuck = { step: "podman", blocked: "Cannot reach Podman", restartingSince: ago(0) } as const;
  const cases: [DeviceStatus | undefined, string][] = [
    [undefined, "DevicesNeverSeen"],
    [sampleDeviceStatus({ restartingSince: ago(0) }), "AgentsRestarting"],
    [sampleDeviceStatus({ clockWrong: true }), "ClocksWrong"],
    [sampleDeviceStatus({ diskNearlyFull: true }), "DisksNearlyFull"],
    [sampleDeviceStatus({ diskNearlyFull: true, fullDisks: ["/var"] }), "DisksFull"],
    [sampleDeviceStatus({ memoryLow: true }), "MemoryLow"],
    [sampleDeviceStatus({ tooHot: true }), "DevicesHot"],
    [sampleDeviceStatus({ tooHot: true, ...silentFor(1) }), "DevicesSilent"],
    [sampleDeviceStatus(stuck), "AgentsNotReady"],
    [sampleDeviceStatus({ ...stuck, fullDisks: ["/var"] }), "DisksFull"],
    [sampleDeviceStatus({ ...stuck, fullDisks: ["/var"], ...silentFor(1) }), "DevicesSilent"],
    [sampleDeviceStatus({ ...stuck, step: "updater" }), "UpdatersUnreachable"],
    [sampleDeviceStatus({ ...target("Quarantined"), blocked: "updater: refuses" }), "DevicesQuarantined"],
    [{ ...withoutUpdater, ...target("UpdaterUnavailable"), blocked: "updater: no answer" }, "UpdatersUnreachable"],
    [{ ...withoutUpdater, blocked: "updater: no answer", conditions: [condition("OnHold", "OnDevice")] }, ""],
  ];
  for (const [status, expected] of cases) {
    assertEquals(await codesOf((fleet) => fleet.device("d", ["edge"], status)), expected);
  }
  const [finding] = await findingsOf((fleet) => addDevices(fleet, "d", 7, stuck));
  assertEquals(finding?.what, "The agent is not ready on 7 devices: d-1, d-2, d-3, d-4, d-5 and 2 more");
  assertStringIncludes(finding?.why[0] ?? "", "d-1: waiting at step podman: Cannot reach Podman");
});

const ROLLOUT = {
  identity: digest("a"),
  rule: "CanariesFirst",
  startedAt: ago(0),
  canaries: 1,
  canariesPassed: 0,
} as const;

Deno.test("every state of a release is healthy or reported", async () => {
  const held = (reason: string) => ({ targets: 1, rollout: { ...ROLLOUT, hold: { id: "1", reason, message: "why" } } });
  const samples: Record<keyof typeof RELEASE_VERDICTS, [Partial<AgentReleaseStatus>?, Partial<AgentReleaseSpec>?]> = {
    New: [],
    NotAccepted: [{ conditions: [condition("Accepted", "MatchExpressionsUnsupported", "False")] }],
    Conflict: [{ conditions: [condition("Conflict", "PriorityTie")] }],
    NoTargets: [{}],
    Complete: [{ targets: 1, current: 1 }],
    Soaking: [{ targets: 1, current: 1, rollout: ROLLOUT }],
    Dying: [{ targets: 1, current: 1, rollout: { ...ROLLOUT, dying: 1 } }],
    Paused: [{ targets: 1 }, { paused: true }],
    Held: [held("CanaryFailed")],
    Canaries: [{ targets: 1, rollout: ROLLOUT }],
    Upgrading: [{ targets: 1, upgrading: 1 }],
    Waiting: [{ targets: 1 }],
    Stuck: [{ targets: 1, failed: 1 }],
  };
  for (const state of Object.keys(RELEASE_VERDICTS) as (keyof typeof samples)[]) {
    const [status, spec] = samples[state];
    const codes = await codesOf(async (fleet) => {
      await fleet.release("agent", spec, status && sampleReleaseStatus(status));
      assertEquals((await fleet.store.list("AgentRelease")).map(releaseState), [state]);
      if (state === "Stuck") await addDevices(fleet, "d", 1, target("Failed"));
      if (state === "Waiting") await addDevices(fleet, "d", 1, target("Pending"));
    });
    assertEquals(
      codes === "",
      ["NoTargets", "Complete", "Soaking", "Canaries", "Upgrading"].includes(state),
      `${state}: ${codes}`,
    );
  }
  await walk(
    [...HOLD_REASONS, NEWER].filter((reason) => !holdRule({ reason })?.isUrgent),
    [],
    (reason) => (fleet) => fleet.release("a", {}, sampleReleaseStatus(held(reason))),
  );
});

Deno.test("every state of a deployment is healthy or reported", async () => {
  const samples: Record<Exclude<keyof typeof DEPLOYMENT_VERDICTS, "RemovalPending">, Partial<FleetDeploymentStatus>> = {
    New: { observedGeneration: 0 },
    NotAccepted: { conditions: [condition("Accepted", "MatchExpressionsUnsupported", "False")] },
    Placing: { conditions: [condition("Ready", "Placing", "False")] },
    NoTargets: { targets: 0 },
    Ready: { ready: 1 },
    Pending: { pending: 1 },
    Degraded: { failed: 1 },
    Soaking: { ready: 1, rollout: ROLLOUT },
    Dying: { ready: 1, rollout: { ...ROLLOUT, dying: 1 } },
    Canaries: { pending: 1, rollout: ROLLOUT },
    Paused: { pending: 1, waiting: 1 },
    Held: { pending: 1, rollout: { ...ROLLOUT, hold: { id: "1", reason: "CanaryFailed", message: "why" } } },
  };
  const states = Object.keys(samples) as (keyof typeof samples)[];
  await walk(states, ["Placing", "Ready", "Pending", "Soaking", "Canaries"], (state) => async (fleet) => {
    const status = { targets: 1, ready: 0, failed: 0, pending: 0, observedGeneration: 1, ...samples[state] };
    await fleet.deployment("web", { paused: state === "Paused" }, status);
    assertEquals((await fleet.store.list("FleetDeployment")).map(deploymentState), [state]);
  });
});

Deno.test("a removal that waits is urgent from its first second", async () => {
  const retained = { devices: 1, generation: 1, removeAt: ago(-3_600_000) };
  const status = { targets: 0, ready: 0, failed: 0, pending: 0, observedGeneration: 1, retained };
  const findings = await findingsOf((fleet) => fleet.deployment("web", {}, status));
  assertEquals(findings.map(({ code, since, urgent }) => [code, urgent, since]), [["RemovalPending", true, ago(0)]]);
});

Deno.test("every reason of a run and of a skipped tick is healthy or reported", async () => {
  await walk(TASK_RUN_REASONS, ["CanariesReleased", "AllReleased", "AllSucceeded"], (reason) => async (fleet) => {
    const isPlanning = reason === "WaitingForGroups" || reason === "PlanNotWritten";
    const isRunning = reason.endsWith("Released");
    const phase = isPlanning ? "Planning" : isRunning ? "Running" : reason === "AllSucceeded" ? "Complete" : "Failed";
    await addRun(fleet, "fine", ["accepted"], 1, {
      phase,
      reason,
      ...!isPlanning && !isRunning && { completedAt: ago(0) },
    });
  });
  const schedule = (status: TaskScheduleStatus): Fill => async ({ store }) => {
    const spec = { schedule: { daily: { at: "02:00" } }, template: runSpec() };
    const created = await store.create("TaskSchedule", { name: "nightly", labels: {}, spec });
    assert(created.ok);
    await store.replaceStatus("TaskSchedule", "nightly", status, created.resource.metadata.resourceVersion);
  };
  await walk(
    [...SKIP_REASONS, NEWER],
    ["Suspended"],
    (reason) => schedule({ nextTick: ago(-1), lastSkipped: { dueAt: ago(1), manual: false, reason, message: "why" } }),
  );
  assertEquals(await codesOf(schedule({ observedGeneration: 1 })), "ScheduleLate");
});

Deno.test("a resource with a condition or a reason from a newer operator is reported", async () => {
  for (const unknown of [condition(NEWER, "AllCurrent"), condition("Ready", NEWER)]) {
    const status = sampleReleaseStatus({ conditions: [unknown] });
    assertEquals(await codesOf((fleet) => fleet.release("agent", {}, status)), "UnknownState");
  }
});
