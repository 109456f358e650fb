/**
 * Finds the problems (findings) with task runs and their schedules that `fleetctl status` reports.
 *
 * @module
 */
import { isTerminalRun, type TaskRun } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule, TaskScheduleStatus } from "../../contracts/tasks/task_schedule.ts";
import { counted, someNames } from "../display/format.ts";
import { deleteAction, describeAction, devicesAction, hint, resumeScheduleAction } from "../display/suggestions.ts";
import { sameJson } from "../resources/same_json.ts";
import { stopText } from "../schedules/kind.ts";
import { activeStop } from "../schedules/schedule_plan.ts";
import { taskAdvice } from "../tasks/kind.ts";
import { workloadOf } from "../tasks/registry.ts";
import { isRefusedCopy } from "../tasks/restored_runs.ts";
import { isTimeout } from "../tasks/run_state.ts";
import { failureLines, type Finding, instantOf, suggest, suggestWithNext } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { SILENCE_URGENT_FOR_MS } from "./outages.ts";
import { patchFindings } from "./patch_findings.ts";
import type { MissReason, RunTally } from "./run_tally.ts";

/**
 * If at least this many of a run's devices are overdue after their reboot, the finding is urgent. With that many, the
 * upgrade itself is the likely cause.
 */
export const REBOOTS_OVERDUE_URGENT_MIN = 5;
/**
 * How long a failed or skipped run stays in the status report, in ms. A failure on Friday night is still shown on
 * Monday.
 */
const RUN_FAILED_SHOWN_MS = 3 * 24 * 3_600_000;
/**
 * How overdue a scheduled run must be before it is reported as late, in ms. This leaves time for the operator to
 * restart.
 */
export const SCHEDULE_LATE_AFTER_MS = 15 * 60_000;

export function taskFindings(view: FleetView, nowMs: number): Finding[] {
  return [
    ...reportedRuns(view, nowMs).flatMap((run) => [...runFindings(run, view, nowMs)]),
    ...view.schedules.values().flatMap((schedule) => scheduleFindings(schedule, nowMs)),
    ...patchFindings(view, nowMs),
  ];
}

/**
 * Returns the task runs to show in the status report: active runs, and recent runs that failed or skipped devices. A
 * run is hidden once a later run of the same kind has succeeded with the same groups and selector.
 */
export function reportedRuns(view: { readonly runs: ReadonlyMap<string, TaskRun> }, nowMs: number): TaskRun[] {
  const placement = ({ spec }: TaskRun) => [spec.allowedGroups, spec.targetSelector, workloadOf(spec).specMember];
  // Restoring a backup can re-create many old runs, and the operator refuses to start those copies. Keep only the first
  // copy, because its finding also mentions the others.
  const copies = new Set(refusedCopies(view.runs, nowMs).slice(1));
  const recent = [...view.runs.values()].filter((run) => nowMs - endMs(run) <= RUN_FAILED_SHOWN_MS && !copies.has(run));
  const complete = recent.filter(({ status }) => status?.phase === "Complete");
  return recent.filter((run) =>
    !complete.some((good) =>
      good === run ? !run.status?.incapable : endMs(good) >= endMs(run) && sameJson(placement(good), placement(run))
    )
  );
}

function endMs({ status }: TaskRun): number {
  return status?.completedAt === undefined ? Infinity : Date.parse(status.completedAt);
}

/** The task runs that were recently refused as copies of old runs, such as those from a backup. Sorted by name. */
function refusedCopies(runs: ReadonlyMap<string, TaskRun>, nowMs: number): TaskRun[] {
  return [...runs.values()]
    .filter((run) => run.status && isRefusedCopy(run.status) && nowMs - endMs(run) <= RUN_FAILED_SHOWN_MS)
    .sort((a, b) => a.metadata.name < b.metadata.name ? -1 : 1);
}

