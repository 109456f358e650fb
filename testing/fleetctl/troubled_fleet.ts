/**
 * Fills a {@link MemoryFleet} with devices and runs that are in trouble, for the tests of findings.
 *
 * @module
 */
import { BUCKETS, runKey, systemUpgradeKey } from "../../contracts/buckets.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { Condition } from "../../contracts/resources/resource.ts";
import type { HoldReason, RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import type { SystemUpgradePhase } from "../../contracts/updater/system_upgrade.ts";
import type { TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import { leftOutDocuments, planDocuments } from "../../fleet/tasks/plan.ts";
import { ago, FLEET_NOW_MS, type MemoryFleet, sampleDeviceStatus } from "./memory_fleet.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../scripted/scripted_system.ts";
import { digest } from "../samples/operator_samples.ts";
import { RUN_ID, runSpec } from "../samples/task_samples.ts";
import { rolloutHistoryKey } from "../../contracts/history/history_records.ts";
import type { StagedKind } from "../../fleet/ports/resource_store.ts";
import { recordOf } from "../../fleet/rollout/rollout_history.ts";
import { Tally } from "../../fleet/rollout/tally.ts";
import { release } from "../samples/operator_samples.ts";

export const MINUTE_MS = 60_000;

export function conditionSince(type: string, status: Condition["status"], minutes: number): Condition {
  return { type, status, reason: "Sample", message: "the cause", lastTransitionTime: ago(minutes * MINUTE_MS) };
}

export function heldRollout(reason: HoldReason): RolloutStatus {
  const hold = { id: "1", reason, device: "d1", message: "the cause" };
  const [identity, startedAt] = [digest("a"), ago(30 * MINUTE_MS)];
  return { identity, rule: "AllAtOnce", startedAt, openedAt: startedAt, canaries: 0, canariesPassed: 0, hold };
}

/** Stores the devices `<prefix>-1` and up. */
export async function addDevices(
  fleet: MemoryFleet,
  prefix: string,
  count: number,
  status: Partial<DeviceStatus> = {},
  labels: Record<string, string> = {},
): Promise<void> {
  for (let index = 1; index <= count; index++) {
    await fleet.device(`${prefix}-${index}`, ["edge"], sampleDeviceStatus(status), labels);
  }
}

export function silentFor(minutes: number): Partial<DeviceStatus> {
  return { liveness: "Stale", livenessSince: ago(minutes * MINUTE_MS) };
}

/** A target of the release `agent` that reached its state some minutes ago. */
export function target(desiredReason: string, minutes = 10): Partial<DeviceStatus> {
  const status = { desiredRelease: "agent", desiredReason };
  const at = ago(minutes * MINUTE_MS);
  const attempt = { releaseName: "agent", targetVersion: "1.1.0", startedAt: at, updatedAt: at };
  if (desiredReason === "UpToDate") {
    return { ...status, agentVersion: "1.1.0", upgrade: { ...attempt, phase: "complete" } };
  }
  const quarantined = desiredReason === "Quarantined";
  if (!quarantined && desiredReason !== "RolledBack") return status;
  const failure = { reason: "ExitedBeforeReady", error: "cannot open /dev/ttyAMA0: permission denied" };
  return {
    ...status,
    quarantined,
    upgrade: { ...attempt, ...failure, phase: quarantined ? "rollback-failed" : "failed" },
  };
}

/**
 * Stores a run whose devices `<name>-1` and up reported these phases some minutes ago. The first is a canary.
 *
 * @param leftOut Reasons by device
 */
export async function addRun(
  fleet: MemoryFleet,
  name: string,
  phases: readonly (SystemUpgradePhase | "nothing")[],
  minutes: number,
  changes: Partial<TaskRunStatus> = {},
  leftOut: Readonly<Record<string, string>> = {},
): Promise<void> {
  const created = await fleet.store.create("TaskRun", { name, labels: {}, spec: runSpec({ deadlineSeconds: 21_600 }) });
  if (!created.ok) throw new Error(`Cannot create run ${name}: ${created.why}`);
  const { resourceVersion, uid: runId } = created.resource.metadata;
  const ids = phases.map((_, index) => `${name}-${index + 1}`);
  const excluded = Object.entries(leftOut).map(([id, reason]) => ({ id, isCanary: false, reason }));
  const { chunks, manifest } = planDocuments({
    run: created.resource,
    nonce: RUN_ID,
    targets: { canaries: ids.slice(0, 1), others: ids.slice(1), incapable: excluded.length },
    createdAtMs: FLEET_NOW_MS - 120 * MINUTE_MS,
    expiresAtMs: FLEET_NOW_MS + 240 * MINUTE_MS,
  });
  const lists = leftOutDocuments({ runId, nonce: RUN_ID, isPlanned: true }, excluded);
  for (const { bytes, key } of [...chunks, ...lists]) await (await fleet.bus.bucket(BUCKETS.taskPlan)).put(key, bytes);
  await fleet.reportAt(BUCKETS.taskPlan, runKey(runId), manifest, 0);
  for (const [index, phase] of phases.entries()) {
    if (phase === "nothing") continue;
    const attempt = { attemptId: runId, runId, deviceId: `${name}-${index + 1}` };
    const status = systemStatus(attempt, phase, phase === "succeeded" ? { firstHeartbeat: FIRST_HEARTBEAT } : {});
    await fleet.reportAt(
      BUCKETS.systemUpgradeStatus,
      systemUpgradeKey(attempt.deviceId, runId),
      status,
      minutes * MINUTE_MS,
    );
  }
  const count = (wanted: string) => phases.filter((phase) => phase === wanted).length;
  await fleet.store.replaceStatus("TaskRun", name, {
    phase: "Running",
    reason: "AllReleased",
    targets: ids.length,
    canaries: 1,
    released: ids.length,
    succeeded: count("succeeded"),
    failed: count("failed"),
    incapable: excluded.length,
    startedAt: manifest.createdAt,
    expiresAt: manifest.expiresAt,
    ...changes,
  }, resourceVersion);
}

/** The history's record of an earlier rollout that went well, which gives an undo somewhere to go. */
export function goodRollout(kind: StagedKind, name: string, uid: string) {
  const sample = recordOf({ resource: release({ name, version: "0.9.0" }), tally: new Tally(), startMs: 0 });
  const record = { ...sample, uid, generation: 1, good: true };
  return { key: rolloutHistoryKey(record, kind === "AgentRelease" ? "rollout" : "deployment-rollout"), record };
}

export async function addGoodRollout(fleet: MemoryFleet, kind: StagedKind, name: string): Promise<void> {
  const { key, record } = goodRollout(kind, name, (await fleet.store.get(kind, name))?.metadata.uid ?? "");
  await fleet.reportAt(BUCKETS.taskHistory, key, record, 0);
}
