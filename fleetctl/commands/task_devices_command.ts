/**
 * `fleetctl task devices`: the list behind a count, from the frozen plan and what devices say.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import type { TaskRun } from "../../contracts/task_run.ts";
import { counted } from "../../fleet/display/format.ts";
import type { TaskOnDevices, TaskTargetDocuments } from "../../fleet/fleet_access.ts";
import { lateFromMs } from "../../fleet/tasks/history.ts";
import type { TaskPlan } from "../../fleet/tasks/plan.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { type LeftOutDevice, type TaskTargetState, taskTargetState } from "../../fleet/tasks/targets.ts";
import { printableJson } from "../../lib/printable.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { type Invocation, LEFT_OUT, type TaskPhaseName } from "../invocation.ts";
import { resourceNames, yamlText } from "../render/output.ts";
import { renderTable } from "../render/table.ts";
import { withProgress } from "../render/terminal.ts";
import { taskTargetColumns, type TaskTargetRow } from "../tasks/task_target_table.ts";
import { type CommandContext, note } from "./command_context.ts";
import { isSelected, missingText } from "./find_resources.ts";
import { deviceRows } from "./get_command.ts";

type TaskDevicesInvocation = Extract<Invocation, { command: "task-devices" }>;

/** A target of a run, or a device that was left out of it. */
export interface TaskTarget extends Omit<TaskTargetDocuments, "hadIntent"> {
  readonly deviceId: string;
  readonly isCanary: boolean;
  /** Null where the store has no such device. */
  readonly device: Device | null;
  readonly state: TaskTargetState | typeof LEFT_OUT;
  /** Why it was left out. */
  readonly reason?: string;
}

/**
 * The targets that a person asks for, in the order of the plan.
 *
 * @param run The run
 * @param plan Its frozen plan
 * @param found What stands in the buckets
 * @param devices All devices
 * @param invocation The count, a reason, and labels that the devices must have
 */
export function targetsOfRun(
  run: TaskRun,
  plan: TaskPlan,
  found: TaskOnDevices["found"],
  devices: readonly Device[],
  invocation: Pick<TaskDevicesInvocation, "phase" | "reason" | "selector">,
): TaskTarget[] {
  const byId = new Map(devices.map((device) => [device.metadata.name, device]));
  const { metadata: { uid: runId }, status: { completedAt, released = 0 } = {} } = run;
  const endMs = lateFromMs({ completedAt, expiresAt: plan.manifest.expiresAt });
  const target = (deviceId: string, isCanary: boolean): TaskTarget => {
    const documents = found.get(deviceId) ?? { hasIntent: false, hadIntent: false, status: { kind: "absent" } };
    const { hadIntent, hasIntent, status } = documents;
    // Intents and what is left of them go before the run does; waves are released one after the other.
    const waveEnd = isCanary ? plan.canaries.length : plan.manifest.targets;
    const wasReleased = hasIntent || hadIntent || released >= waveEnd;
    const said = status.kind === "value" ? status : null;
    const state = taskTargetState(systemUpgrade, { deviceId, runId, hasIntent, wasReleased, status: said }, endMs);
    return { deviceId, isCanary, device: byId.get(deviceId) ?? null, state, hasIntent, status };
  };
  const all = [...plan.canaries.map((id) => target(id, true)), ...plan.others.map((id) => target(id, false))];
  return all.filter((target) => isBehind(target, invocation.phase, run) && isWanted(target, invocation));
}

type Wanted = Pick<TaskDevicesInvocation, "reason" | "selector">;

function isWanted({ device, reason, status }: TaskTarget, wanted: Wanted): boolean {
  const said = status.kind === "value" ? status.value.reason : reason;
  if (wanted.reason !== undefined && said !== wanted.reason) return false;
  return device === null ? Object.keys(wanted.selector).length === 0 : isSelected(device, wanted.selector);
}