function* runFindings(run: TaskRun, view: FleetView, nowMs: number): Iterable<Finding> {
  const tally = view.runTallies.get(run.metadata.uid);
  const { metadata: { creationTimestamp, name }, status } = run;
  if (status === undefined) return;
  const common = { subject: `task/${name}`, urgent: false };
  const list = (phase: string) => devicesAction("task", name, phase);
  const isActive = !isTerminalRun(status.phase);
  const notBack = tally?.notBack(nowMs) ?? [];
  if (notBack.length > 0) {
    const recent = notBack.filter(([, sinceMs]) => isActive || nowMs - sinceMs <= SILENCE_URGENT_FOR_MS);
    const urgent = recent.length >= REBOOTS_OVERDUE_URGENT_MIN;
    yield {
      ...common,
      code: "RebootsOverdue",
      urgent,
      ...overdueRebootsText(notBack.map(([deviceId]) => deviceId), tally),
      since: instantOf(notBack[0]?.[1]),
      next: isActive
        ? `They count as failed at ${status.expiresAt}; other devices keep starting unless the task is deleted`
        : "The task has ended, and nothing brings them back automatically",
      ...suggest(urgent && isActive ? deleteAction("task", name) : list("running")),
    };
  }
  if (status.phase === "Running") yield* absentCanaries(run, tally, nowMs);
  const leftOut = leftOutOf(run, tally);
  if (leftOut.count > 0 && (status.phase === "Running" || status.phase === "Complete")) {
    yield {
      ...common,
      code: "RunLeftOut",
      what: `It left out ${leftOut.count} of ${counted(status.targets + status.incapable, "matching device")}`,
      why: leftOut.lines,
      since: status.startedAt,
      next: `They ${run.spec.rebootV1 ? "are not rebooted" : "stay unpatched"}: fix the cause, then start another task`,
      ...suggest(list("left-out")),
    };
  }
  const missed = status.reason !== undefined && isTimeout(status.reason) ? missedLines(tally) : [];
  const why = [...failureLines(tally, missed.length === 0 ? status.lastError : undefined), ...missed];
  const counts = `${status.succeeded} of ${counted(status.targets, "device")} succeeded`;
  const [advice] = taskAdvice(run);
  const suggestion = suggest(status.failed > 0 ? list("failed") : describeAction("task", name));
  if (status.phase === "Failed") {
    const others = isRefusedCopy(status) ? refusedCopies(view.runs, nowMs).slice(1) : [];
    if (others.length > 0) why.push(`The same goes for ${someNames(others.map(({ metadata }) => metadata.name))}`);
    yield {
      ...common,
      code: "RunFailed",
      what: status.targets === 0 ? `Ended with ${status.reason}` : `Ended with ${status.reason}; ${counts}`,
      why: [...advice === undefined ? [] : [advice.problem], ...why, ...leftOut.lines],
      since: status.completedAt,
      next: "A failed task never resumes: fix the cause, then start another",
      ...suggestion,
    };
  } else if (status.failed > 0) {
    yield {
      ...common,
      code: "RunFailing",
      what: `Failed on ${counted(status.failed, "device")}; ${counts}`,
      why,
      since: instantOf(tally?.failed.firstMs) ?? status.startedAt,
      next: "The other devices continue; the failed ones need another task",
      ...suggestion,
    };
  } else if (advice !== undefined) {
    const next = `It fails at ${status.expiresAt} without having ${workloadOf(run.spec).words.done} any device`;
    yield { ...common, code: "RunBlocked", what: advice.problem, why, since: creationTimestamp, next, ...suggestion };
  }
}

/**
 * Describes the devices that have not finished their reboot. The advice to check the power applies only to offline
 * devices. On an online device, the shutdown is blocked, or the agent or updater has not recovered.
 */
function overdueRebootsText(deviceIds: readonly string[], tally: RunTally | undefined): Pick<Finding, "what" | "why"> {
  const online = deviceIds.filter((id) => tally?.isOnline(id));
  const offline = deviceIds.filter((id) => !tally?.isOnline(id));
  const problem = online.length === 0 ? "did not come back from the reboot" : "did not finish the reboot";
  const why: string[] = [];
  if (offline.length > 0) why.push(`Check the power and console of ${someNames(offline)}`);
  if (online.length > 0) why.push(`Online, but without a result: ${someNames(online)}; see 'fleetctl describe device'`);
  return { what: `${counted(deviceIds.length, "device")} ${problem}`, why };
}

