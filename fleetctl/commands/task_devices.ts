/**
 * `fleetctl task devices`, which joins a task's stored plan with what its devices report.
 *
 * @module
 */
import type { Command } from "commander";
import { defined } from "../../contracts/defined.ts";
import { reason } from "../../contracts/formats.ts";
import type { SystemUpgradeSummary } from "../../contracts/system_upgrade.ts";
import type { TaskRun } from "../../contracts/task_run.ts";
import { type Column, toned } from "../../fleet/display/blocks.ts";
import { ageOf, counted } from "../../fleet/display/format.ts";
import { reportedValue, type TaskOnDevices, type TaskTargetDocuments } from "../../fleet/fleet_access.ts";
import { lateFromMs } from "../../fleet/tasks/history.ts";
import type { TaskPlan } from "../../fleet/tasks/plan.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { TASK_TARGET_STATES, type TaskTargetState, taskTargetState } from "../../fleet/tasks/targets.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { note, withProgress } from "../render/terminal.ts";
import { addDevicesCommand, checked, type DevicesOptions } from "./arguments.ts";
import { byName, type DeviceTarget, isSelected, notFound, printTargets } from "./listing.ts";
import type { CommandContext, CommandRunner } from "./runner.ts";

const HELP = `
Examples:
  fleetctl task devices upgrade-lab                 all targets, then the devices left out
  fleetctl task devices upgrade-lab --phase failed  the failures, with their reasons
  fleetctl task devices upgrade-lab --reason DiskFull -o name | xargs fleetctl describe

Phases:
  targets     all targets
  canaries    targets that go first
  waiting     the upgrade has not been sent to the device
  released    the upgrade has been sent, whatever happened next
  unanswered  sent, but the device has not responded yet
  withdrawn   sent, then withdrawn before the device responded
  running     accepted by the device
  succeeded   finished successfully
  failed      failed; after a missed deadline, every released device that did not succeed
  late        finished after the task ended or its deadline passed
  left-out    matched the selector but could not be a target`;

export const TASK_PHASE_NAMES = ["targets", "canaries", "released", ...TASK_TARGET_STATES, "left-out"];

interface TaskDevicesOptions extends DevicesOptions {
  readonly reason?: string;
}

/** A target, or a device that was left out. */
interface TaskDevice extends DeviceTarget, TaskTargetDocuments {
  readonly isCanary: boolean;
  readonly state: TaskTargetState | "left-out";
  /** Why it was left out. */
  readonly reason?: string;
}

const NO_DOCUMENTS: TaskTargetDocuments = { hasIntent: false, hadIntent: false, status: { kind: "absent" } };

export function addTaskDevices(task: Command, runner: CommandRunner): void {
  const parseReason = (value: string) => checked(task, () => reason(value, "--reason"));
  addDevicesCommand(task, "TaskRun", TASK_PHASE_NAMES)
    .option("--reason <reason>", "only devices with this reason, such as DiskFull", parseReason)
    .addHelpText("after", HELP)
    .action((name: string, options: TaskDevicesOptions) => runner.connected(taskDevicesCommand, { ...options, name }));
}

export async function taskDevicesCommand(options: TaskDevicesOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const { name, phase, output } = options;
  const run = await fleet.store.get("TaskRun", name);
  if (run === null) return await notFound("TaskRun", name, context);
  const { devices, found, leftOut, plan, problem } = await withProgress(terminal, "reading devices", async () => ({
    devices: byName(await fleet.store.list("Device")),
    ...await fleet.task(run.metadata.uid),
  }));
  if (plan === null && leftOut === null) {
    await note(terminal, problem ?? `${name} has no plan, and so no devices; see why: fleetctl describe task ${name}`);
    return problem === undefined ? EXIT.ok : EXIT.error;
  }
  const listed = plan === null ? [] : targetsOfRun(run, plan, found, phase);
  // A person looking for a device should find it even if it is not a target. Scripts get only what they ask for.
  if (phase === "left-out" || (phase === "targets" && (output === "table" || output === "wide"))) {
    for (const { id, isCanary, reason } of leftOut ?? []) {
      listed.push({ ...NO_DOCUMENTS, deviceId: id, isCanary, state: "left-out", reason });
    }
    const { incapable = 0 } = run.status ?? {};
    if (leftOut === null && incapable > 0) {
      await note(terminal, `${counted(incapable, "device")} left out, but the list is missing or unreadable`);
    }
  }
  const selected = listed.map((row): TaskDevice => ({ ...row, device: devices.get(row.deviceId) }))
    .filter(({ device }) => isSelected(device, options.selector))
    .filter((row) => options.reason === undefined || reasonOf(row) === options.reason);
  return await printTargets(selected, options, context, {
    envelope: { task: name, uid: run.metadata.uid },
    item: ({ deviceId, isCanary, state, reason, hasIntent, status }) =>
      defined({ device: deviceId, canary: isCanary, state, reason, hasIntent, status: reportedValue(status) ?? null }),
    columns,
  });
}

