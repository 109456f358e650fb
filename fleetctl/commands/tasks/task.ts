/**
 * `fleetctl task run`, `get`, `watch`, `devices` and `history`
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { reason } from "../../../contracts/core/formats.ts";
import { TASK_DEADLINE_MAX_S, TASK_DEADLINE_MIN_S } from "../../../contracts/core/limits.ts";
import { type TaskHistoryRecord, type TaskRunSpec, taskRunSpec } from "../../../contracts/tasks/task_run.ts";
import { type Column, numberColumn, optional, toned } from "../../../fleet/display/blocks.ts";
import { ageOf, counted } from "../../../fleet/display/format.ts";
import { reportedValue } from "../../../fleet/ports/fleet_access.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import type { ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { reasonsText } from "../../../fleet/rollout/rollout_history.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import {
  leftOutOfRun,
  reasonOf,
  targetsOfRun,
  TASK_PHASE_NAMES,
  taskDeviceColumns,
} from "../../../fleet/tasks/device_list.ts";
import { REBOOT_DEADLINE_S } from "../../../fleet/tasks/reboot.ts";
import { printableJson } from "../../../lib/printable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { parseSpanSeconds } from "../../../lib/time_span.ts";
import {
  addDevicesCommand,
  collect,
  decodeArgument,
  type DevicesOptions,
  type ListOptions,
  type NamedResources,
  namedResources,
  outputOption,
  type OutputOptions,
  parseResourceName,
  selectorOption,
} from "../../arguments.ts";
import { confirmTasks, warnOfGroupSource } from "../../changes/confirm.ts";
import { taskEffect } from "../../changes/effects.ts";
import { groupsOf, misspelledGroups } from "../../changes/misspelled_groups.ts";
import { byName, conflictError } from "../../changes/plan.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import { offlineCanariesText, previewRun, renderTaskPreview } from "../../changes/task_preview.ts";
import { writeAttempts } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { renderTable } from "../../render/table.ts";
import { note, say, withProgress } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { getCommand } from "../resources/get.ts";
import { isSelected, printTargets, reportNotFound, tableLayout } from "../listing.ts";
import { WATCH_FORMATS, watchCommand } from "../resources/watch.ts";
import { startingAs } from "../../../fleet/tasks/starter.ts";

const HELP = `
A task (TaskRun) upgrades all packages on a set of devices, and reboots a device if anything changed or a
reboot is pending. The task's targets are fixed when it starts. Targets labeled canary=true go first. All other
targets follow together once every canary has succeeded and sent a heartbeat. A failed canary stops the task.
With --reboot, a task only reboots its devices.

A task cannot be canceled. 'fleetctl delete task NAME' withdraws it from devices that have not accepted it
yet. Devices that have accepted the task finish their upgrade, and nothing is undone.

Examples:
  fleetctl task run upgrade-lab --group production -l site=lab --dry-run
  fleetctl task run upgrade-lab --group production -l site=lab
  fleetctl task watch upgrade-lab
  fleetctl task devices upgrade-lab --phase failed
  fleetctl describe task upgrade-lab`;

const RUN_HELP = `
Examples:
  fleetctl task run upgrade-lab --group production -l site=lab --dry-run  preview targets and canaries
  fleetctl task run upgrade-lab --group production -l site=lab            preview, ask, then start
  fleetctl task run upgrade-1 --group production -l device-id=device-1    one device: starts without asking
  fleetctl task run os-$(date +%F) --group production --yes               for scripts: each task needs a new name
  fleetctl task run reboot-lab --group production -l site=lab --reboot    reboot, and upgrade nothing

A task starts immediately and cannot be canceled. Deleting it stops only devices that have not accepted it.`;

const HISTORY_HELP = `
Examples:
  fleetctl task history                      all finished tasks, newest first
  fleetctl task history upgrade-lab -o json

A task that was deleted before it ended has the reason Deleted, and the counts it had at that moment.`;

/** The default of `--deadline`: long enough to run overnight. */
const DEADLINE_DEFAULT = "6h";

