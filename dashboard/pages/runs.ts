/**
 * The page of the past year's task runs. It has a row for each schedule with a square for each run, then totals by
 * month, then the list of runs.
 *
 * @module
 */
import type { TaskHistoryRecord } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { type Column, numberColumn, type Tone, toned } from "../../fleet/display/blocks.ts";
import { age, joined } from "../../fleet/display/format.ts";
import { reasonsText } from "../../fleet/rollout/rollout_history.ts";
import { nextTicks } from "../../fleet/schedules/kind.ts";
import { activeStop } from "../../fleet/schedules/schedule_plan.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import { START_RUN } from "../model/actions.ts";
import type { Visit } from "../model/visit.ts";
import { controls, paginate, table } from "../parts/blocks.ts";
import { heading, type Page } from "../parts/layout.ts";
import {
  endedRunPath,
  formatCount,
  formatNumber,
  h,
  link,
  type MarkupContent,
  panel,
  panelAt,
  READING,
  remark,
  resourcePath,
  timeText,
  withQuery,
} from "../parts/markup.ts";
import { DASHBOARD_RUNS_MAX, resourceTable } from "./resource.ts";

type Run = TaskHistoryRecord;

/** Maximum number of squares, one per task run, for each schedule and month. It is enough for a daily schedule. */
const SQUARES_MAX = 31;

export function runMark({ phase }: Run): [tone: Tone, sign: string] {
  return phase === "Complete" ? ["good", "✓"] : phase === "Failed" ? ["bad", "✕"] : ["faint", "–"];
}

const monthOf = ({ completedAt }: Run) => completedAt.slice(0, 7);
const monthText = (month: string) => new Date(month).toUTCString().slice(8, 16);
const monthPath = (month: string) => `${withQuery("/runs", { month })}#ended-runs`;
const upgrades = (runs: readonly Run[]) => runs.filter(({ spec }) => spec.systemUpgradeV1 !== undefined);
const failures = (runs: readonly Run[]) => runs.filter(({ phase }) => phase === "Failed");

export async function runsPage(visit: Visit): Promise<Page> {
  const { live: { view }, nowMs } = visit;
  const [history, ticks] = await Promise.all([visit.endedRuns(), visit.readHistory("ticks", (fleet) => fleet.ticks())]);
  const ended = history ?? [];
  const active = [...view.runs.values()].filter(({ status }) => status?.completedAt === undefined);
  const scheduleOf = new Map(ticks?.map(({ name, run }) => [run, name]));
  const bySchedule = Map.groupBy(ended, ({ name }) => scheduleOf.get(name));
  // The runs without a schedule are grouped under undefined, which `sort` puts last.
  const year = [...new Set([...view.schedules.keys(), ...bySchedule.keys()])].sort().map((name) =>
    yearRow(visit, name, bySchedule.get(name) ?? [])
  );
  const month = visit.query("month");
  const { pager, rows } = paginate(
    visit,
    ended.filter((run) => !month || monthOf(run) === month),
    "#ended-runs",
    DASHBOARD_RUNS_MAX,
  );
  const reboots = ended.length - upgrades(ended).length;
  const andReboots = reboots === 0 ? "" : ` and ${formatCount(reboots, "reboot")}`;
  const lead = history &&
    `${formatCount(upgrades(ended).length, "system upgrade")}${andReboots} ended in the past year; ${
      formatNumber(failures(ended).length)
    } failed.`;
  const body = [
    heading("Tasks", lead, controls(visit, [START_RUN])),
    active.length > 0 && panel("Under way", await resourceTable(visit, "TaskRun", active)),
    year.length > 0 &&
    panel(
      "The past year",
      ticks ? year : READING,
      h`<p class="legend">✓ succeeded · ✕ failed · – deleted before its end</p>`,
    ),
    ended.length > 0 &&
    panel("By month", table("Months", MONTH_COLUMNS, [...Map.groupBy(ended, monthOf)], ([month]) => monthPath(month))),
    panelAt(
      "ended-runs",
      "Ended tasks",
      month && h`<p>Only ${month}. ${link("/runs#ended-runs", "Show all")}</p>`,
      history ? table("Ended tasks", runColumns(nowMs), rows, endedRunPath) ?? remark("None.") : READING,
      pager,
    ),
  ];
  return { title: "Tasks", body };
}

