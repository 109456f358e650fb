/**
 * The `TaskSchedule` kind.
 *
 * @module
 */
import { SCHEDULE_UID_LABEL, type TaskSchedule, taskScheduleStatus } from "../../contracts/tasks/task_schedule.ts";
import { KIND_RULES } from "../../lib/manifest/kind_rules.ts";
import { shell } from "../../lib/shell_command.ts";
import { type Advice, type CellValue, type Field, section, toned } from "../display/blocks.ts";
import { age, instantWithAge, joined, withDetail } from "../display/format.ts";
import { commandStep, type Step } from "../display/suggestions.ts";
import {
  ageColumn,
  conditionsSection,
  type Description,
  type KindDefinition,
  metadataFields,
  NAME_COLUMN,
  NO_STATUS_ADVICE,
  NOT_ACCEPTED_ADVICE,
  placementColumns,
  placementFields,
  placementWarnings,
} from "../resources/kind.ts";
import { CORRECT_PACKAGE_STEP, workloadText } from "../tasks/kind.ts";
import { activeStop } from "./schedule_plan.ts";
import { readTicks, recurrenceText, tickText } from "./ticks.ts";

/**
 * A scheduled run that is this many ms overdue suggests that fleet-operator is not running. A crashed instance can keep
 * a run reserved for `RUN_CLAIM_MS`. This limit is longer, so that another instance has time to take over.
 */
const TICK_OVERDUE_MS = 5 * 60_000;

export const SCHEDULE_KIND: KindDefinition<TaskSchedule> = {
  ...KIND_RULES.TaskSchedule,
  status: taskScheduleStatus,

  example: `metadata: {name: saturday}
spec:
  schedule:                                   # UTC; or daily, yearly or cron
    weekly: {day: Saturday, at: "23:00"}
  template:                                   # the spec of each TaskRun
    allowedGroups: [production]
    targetSelector: {}
    deadlineSeconds: 14400
    systemUpgradeV1: {}`,
  applyWarnings: ({ suspend, template }, stored) => [
    ...placementWarnings(template),
    ...(suspend && stored?.suspend ? ["it stays suspended; to change that, run 'fleetctl schedule resume'"] : []),
  ],

  singular: "schedule",
  plural: "schedules",
  aliases: ["fsched"],
  summary: "a task that starts again at recurring times",
  emptyHint: "create one with 'fleetctl apply'; 'fleetctl help schedule' has an example",
  deleteHint: "the tasks of a deleted schedule are kept, and an active one continues",

  columns: (nowMs) => [
    NAME_COLUMN,
    { title: "SCHEDULE", cell: ({ spec }) => recurrenceText(spec.schedule) },
    { title: "NEXT (UTC)", cuttable: true, cell: (schedule) => nextCell(schedule, nowMs) },
    {
      title: "LAST RUN",
      cell: ({ status: { lastRun: run } = {} }) =>
        run && toned(`${shortTime(run.dueAt, nowMs)} ${run.phase}`, RUN_TONES[run.phase]),
    },
    {
      title: "LAST SKIPPED",
      optional: 1,
      cell: ({ status: { lastSkipped: skip } = {} }) => skip && `${shortTime(skip.dueAt, nowMs)} ${skip.reason}`,
    },
    ageColumn(nowMs),
  ],
  wideColumns: placementColumns(({ spec }) => spec.template),
  describe,
};

const RUN_TONES = { Planning: "faint", Running: "busy", Complete: "good", Failed: "bad", Deleted: "faint" } as const;

/** Formats a time as `01-31 02:00`, with the year unless that is the current year. */
function shortTime(time: string, nowMs: number): string {
  const isThisYear = new Date(time).getUTCFullYear() === new Date(nowMs).getUTCFullYear();
  return time.slice(isThisYear ? 5 : 0, 16).replace("T", " ");
}

/** The next three times at which a schedule is due. Empty if its spec is invalid. */
export function nextTicks({ spec, status }: TaskSchedule, nowMs: number): string[] {
  if (spec.template.targetSelector.matchExpressions !== undefined) return [];
  return readTicks(spec.schedule).ticks?.nextThree(Math.max(nowMs, handledUntilMs(status))) ?? [];
}

function handledUntilMs({ lastTick, since }: TaskSchedule["status"] = {}): number {
  return Math.max(...[lastTick, since].map((time) => time === undefined ? 0 : Date.parse(time)));
}

function nextCell(schedule: TaskSchedule, nowMs: number): CellValue {
  if (activeStop(schedule) !== undefined) return toned("stopped", "bad");
  if (schedule.spec.suspend) return toned("suspended", "busy");
  return joined(nextTicks(schedule, nowMs).map((tick) => shortTime(tick, nowMs))) ?? toned("not accepted", "bad");
}