/** The devices that matched a run, and are no targets. */
function leftOutOfRun(leftOut: readonly LeftOutDevice[], devices: readonly Device[], wanted: Wanted): TaskTarget[] {
  const byId = new Map(devices.map((device) => [device.metadata.name, device]));
  return leftOut.map(({ id, isCanary, reason }): TaskTarget => ({
    deviceId: id,
    isCanary,
    device: byId.get(id) ?? null,
    state: LEFT_OUT,
    reason,
    hasIntent: false,
    status: { kind: "absent" },
  })).filter((target) => isWanted(target, wanted));
}

function isBehind({ isCanary, state }: TaskTarget, phase: TaskPhaseName, { status }: TaskRun): boolean {
  switch (phase) {
    case "targets":
      return true;
    case "canaries":
      return isCanary;
    case "released":
      return state !== "waiting";
    case "failed":
      // A run that ended for its deadline counts everybody who was released and has not succeeded (`nextRunStatus`).
      return status?.reason === "DeadlineExceeded" || status?.reason === "CanaryTimedOut"
        ? state !== "waiting" && state !== "succeeded"
        : state === "failed";
    default:
      return state === phase;
  }
}

/**
 * Lists the devices of a run.
 *
 * @param invocation Which run and count
 * @param context Fleet and terminal
 */
export async function taskDevicesCommand(
  invocation: TaskDevicesInvocation,
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const { name, phase, output } = invocation;
  const run = await fleet.store.get("TaskRun", name);
  if (run === null) {
    await note(terminal, await missingText(context, "TaskRun", name));
    return EXIT.notFound;
  }
  const { devices, found, leftOut, plan, problem } = await withProgress(terminal, "reading devices", async () => ({
    devices: await fleet.store.list("Device"),
    ...await fleet.task(run.metadata.uid),
  }));
  if (plan === null && leftOut === null) {
    await note(terminal, problem ?? `${name} has no frozen plan, and so no devices: fleetctl describe task ${name}`);
    return problem === undefined ? EXIT.ok : EXIT.error;
  }
  const targets = plan === null ? [] : targetsOfRun(run, plan, found, devices, invocation);
  // People look for a device here whether or not it is a target; programs get what they ask for.
  if (phase === LEFT_OUT || (phase === "targets" && output === "table")) {
    targets.push(...leftOutOfRun(leftOut ?? [], devices, invocation));
    const { incapable = 0 } = run.status ?? {};
    if (leftOut === null && incapable > 0) {
      await note(terminal, `${counted(incapable, "device")} left out: there is no list that can be read`);
    }
  }
  switch (output) {
    case "json":
      await terminal.out(printableJson({ task: name, uid: run.metadata.uid, items: targets.map(targetDocument) }));
      break;
    case "yaml":
      await terminal.out(targets.map(targetDocument).map(yamlText).join("---\n"));
      break;
    case "name":
      await terminal.out(resourceNames("Device", targets.map(({ deviceId }) => deviceId)));
      break;
    case "table":
      if (targets.length === 0) await note(terminal, `no device of ${name} is behind ${phase}`);
      else {
        const rows = await targetRows(targets, context);
        await terminal.out(renderTable(taskTargetColumns(await fleet.nowMs()), rows, terminal));
      }
  }
  return EXIT.ok;
}

/** A target for programs; a status that is not there or cannot be read is null. */
function targetDocument({ deviceId, hasIntent, isCanary, reason, state, status }: TaskTarget) {
  const value = status.kind === "value" ? status.value : null;
  const why = reason === undefined ? {} : { reason };
  return { device: deviceId, canary: isCanary, state, ...why, hasIntent, status: value };
}

async function targetRows(targets: readonly TaskTarget[], context: CommandContext): Promise<TaskTargetRow[]> {
  const known = targets.flatMap(({ device }) => device === null ? [] : [device]);
  const heartbeats = new Map(
    (await deviceRows(known, context)).map(({ device, heartbeatAtMs }) => [device.metadata.name, heartbeatAtMs]),
  );
  return targets.map((target) => ({ ...target, heartbeatAtMs: heartbeats.get(target.deviceId) }));
}