export function addTask(root: Command, runner: CommandRunner): void {
  const task = root.command("task").description("run and follow operating system upgrades and reboots").addHelpText(
    "after",
    HELP,
  );
  addRun(task, runner);
  const addListing = (name: string) => task.command(name).argument("[names...]", "task names (default: all)");
  const query = <T>(names: string[], options: T) => ({ ...options, ...namedResources(task, "task", names) });
  addListing("get").description("list tasks; same as 'fleetctl get tasks'")
    .addOption(selectorOption()).addOption(outputOption())
    .addHelpText("after", "\nExamples:\n  fleetctl task get upgrade-lab -o yaml")
    .action((names: string[], options: ListOptions) => runner.runConnected(getCommand, query(names, options)));
  addListing("watch").description("follow tasks; same as 'fleetctl watch tasks'")
    .addOption(selectorOption()).addOption(outputOption(WATCH_FORMATS))
    .addHelpText("after", "\nExamples:\n  fleetctl task watch upgrade-lab")
    .action((names: string[], options: ListOptions) => runner.runUntilInterrupted(watchCommand, query(names, options)));
  addListing("history").description("list the past year's finished and deleted tasks")
    .addOption(outputOption(["table", "json", "wide"]))
    .addHelpText("after", HISTORY_HELP)
    .action((names: string[], options: OutputOptions) =>
      runner.runConnected(taskHistoryCommand, query(names, options))
    );
  addTaskDevices(task, runner);
}

function addRun(task: Command, runner: CommandRunner): void {
  const deadline = new Option("--deadline <duration>", "time allowed for all devices, from 60s to 7d")
    .default(parseDeadline(DEADLINE_DEFAULT), DEADLINE_DEFAULT).argParser(parseDeadline);
  const run = task.command("run").description("start a system upgrade or a reboot")
    .argument("<name>", "name for the new task", (name) => parseResourceName(task, "TaskRun", name))
    .requiredOption("--group <group>", "target devices in this group; required, repeatable", collect)
    .addOption(selectorOption()).addOption(deadline)
    .option("--reboot", "only reboot the devices; the default deadline is then 15m");
  addChangeOptions(run).addOption(outputOption(["table", "json"]))
    .addHelpText("after", RUN_HELP)
    .action(
      (name: string, options: ChangeOptions & ListOptions & { group: string[]; deadline: number; reboot?: true }) => {
        const isShort = options.reboot && run.getOptionValueSource("deadline") === "default";
        const given = {
          allowedGroups: options.group,
          targetSelector: Object.keys(options.selector).length === 0 ? {} : { matchLabels: options.selector },
          deadlineSeconds: isShort ? REBOOT_DEADLINE_S : options.deadline,
          ...options.reboot ? { rebootV1: {} } : { systemUpgradeV1: {} },
        };
        const spec = decodeArgument(
          run,
          () => taskRunSpec(given, ""),
          (text) => text.replace(/^allowedGroups/, "--group"),
        );
        return runner.runConnected(taskRunCommand, { ...options, name, spec });
      },
    );
}

function parseDeadline(value: string): number {
  const seconds = parseSpanSeconds(value);
  if (seconds !== null && seconds >= TASK_DEADLINE_MIN_S && seconds <= TASK_DEADLINE_MAX_S) return seconds;
  throw new InvalidArgumentError("Expected a duration from 60s to 7d, such as 90m or 6h.");
}

/**
 * Previews a new task, and creates it once it is confirmed.
 *
 * @throws {FleetError} `E_CONFLICT` if the name is taken, and the errors of {@link confirmTasks}
 */
export async function taskRunCommand(
  options: ChangeOptions & OutputOptions & { readonly name: string; readonly spec: TaskRunSpec },
  { author, fleet, fleet: { store }, onForecast, terminal }: CommandContext,
): Promise<ExitCode> {
  const { dryRun = false, name, output, spec } = options;
  if (await store.get("TaskRun", name) !== null) throw nameTakenError(name);
  const devices = await withProgress(terminal, "reading devices", () => store.list("Device"));
  const preview = { task: name, ...previewRun(spec, devices, fleet.nowMs()) };
  for (const text of misspelledGroups(spec.allowedGroups, groupsOf(devices))) await note(terminal, `warning: ${text}`);
  const isUnsure = await warnOfGroupSource({ fleet, terminal });
  onForecast?.({ effects: [taskEffect(preview)], hasNoTargets: preview.targets === 0 && !isUnsure });
  await confirmTasks([preview], options, terminal);
  if (!dryRun) await createTask(startingAs(author, store), name, spec);
  const resource = qualifiedName("TaskRun", name);
  if (output === "json") await terminal.out(printableJson({ dryRun, created: !dryRun, ...preview }));
  else if (dryRun) await say(terminal, `${resource} (dry run)\n${renderTaskPreview(preview, terminal.paint)}`);
  else await terminal.out(`${resource} created\n`);
  const canaries = dryRun ? undefined : offlineCanariesText(preview);
  if (canaries !== undefined) await note(terminal, `warning: the task waits for ${canaries}`);
  if (!dryRun) await note(terminal, `follow it with: ${shell`fleetctl task watch ${name}`}`);
  return EXIT.ok;
}