function describe(schedule: TaskSchedule, nowMs: number): Description {
  const { metadata, spec, status: { conditions, lastRun, lastSkipped } = {} } = schedule;
  const ticks = nextTicks(schedule, nowMs);
  const stop = activeStop(schedule);
  const due = (
    { dueAt, manual }: { dueAt: string; manual: boolean },
  ): Field => [manual ? "Requested" : "Tick", instantWithAge(dueAt, nowMs)];
  const fields: Field[] = [
    ...metadataFields(metadata, nowMs),
    ["Schedule", `${recurrenceText(spec.schedule)} (UTC)`],
    ["Suspended", spec.suspend ? toned("yes", "busy") : "no"],
    ["Stopped by", stop && toned(`task ${stop.task}, ${instantWithAge(stop.at, nowMs)}`, "bad")],
    ["Workload", spec.template.rebootV1 && workloadText(spec.template)],
    ...placementFields(spec.template),
    ["Deadline", `${age(spec.template.deadlineSeconds * 1_000)} for each task`],
    ["Tasks", shell`fleetctl get tasks -l ${SCHEDULE_UID_LABEL}=${metadata.uid}`],
  ];
  const run: Field[] = lastRun === undefined ? [] : [
    ["Task", lastRun.name],
    due(lastRun),
    ["Phase", toned(withDetail(lastRun.phase, lastRun.reason), RUN_TONES[lastRun.phase])],
    ["Ended", lastRun.completedAt && instantWithAge(lastRun.completedAt, nowMs)],
  ];
  const skipped: Field[] = lastSkipped === undefined ? [] : [
    due(lastSkipped),
    ["Reason", `${lastSkipped.reason}: ${lastSkipped.message}`],
  ];
  const lines = ticks.map((tick) => `${tickText(tick)} UTC (in ${age(Date.parse(tick) - nowMs)})`);
  return {
    data: { schedule, nextTicks: ticks },
    blocks: [
      { fields },
      section(spec.suspend || stop ? "Next ticks, if resumed" : "Next ticks", { lines }),
      section("Last task", { fields: run }),
      section("Last skipped", { fields: skipped }),
      conditionsSection(conditions, nowMs),
    ],
    advice: [...scheduleAdvice(schedule, nowMs)],
  };
}

/** Returns the message that explains which canary and task made a schedule stop. */
export function stopText({ canary, task }: { readonly canary: string; readonly task: string }): string {
  return `The canary ${canary} did not pass task ${task} after its packages began to change`;
}

/** Lists a schedule's problems and their remedies, most urgent first. */
export function* scheduleAdvice(schedule: TaskSchedule, nowMs: number): Iterable<Advice> {
  const { metadata, spec, status } = schedule;
  const advice = (code: string, problem: string, ...steps: Step[]) => ({ code, problem, steps });
  const { problem } = readTicks(spec.schedule);
  const { lastRun, lastSkipped, nextTick, observedGeneration } = status ?? {};
  if (problem !== undefined) yield advice("InvalidSchedule", problem.message, "correct it and apply it again");
  if (spec.template.targetSelector.matchExpressions !== undefined) yield NOT_ACCEPTED_ADVICE;
  if (observedGeneration !== metadata.generation) yield NO_STATUS_ADVICE;
  else if (nextTick !== undefined && nowMs - Date.parse(nextTick) > TICK_OVERDUE_MS) {
    yield advice(
      "TickOverdue",
      `No operator has handled the tick of ${nextTick}`,
      "check that fleet-operator is running",
    );
  }
  if (handledUntilMs(status) - nowMs > TICK_OVERDUE_MS) {
    yield advice(
      "ClockWentBack",
      "Future ticks are marked as handled, so nothing runs until they have passed",
      "correct the clock of the NATS servers; if it is right now, delete the schedule and apply it again",
    );
  }
  const stop = activeStop(schedule);
  if (stop !== undefined) {
    yield advice(
      "ScheduleStopped",
      `${stopText(stop)}, so the schedule skips every tick`,
      commandStep("find the cause", shell`fleetctl describe device ${stop.canary}`),
      CORRECT_PACKAGE_STEP,
      commandStep("resume the schedule", shell`fleetctl schedule resume ${metadata.name}`),
    );
  } else if (lastRun?.phase === "Failed") {
    yield advice(
      "LastRunFailed",
      "The last task failed",
      commandStep("find the cause", shell`fleetctl describe task ${lastRun.name}`),
    );
  }
  if (spec.suspend) {
    yield advice(
      "Suspended",
      "The schedule skips every tick",
      commandStep("resume it", shell`fleetctl schedule resume ${metadata.name}`),
    );
  } else if (lastSkipped && lastSkipped.reason !== "Suspended" && lastSkipped.dueAt > (lastRun?.dueAt ?? "")) {
    yield advice(
      lastSkipped.reason,
      `The task due at ${lastSkipped.dueAt} was skipped: ${lastSkipped.message}`,
      lastSkipped.reason === "RunActive"
        ? "if this keeps happening, make template.deadlineSeconds shorter than the time between ticks"
        : "check the fleet-operator log for an outage at that time",
      commandStep("wait for the next tick, or catch up", shell`fleetctl schedule run-now ${metadata.name}`),
    );
  }
}