function* absentCanaries(
  { metadata: { name }, status }: TaskRun,
  tally: RunTally | undefined,
  nowMs: number,
): Iterable<Finding> {
  const absent = tally?.absentCanaries(nowMs) ?? [];
  if (absent.length === 0) return;
  const names = (canaries: typeof absent) => someNames(canaries.map(([id]) => id));
  yield {
    code: "CanaryUnavailable",
    urgent: false,
    subject: `task/${name}`,
    what: `It is waiting for ${absent.length === 1 ? "the canary" : "the canaries"} ${names(absent)}`,
    why: Array.from(Map.groupBy(absent, ([, why]) => why), ([why, same]) => `${names(same)}: ${why}`),
    since: undefined,
    next: `No other device starts, and it fails at ${status?.expiresAt}. ` +
      "Bring the canary back, or move its label and start another task",
    ...suggest(devicesAction("task", name, "canaries")),
  };
}

function leftOutOf({ status }: TaskRun, tally: RunTally | undefined): { count: number; lines: string[] } {
  if (tally?.leftOut === undefined) return { count: status?.incapable ?? 0, lines: [] };
  const reasons = [...tally.leftOut];
  return {
    count: reasons.reduce((sum, [, devices]) => sum + devices.length, 0),
    lines: reasons.map(([reason, devices]) => `Left out as ${reason}: ${someNames(devices.map(({ id }) => id))}`),
  };
}

const MISSES: Readonly<Record<MissReason, string>> = {
  offline: "never started (offline at the deadline)",
  revoked: "gave no result (revoked)",
  unanswered: "never started (online at the deadline)",
  unfinished: "started, but did not finish in time",
};

function missedLines(tally: RunTally | undefined): string[] {
  return Array.from(
    tally?.missed ?? [],
    ([miss, ids]) => `${counted(ids.length, "device")} ${MISSES[miss]}: ${someNames(ids)}`,
  );
}

/**
 * Returns the last run that a schedule skipped, for the status report. Returns undefined if the skip is old, if the
 * schedule was suspended at the time, or if a later run has started.
 */
export function reportedSkip(
  { lastRun, lastSkipped }: TaskScheduleStatus,
  nowMs: number,
): TaskScheduleStatus["lastSkipped"] {
  if (lastSkipped === undefined || lastSkipped.reason === "Suspended") return undefined;
  const { dueAt } = lastSkipped;
  return dueAt > (lastRun?.dueAt ?? "") && nowMs - Date.parse(dueAt) <= RUN_FAILED_SHOWN_MS ? lastSkipped : undefined;
}

function* scheduleFindings(schedule: TaskSchedule, nowMs: number): Generator<Finding> {
  const { metadata: { name }, spec, status = {} } = schedule;
  const describe = describeAction("schedule", name);
  const common = { subject: `schedule/${name}`, urgent: false, ...suggest(describe) };
  const stop = activeStop(schedule);
  if (stop !== undefined) {
    yield {
      ...common,
      code: "ScheduleStopped",
      what: "A canary has stopped it, so it skips every tick",
      why: [stopText(stop), "Repairing the canary does not keep a bad package from the other devices"],
      since: stop.at,
      ...suggestWithNext(
        describe,
        hint`It patches no device until you correct the cause and run ${resumeScheduleAction(name)}`,
      ),
    };
  }
  const { nextTick } = status;
  if (spec.suspend || nextTick === undefined) return;
  if (nowMs - Date.parse(nextTick) > SCHEDULE_LATE_AFTER_MS) {
    yield {
      ...common,
      code: "ScheduleLate",
      what: "Its task has not started",
      why: ["No operator has handled the tick"],
      since: nextTick,
      next: "An operator starts it late, or skips it if too much time has passed",
    };
  }
  const lastSkipped = reportedSkip(status, nowMs);
  if (lastSkipped === undefined) return;
  yield {
    ...common,
    code: "TickSkipped",
    what: "A task was skipped",
    why: [`${lastSkipped.reason}: ${lastSkipped.message}`],
    since: lastSkipped.dueAt,
    next: `The skipped task is not started later; the next tick is at ${nextTick}`,
  };
}
