/**
 * Lists the devices of a task run by state, such as those that failed. It combines the run's stored list of targets
 * with the devices' reports.
 *
 * @module
 */
import type { SystemUpgradeStatus, SystemUpgradeSummary } from "../../contracts/updater/system_upgrade.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { type Column, toned } from "../display/blocks.ts";
import { ageOf } from "../display/format.ts";
import { reportedValue, type TaskOnDevices, type TaskPlan, type TaskTargetDocuments } from "../ports/fleet_access.ts";
import { lateFromMs } from "./run_record.ts";
import { workloadOf } from "./registry.ts";
import { TASK_TARGET_STATES, type TaskTargetState, taskTargetState } from "./targets.ts";

export const TASK_PHASE_NAMES = ["targets", "canaries", "released", ...TASK_TARGET_STATES, "left-out"];

/** A device in the listing of a task run. The run either targets the device or has excluded it. */
interface TaskDevice extends TaskTargetDocuments {
  readonly deviceId: string;
  readonly isCanary: boolean;
  readonly state: TaskTargetState | "left-out";
  /** Why the device was left out. */
  readonly reason?: string;
}

const NO_DOCUMENTS: TaskTargetDocuments = { hasIntent: false, hadIntent: false, status: { kind: "absent" } };

/** Lists the devices of a task run that are in the given `phase`, such as `failed`, in the plan's order. */
export function targetsOfRun(run: TaskRun, plan: TaskPlan, found: TaskOnDevices["found"], phase: string) {
  const { metadata: { uid: runId }, status: { completedAt, released = 0 } = {} } = run;
  const endMs = lateFromMs({ completedAt, expiresAt: plan.manifest.expiresAt });
  const target = (deviceId: string, isCanary: boolean): TaskDevice => {
    const documents = found.get(deviceId) ?? NO_DOCUMENTS;
    const { hadIntent, hasIntent, status } = documents;
    // Work out whether the device was told to start. Its intent (the NATS document that offers the upgrade) proves
    // that, and so does the intent's deletion marker. But both can expire while the task still exists. So also check
    // `released`, the number of devices told to start. A canary was told if that number covers all canaries, and any
    // other device if it covers all targets.
    const waveEnd = isCanary ? plan.canaries.length : plan.manifest.targets;
    const wasReleased = hasIntent || hadIntent || released >= waveEnd;
    const reported = status.kind === "value" ? status : null;
    const state = taskTargetState(
      workloadOf(run.spec),
      { deviceId, runId, hasIntent, wasReleased, status: reported },
      endMs,
    );
    return { ...documents, deviceId, isCanary, state };
  };
  const all = [...plan.canaries.map((id) => target(id, true)), ...plan.others.map((id) => target(id, false))];
  return all.filter((target) => isInPhase(target, phase, run));
}

export function leftOutOfRun(leftOut: TaskOnDevices["leftOut"]): TaskDevice[] {
  return (leftOut ?? []).map(({ id, isCanary, reason }) => ({
    ...NO_DOCUMENTS,
    deviceId: id,
    isCanary,
    state: "left-out",
    reason,
  }));
}

export function isInPhase({ isCanary, state }: TaskDevice, phase: string, { status }: TaskRun): boolean {
  if (phase === "targets") return true;
  if (phase === "canaries") return isCanary;
  if (phase === "released") return state !== "waiting";
  // After a missed deadline, the operator counts as failed every device that was told to start and did not succeed.
  const missedDeadline = status?.reason === "DeadlineExceeded" || status?.reason === "CanaryTimedOut";
  if (phase === "failed" && missedDeadline) return state !== "waiting" && state !== "succeeded";
  return state === phase;
}

export function reasonOf({ status, reason }: TaskDevice): string | undefined {
  return reportedValue(status)?.reason ?? reason;
}

const STATE_TONES = {
  waiting: "faint",
  withdrawn: "faint",
  unanswered: "busy",
  running: "busy",
  succeeded: "good",
  failed: "bad",
  late: "bad",
  "left-out": "faint",
} as const;

export function taskDeviceColumns<T extends TaskDevice>(liveness: Column<T>[], nowMs: number): Column<T>[] {
  return [
    { title: "CANARY", optional: 4, cell: ({ isCanary }) => isCanary ? "yes" : undefined },
    ...liveness,
    { title: "STATE", cell: ({ state }) => toned(state, STATE_TONES[state]) },
    {
      title: "PHASE",
      optional: 1,
      cell: ({ status }) => status.kind === "unreadable" ? toned("unreadable", "bad") : reportedValue(status)?.phase,
    },
    { title: "REASON", cell: reasonOf },
    { title: "SINCE", optional: 2, cell: ({ status }) => ageOf(reportedValue(status)?.updatedAt, nowMs) },
    { title: "PACKAGES", optional: 5, cell: ({ status }) => packageCounts(reportedValue(status)?.summary) },
    {
      title: "DETAIL",
      cuttable: true,
      hasErrors: true,
      cell: ({ status }) => status.kind === "unreadable" ? status.problem : detailOf(reportedValue(status)),
    },
  ];
}

/**
 * Returns a device's error, or else its detail, such as that the packages are on trial. An unfinished upgrade adds the
 * updater's warning that the device might not boot (`bootRisk`), which may explain why a device never comes back.
 */
function detailOf({ completedAt, detail, error, summary }: Partial<SystemUpgradeStatus> = {}): string | undefined {
  const risk = completedAt === undefined && summary?.bootRisk && `boot risk: ${summary.bootRisk}`;
  return error ?? ([detail, risk].filter(Boolean).join("; ") || undefined);
}

/** Counts the packages that were upgraded, removed and kept back, such as `41, -1, 2 kept`. */
function packageCounts({ upgraded, removed, kept, undone }: SystemUpgradeSummary = {}): string | undefined {
  if (undone) return "undone";
  if (upgraded === undefined) return undefined;
  return `${upgraded.count}${removed?.count ? `, -${removed.count}` : ""}${kept?.count ? `, ${kept.count} kept` : ""}`;
}