/**
 * Creates a task. After a lost reply, reads the task to find out whether it was created.
 *
 * @throws {FleetError} `E_CONFLICT` if the name is taken
 */
export async function createTask(store: ResourceStore, name: string, spec: TaskRunSpec): Promise<void> {
  const tryWrite = writeAttempts();
  const written = await tryWrite(() => store.create("TaskRun", { name, labels: {}, spec }));
  if (written !== "unknown") {
    if (written.ok) return;
    throw nameTakenError(name);
  }
  const stored = await store.get("TaskRun", name);
  if (stored === null) {
    const message = "Cannot start the task: the server did not answer and has not created it; try again";
    throw new FleetError(message, { code: "E_BUS_UNKNOWN_OUTCOME" });
  }
  if (!sameJson(stored.spec, spec)) throw nameTakenError(name);
}

function nameTakenError(name: string): FleetError {
  return conflictError("start", "TaskRun", name, "it already exists, and a task runs only once; use another name");
}

/** Prints the records of finished tasks. A name can have several records, because it can be reused after a deletion. */
export async function taskHistoryCommand(
  { names, output }: OutputOptions & Pick<NamedResources, "names">,
  { fleet, terminal }: CommandContext,
): Promise<ExitCode> {
  const { found, problem, unreadable } = await withProgress(terminal, "reading the history", () => fleet.taskHistory());
  if (problem !== undefined) {
    await note(terminal, problem);
    return EXIT.error;
  }
  const records = names.length === 0 ? found : found.filter(({ name }) => names.includes(name));
  if (output === "json") await terminal.out(printableJson({ items: records }));
  else if (records.length > 0) {
    await terminal.out(renderTable(historyColumns(fleet.nowMs()), records, tableLayout(output, terminal)));
  } else if (names.length === 0) await note(terminal, "no task has finished yet");
  for (const key of unreadable) await note(terminal, `warning: skipping unreadable record ${key}`);
  const missing = names.filter((name) => !records.some((record) => record.name === name));
  for (const name of missing) {
    await note(terminal, `no finished task is named ${name}; try: ${shell`fleetctl get task ${name}`}`);
  }
  return missing.length === 0 ? EXIT.ok : EXIT.notFound;
}

function historyColumns(nowMs: number): Column<TaskHistoryRecord>[] {
  return [
    { title: "NAME", cell: ({ name }) => name },
    { title: "REASON", cell: ({ phase, reason }) => toned(reason, phase === "Complete" ? "good" : "bad") },
    { title: "DONE", align: "right", cell: ({ succeeded, targets }) => `${succeeded}/${targets}` },
    optional(1, numberColumn("FAILED", ({ failed }) => failed, "bad")),
    optional(2, numberColumn("LATE", ({ lateFailed, lateSucceeded }) => lateFailed + lateSucceeded)),
    { title: "ENDED", cell: ({ completedAt }) => ageOf(completedAt, nowMs) },
    { title: "FAILURES", cuttable: true, cell: ({ reasons }) => toned(reasonsText(reasons), "bad") },
    { title: "LAST ERROR", cuttable: true, cell: ({ lastError }) => toned(lastError, "bad") },
  ];
}

const DEVICES_HELP = `
Examples:
  fleetctl task devices upgrade-lab                 all targets, and the devices left out
  fleetctl task devices upgrade-lab --phase failed  the failures, with their reasons
  fleetctl task devices upgrade-lab --reason DiskFull -o name | xargs fleetctl describe

Phases:
  targets     all targets
  canaries    targets that go first
  waiting     the task has not been sent to the device
  released    the task has been sent, whatever happened next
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

function addTaskDevices(task: Command, runner: CommandRunner): void {
  const parseReason = (value: string) => decodeArgument(task, () => reason(value, "--reason"));
  addDevicesCommand(task, "TaskRun", TASK_PHASE_NAMES)
    .option("--reason <reason>", "only devices with this reason, such as DiskFull", parseReason)
    .addHelpText("after", DEVICES_HELP)
    .action((name: string, options: TaskDevicesOptions) =>
      runner.runConnected(taskDevicesCommand, { ...options, name })
    );
}

export async function taskDevicesCommand(options: TaskDevicesOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const { name, phase, output } = options;
  const run = await fleet.store.get("TaskRun", name);
  if (run === null) return await reportNotFound("TaskRun", name, context);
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
  // Tables also list the devices that the task skipped, so that a person can find any device there. Output for scripts
  // lists skipped devices only on request.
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
