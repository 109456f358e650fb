/**
 * `fleetctl schedule run-now`, `suspend` and `resume`
 *
 * @module
 */
import type { Command } from "commander";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { isTerminalRun } from "../../../contracts/tasks/task_run.ts";
import type { TaskSchedule, TaskScheduleSpec } from "../../../contracts/tasks/task_schedule.ts";
import { age } from "../../../fleet/display/format.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { placementWarnings } from "../../../fleet/resources/kind.ts";
import { KINDS, qualifiedName } from "../../../fleet/kinds/registry.ts";
import {
  activeStop,
  openRunName,
  openRunRequest,
  RUN_REQUEST_LATE_MAX_MS,
  runName,
} from "../../../fleet/schedules/schedule_plan.ts";
import { readTicks, tickText } from "../../../fleet/schedules/ticks.ts";
import { requestedBy } from "../../../fleet/tasks/starter.ts";
import { printableJson } from "../../../lib/printable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { indentText } from "../../render/description.ts";
import { note, say, withProgress } from "../../render/terminal.ts";
import {
  type NamedResources,
  namedResources,
  outputOption,
  type OutputOptions,
  parseResourceName,
} from "../../arguments.ts";
import { confirmTasks, warnOfGroupSource } from "../../changes/confirm.ts";
import { taskEffect } from "../../changes/effects.ts";
import { conflictError } from "../../changes/plan.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import { previewRun, renderTaskPreview } from "../../changes/task_preview.ts";
import { changeFields } from "../../changes/write.ts";
import { addScheduleHistory } from "../history_commands.ts";
import { reportNotFound } from "../listing.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";

const KIND = "TaskSchedule";

const EXAMPLES = `
Examples:
  fleetctl apply -f saturday.yaml --dry-run  see when it would fire, and on which devices
  fleetctl describe schedule saturday        see the next ticks, the last task, and why a tick was skipped
  fleetctl schedule run-now saturday         start one extra run, even if it is suspended
  fleetctl schedule suspend saturday
  fleetctl schedule resume saturday`;

const HELP = `
A schedule starts a task at each scheduled time (a tick), unless its previous task is still active.
All times are UTC.

${indentText(`apiVersion: ${API_VERSION}\nkind: ${KIND}\n${KINDS[KIND].example}`)}

Other forms: daily: {at: "02:00"}, yearly: {month: 1, day: 15, at: "02:00"}, cron: "0 2 1,15 * *"
${EXAMPLES}`;

export function addSchedule(root: Command, runner: CommandRunner): void {
  const schedule = root.command("schedule").description("run, suspend or resume a recurring task")
    .addHelpText("after", HELP);
  addChangeOptions(schedule.command("run-now")).description(
    "start the schedule's task now, in addition to the scheduled ones",
  )
    .argument("<name>", "schedule name", (name) => parseResourceName(schedule, KIND, name))
    .addOption(outputOption(["table", "json"]))
    .addHelpText("after", EXAMPLES)
    .action((name: string, options: ChangeOptions & OutputOptions) =>
      runner.runConnected(runNowCommand, { ...options, name })
    );
  for (const suspend of [true, false]) {
    schedule.command(suspend ? "suspend" : "resume")
      .description(
        suspend
          ? "skip all scheduled tasks; an active task continues"
          : "end a suspension or a stop after a failed canary, from the next scheduled task on",
      )
      .argument("<names...>", "schedule names")
      .addHelpText("after", EXAMPLES)
      .action((names: string[]) =>
        runner.runConnected(suspendCommand, { ...namedResources(root, "schedule", names), suspend })
      );
  }
  addScheduleHistory(schedule, runner);
}

async function suspendCommand(
  { names, suspend }: NamedResources & { readonly suspend: boolean },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const [verb, done, already] = suspend ? ["suspend", "suspended", "already"] : ["resume", "resumed", "not"];
  let exitCode: ExitCode = EXIT.ok;
  for (const name of new Set(names)) {
    const result = await changeFields(verb, fleet.store, KIND, name, suspend ? suspendingFields : resumingFields);
    if (result === null) {
      exitCode = await reportNotFound(KIND, name, context);
      continue;
    }
    await terminal.out(`${qualifiedName(KIND, name)} ${result.changed ? done : `unchanged (${already} suspended)`}\n`);
    const active = openRunName(result.resource);
    const [next] = readTicks(result.resource.spec.schedule).ticks?.nextThree(fleet.nowMs()) ?? [];
    if (suspend && active !== undefined) await note(terminal, `task ${active} is active and will continue`);
    if (!suspend && next !== undefined) await note(terminal, `its next tick is ${tickText(next)} UTC`);
  }
  return exitCode;
}