/** The targets in a phase, in the order of the plan. */
export function targetsOfRun(run: TaskRun, plan: TaskPlan, found: TaskOnDevices["found"], phase: string) {
  const { metadata: { uid: runId }, status: { completedAt, released = 0 } = {} } = run;
  const endMs = lateFromMs({ completedAt, expiresAt: plan.manifest.expiresAt });
  const target = (deviceId: string, isCanary: boolean): Omit<TaskDevice, "device"> => {
    const documents = found.get(deviceId) ?? NO_DOCUMENTS;
    const { hadIntent, hasIntent, status } = documents;
    // Intents and their deletion markers expire before the task does. The count still shows which waves were released.
    const waveEnd = isCanary ? plan.canaries.length : plan.manifest.targets;
    const wasReleased = hasIntent || hadIntent || released >= waveEnd;
    const reported = status.kind === "value" ? status : null;
    const state = taskTargetState(systemUpgrade, { deviceId, runId, hasIntent, wasReleased, status: reported }, endMs);
    return { ...documents, deviceId, isCanary, state };
  };
  const all = [...plan.canaries.map((id) => target(id, true)), ...plan.others.map((id) => target(id, false))];
  return all.filter((target) => isInPhase(target, phase, run));
}

function isInPhase({ isCanary, state }: Omit<TaskDevice, "device">, phase: string, { status }: TaskRun): boolean {
  if (phase === "targets") return true;
  if (phase === "canaries") return isCanary;
  if (phase === "released") return state !== "waiting";
  // After a missed deadline, the operator counts every released device that did not succeed as failed.
  const missedDeadline = status?.reason === "DeadlineExceeded" || status?.reason === "CanaryTimedOut";
  if (phase === "failed" && missedDeadline) return state !== "waiting" && state !== "succeeded";
  return state === phase;
}

function reasonOf({ status, reason }: TaskDevice): string | undefined {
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

function columns(liveness: Column<TaskDevice>[], nowMs: number): Column<TaskDevice>[] {
  return [
    { title: "CANARY", cell: ({ isCanary }) => isCanary ? "yes" : undefined },
    ...liveness,
    { title: "STATE", cell: ({ state }) => toned(state, STATE_TONES[state]) },
    {
      title: "PHASE",
      cell: ({ status }) => status.kind === "unreadable" ? toned("unreadable", "bad") : reportedValue(status)?.phase,
    },
    { title: "REASON", cell: reasonOf },
    { title: "SINCE", cell: ({ status }) => ageOf(reportedValue(status)?.updatedAt, nowMs) },
    { title: "PACKAGES", cell: ({ status }) => packageCounts(reportedValue(status)?.summary) },
    {
      title: "ERROR",
      cuttable: true,
      cell: ({ status }) => status.kind === "unreadable" ? status.problem : reportedValue(status)?.error,
    },
  ];
}

/** Upgraded, removed and kept back: `41, -1, 2 kept`. */
function packageCounts({ upgraded, removed, kept }: SystemUpgradeSummary = {}): string | undefined {
  if (upgraded === undefined) return undefined;
  return `${upgraded.count}${removed?.count ? `, -${removed.count}` : ""}${kept?.count ? `, ${kept.count} kept` : ""}`;
}
