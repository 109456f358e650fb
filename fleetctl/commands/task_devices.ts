/**
 * `fleetctl task devices`, which joins a task's stored plan with what its devices report.
 *
 * @module
 */
import type { Command } from "commander";
import { defined } from "../../contracts/defined.ts";
import { reason } from "../../contracts/formats.ts";
import {
  leftOutOfRun,
  reasonOf,
  targetsOfRun,
  TASK_PHASE_NAMES,
  taskDeviceColumns,
} from "../../fleet/tasks/device_list.ts";
import { counted } from "../../fleet/display/format.ts";
import { reportedValue } from "../../fleet/fleet_access.ts";
import { shell } from "../../lib/shell_command.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { note, withProgress } from "../render/terminal.ts";
import { addDevicesCommand, checked, type DevicesOptions } from "../arguments.ts";
import { byName, isSelected, notFound, printTargets } from "./listing.ts";
import type { CommandContext, CommandRunner } from "../runner.ts";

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

interface TaskDevicesOptions extends DevicesOptions {
  readonly reason?: string;
}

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
    await note(
      terminal,
      problem ?? `${name} has no plan, and so no devices; see why: ${shell`fleetctl describe task ${name}`}`,
    );
    return problem === undefined ? EXIT.ok : EXIT.error;
  }
  let listed = plan === null ? [] : targetsOfRun(run, plan, found, phase);
  // A person looking for a device should find it even if it is not a target. Scripts get only what they ask for.
  if (phase === "left-out" || (phase === "targets" && (output === "table" || output === "wide"))) {
    listed = listed.concat(leftOutOfRun(leftOut));
    const { incapable = 0 } = run.status ?? {};
    if (leftOut === null && incapable > 0) {
      await note(terminal, `${counted(incapable, "device")} left out, but the list is missing or unreadable`);
    }
  }
  const selected = listed.map((row) => ({ ...row, device: devices.get(row.deviceId) }))
    .filter(({ device }) => isSelected(device, options.selector))
    .filter((row) => options.reason === undefined || reasonOf(row) === options.reason);
  return await printTargets(selected, options, context, {
    envelope: { task: name, uid: run.metadata.uid },
    item: ({ deviceId, isCanary, state, reason, hasIntent, status }) =>
      defined({ device: deviceId, canary: isCanary, state, reason, hasIntent, status: reportedValue(status) ?? null }),
    columns: taskDeviceColumns,
  });
}