function nextRunText(schedule: TaskSchedule | undefined, nowMs: number): string {
  if (schedule === undefined) return "deleted";
  if (activeStop(schedule) !== undefined) return "stopped by a canary";
  if (schedule.spec.suspend) return "suspended";
  return `next: ${joined(nextTicks(schedule, nowMs).map((tick) => timeText(tick, nowMs))) ?? "never"}`;
}

function yearRow({ live, nowMs }: Visit, name: string | undefined, runs: readonly Run[]): MarkupContent {
  const schedule = live.view.schedules.get(name ?? "");
  const next = nextRunText(schedule, nowMs);
  const byMonth = Map.groupBy(runs.toReversed(), monthOf);
  const now = new Date(nowMs);
  // The past year spans thirteen calendar months, because it begins and ends within a month.
  const months = Array.from({ length: 13 }, (_, index) => {
    const month = new Date(Date.UTC(now.getUTCFullYear() - 1, now.getUTCMonth() + index)).toISOString().slice(0, 7);
    const all = byMonth.get(month) ?? [];
    const kept = new Set([...new Set([...failures(all), ...all])].slice(0, SQUARES_MAX));
    const squares = all.filter((run) => kept.has(run)).map((run) => {
      const [tone, sign] = runMark(run);
      const label = `${run.name}, ${
        timeText(run.completedAt, nowMs)
      }: ${run.reason}, ${run.succeeded} of ${run.targets}`;
      // The Tab key skips the squares (`tabindex`), because the list of runs below has the same links.
      return h`<a class="tile ${tone}" href="${
        endedRunPath(run)
      }" title="${label}" aria-label="${label}" tabindex="-1">${sign}</a>`;
    });
    const more = all.length > kept.size && link(monthPath(month), `+${all.length - kept.size}`);
    return h`<li><small>${monthText(month)}</small><p class="tiles">${squares}${more}</p></li>`;
  });
  const title = name === undefined
    ? "Started by hand"
    : h`${link(resourcePath("TaskSchedule", name), name)} <small>${next}</small>`;
  return h`<h3>${title}</h3><ol class="year">${months}</ol>`;
}

const MONTH_COLUMNS: readonly Column<[month: string, runs: Run[]]>[] = [
  { title: "MONTH", cell: ([month]) => monthText(month) },
  numberColumn("TASKS", ([, runs]) => runs.length),
  numberColumn("FAILED TASKS", ([, runs]) => failures(runs).length, "bad"),
  numberColumn("UPGRADES", ([, runs]) => upgrades(runs).reduce((sum, { succeeded }) => sum + succeeded, 0)),
  numberColumn("FAILED UPGRADES", ([, runs]) => upgrades(runs).reduce((sum, { failed }) => sum + failed, 0), "bad"),
];

function runColumns(nowMs: number): Column<Run>[] {
  return [
    { title: "NAME", cell: ({ name }) => name },
    { title: "TASK", cell: ({ spec }) => workloadOf(spec).words.noun },
    { title: "ENDED", cell: ({ completedAt }) => timeText(completedAt, nowMs) },
    { title: "RESULT", cell: (run) => toned(run.reason, runMark(run)[0]) },
    { title: "DONE", align: "right", cell: ({ succeeded, targets }) => `${succeeded}/${targets}` },
    { title: "TOOK", align: "right", cell: (run) => age(Date.parse(run.completedAt) - Date.parse(run.createdAt)) },
    { title: "FAILURES", cuttable: true, cell: ({ lastError, reasons }) => reasonsText(reasons) ?? lastError },
    { title: "STARTED BY", isSparse: true, cell: ({ startedBy }) => startedBy },
  ];
}