function suspendingFields({ spec }: TaskSchedule): Partial<TaskScheduleSpec> | null {
  return spec.suspend ? null : { suspend: true };
}

function resumingFields(schedule: TaskSchedule): Partial<TaskScheduleSpec> | null {
  const fields = schedule.spec.suspend ? { suspend: false } : null;
  const stop = activeStop(schedule);
  return stop === undefined ? fields : { ...fields, acknowledgedTask: stop.task };
}

/**
 * Requests an extra run of a schedule. The operator creates the run, because only it can ensure that a scheduled run
 * does not start at the same time.
 */
async function runNowCommand(
  options: ChangeOptions & OutputOptions & { readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, fleet: { store }, terminal } = context;
  const { dryRun = false, name, output } = options;
  const schedule = await store.get(KIND, name);
  if (schedule === null) return await reportNotFound(KIND, name, context);
  const obstacle = await whyNotNow(schedule, fleet);
  if (obstacle !== undefined) throw conflictError("run", KIND, name, obstacle);
  const devices = await withProgress(terminal, "reading devices", () => store.list("Device"));
  const preview = previewRun(schedule.spec.template, devices, fleet.nowMs());
  const isUnsure = await warnOfGroupSource(context);
  const stop = activeStop(schedule);
  if (stop !== undefined) {
    const risk = "this task may install the same packages on every device, and does not resume the schedule";
    await note(terminal, `warning: a canary of task ${stop.task} has stopped the schedule; ${risk}`);
  }
  const impact = { task: `${name}-*`, ...preview };
  context.onForecast?.({ effects: [taskEffect(impact)], hasNoTargets: preview.targets === 0 && !isUnsure });
  await confirmTasks([impact], options, terminal);
  const task = dryRun ? null : await requestRun(schedule, context);
  const resource = qualifiedName(KIND, name);
  if (output === "json") await terminal.out(printableJson({ dryRun, schedule: name, task, ...preview }));
  else if (dryRun) await say(terminal, `${resource} (dry run)\n${renderTaskPreview(preview, terminal.paint)}`);
  else await terminal.out(`${resource} run requested\n`);
  if (!dryRun) {
    await note(terminal, `the request expires unless an operator starts it within ${age(RUN_REQUEST_LATE_MAX_MS)}`);
    await note(terminal, `follow it with: ${shell`fleetctl task watch ${task}`}`);
  }
  return EXIT.ok;
}

async function whyNotNow(schedule: TaskSchedule, fleet: FleetAccess): Promise<string | undefined> {
  const { spec, status } = schedule;
  const problem = readTicks(spec.schedule).problem?.message ?? placementWarnings(spec.template)[0];
  if (problem !== undefined) return problem;
  const open = openRunName(schedule);
  const run = open === undefined ? null : await fleet.store.get("TaskRun", open);
  if (run === null ? status?.claim !== undefined : !isTerminalRun(run.status?.phase ?? "Planning")) {
    return `task ${open} is still active, and a schedule has one task at a time`;
  }
  const requestedAt = openRunRequest(schedule, status?.lastRequest);
  if (requestedAt === undefined || fleet.nowMs() - Date.parse(requestedAt) > RUN_REQUEST_LATE_MAX_MS) return undefined;
  return `the task requested for ${requestedAt} has not started yet; is fleet-operator running?`;
}

/** Requests a run by setting `spec.runRequestedAt` on the schedule. Returns the name that the run will have. */
async function requestRun({ metadata }: TaskSchedule, { author, fleet }: CommandContext): Promise<string> {
  // Never date the request before the schedule's creation, or the operator would ignore it. The creation time can lie
  // in the future if it came from a Kubernetes API server whose clock is ahead of the NATS server's.
  const dueAt = new Date(Math.max(fleet.nowMs(), Date.parse(metadata.creationTimestamp))).toISOString();
  const changedSincePreviewError = () =>
    conflictError("run", KIND, metadata.name, "it was changed or deleted after the preview");
  const result = await changeFields("run", fleet.store, KIND, metadata.name, (stored) => {
    if (stored.spec.runRequestedAt === dueAt) return null;
    if (stored.metadata.uid !== metadata.uid || stored.metadata.generation !== metadata.generation) {
      throw changedSincePreviewError();
    }
    return { runRequestedAt: dueAt };
  }, requestedBy(author, dueAt));
  if (result === null) throw changedSincePreviewError();
  return runName(metadata, { dueAt, manual: true });
}
