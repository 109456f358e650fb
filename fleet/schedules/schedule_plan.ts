/**
 * Decides what a schedule does next. Each time at which it is due is called a tick.
 *
 * A schedule must never have two active runs. Naming each run after its tick is not enough, because runs of different
 * ticks could overlap. Neither NATS nor Kubernetes can write a schedule and a run atomically, so an operator process
 * starts a run in three writes:
 *
 * 1. It reserves the run by writing a claim into the schedule's status. Compare-and-set lets only one process win.
 * 2. It creates the run. This request is assumed to arrive within two minutes or never.
 * 3. It records the run in the status.
 *
 * If the process crashes after the first write, the run waits four minutes for the claim to expire. A run can be late
 * by at most a quarter of the schedule's interval, so it is then skipped if the interval is 16 minutes or less.
 *
 * A manual run is requested through a field of the spec, so it takes the same steps and also works with `kubectl`.
 *
 * The status remembers the last handled tick, so a finished or deleted run is not repeated. The exception is a run that
 * is deleted before the third write.
 *
 * A run names its schedule in a label. With an owner reference, Kubernetes would delete the runs with their schedule.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { StoredMetadata } from "../../contracts/resources/resource.ts";
import { isTerminalRun, type TaskRun } from "../../contracts/tasks/task_run.ts";
import type { SkipReason, TaskSchedule, TaskScheduleStatus } from "../../contracts/tasks/task_schedule.ts";
import { acceptedCondition, type ConditionInput, nextConditions } from "../resources/conditions.ts";
import { age } from "../display/format.ts";
import { runDeadlineMs } from "../tasks/run_state.ts";
import { readTicks, type Ticks } from "./ticks.ts";

/**
 * A manually requested run is skipped if it cannot start within this many ms. The limit exceeds {@link RUN_CLAIM_MS},
 * so that another operator process can take over if the first one crashes.
 */
export const RUN_REQUEST_LATE_MAX_MS = 10 * 60_000;
/**
 * How long an operator's claim lasts, in ms. A claim is the exclusive right to create a schedule's next run, so it must
 * last much longer than a write to the store can take.
 */
export const RUN_CLAIM_MS = 4 * 60_000;

/** A reason to start a run: either the scheduled time has come, or a user has asked for a run (`manual`). */
export interface Trigger {
  readonly dueAt: string;
  readonly manual: boolean;
}

/** Facts about a schedule's past that its status may lack, for example after a restore from a backup. */
interface ScheduleHistory {
  /** The due times and manual requests that were already handled. `run` is null if the run was skipped or is gone. */
  readonly handled: readonly (Trigger & { readonly run: TaskRun | null })[];
  /** When NATS was last restored from a backup. Runs due before then are skipped, as they might have run already. */
  readonly restoredAt?: string | undefined;
}

type Draft = { -readonly [K in keyof TaskScheduleStatus]?: TaskScheduleStatus[K] | undefined };

export interface SchedulePlan {
  readonly status: TaskScheduleStatus;
  /** The name of the run to create. The caller must create it if, and only if, it succeeds in writing `status`. */
  readonly create: string | undefined;
  /** When to plan again: at the next scheduled or requested run, or when the claim expires. `Infinity` if never. */
  readonly againAtMs: number;
}

/**
 * A run's name starts with at most this many characters of its schedule's name. The whole name then stays within 63
 * characters, and fits into a label value or a printed table.
 */
const NAME_PREFIX_CHARS = 29;

const toInstant = (ms: number) => new Date(ms).toISOString();
const latestMs = (...times: (string | undefined)[]) => Math.max(...times.map((time) => time ? Date.parse(time) : 0));

/**
 * Builds a run's name from its schedule's name, UID and due time, such as `nightly-3f2a9c1e-202601310200`. The UID
 * avoids collisions if the schedule is deleted and created again.
 */
export function runName({ name, uid }: StoredMetadata, { dueAt, manual }: Trigger): string {
  const digits = dueAt.replaceAll(/[^0-9]/g, "");
  const prefix = name.slice(0, NAME_PREFIX_CHARS).replace(/[.-]+$/, "");
  return `${prefix}-${uid.slice(0, 8)}-${manual ? `manual-${digits}` : digits.slice(0, 12)}`;
}

/** The name of the run that is active or about to be created. */
export function openRunName({ metadata, status }: TaskSchedule): string | undefined {
  if (status?.claim !== undefined) return runName(metadata, status.claim);
  return status?.lastRun?.completedAt === undefined ? status?.lastRun?.name : undefined;
}

/**
 * Returns the run that stopped this schedule because a canary did not pass. Undefined if there is none, or if a user
 * has acknowledged it.
 *
 * The schedule must stop because the canary already has the suspect packages. The canary would pass the next run with
 * nothing to install, and every other device would then get those packages.
 */
export function activeStop({ spec, status }: Pick<TaskSchedule, "spec" | "status">): TaskScheduleStatus["stoppedBy"] {
  return status?.stoppedBy?.task === spec.acknowledgedTask ? undefined : status?.stoppedBy;
}

/**
 * Returns when a user requested a manual run, unless that run was already started or skipped. A request that is older
 * than the schedule came from a copied manifest, and is ignored.
 */
export function openRunRequest({ metadata, spec }: TaskSchedule, lastRequest: string | undefined): string | undefined {
  const { runRequestedAt = "" } = spec;
  return runRequestedAt >= metadata.creationTimestamp && runRequestedAt > (lastRequest ?? "")
    ? runRequestedAt
    : undefined;
}

/**
 * Decides a schedule's next status, and whether to create a run.
 *
 * @param run The schedule's active or claimed run (see {@link openRunName}), or null if the store does not have it
 * @param nowMs A time just after `run` was read from the store. A deleted run counts as having ended by then
 * @param askedAtMs A time just before that read. If the claim had not expired by then, the operator that made the claim
 * might still create the missing run, so the claim is kept
 */
export function planSchedule(
  schedule: TaskSchedule,
  run: TaskRun | null,
  nowMs: number,
  askedAtMs = nowMs,
  { handled, restoredAt = "" }: ScheduleHistory = { handled: [] },
): SchedulePlan {
  const { metadata, spec, status: stored } = schedule;
  const status: Draft = { ...stored, observedGeneration: metadata.generation };
  followRun(status, run, nowMs, askedAtMs);
  const wasClaimed = status.claim !== undefined;
  for (const { run, ...trigger } of handled) {
    markHandled(status, trigger);
    // If the history has a newer run than the status does, store that run as `lastRun`. The run might still be active,
    // and the schedule must not start another alongside it.
    if (run !== null && trigger.dueAt > (status.lastRun?.dueAt ?? "")) status.lastRun = runRecord(run, trigger, nowMs);
  }
  const stop = newStop(stored?.lastRun, status.lastRun) ?? status.stoppedBy;
  // Clear `stoppedBy` once a user has acknowledged the failed task. Otherwise the schedule would stop again if a later
  // manifest omitted `acknowledgedTask`.
  status.stoppedBy = stop?.task === spec.acknowledgedTask ? undefined : stop;
  const isSuspended = spec.suspend === true || status.stoppedBy !== undefined;

  const { problem, ticks: parsed } = readTicks(spec.schedule);
  const accepted: ConditionInput = problem === undefined
    ? acceptedCondition(spec.template, "schedule")
    : { type: "Accepted", status: "False", reason: "InvalidSchedule", message: problem.message };
  status.conditions = nextConditions(stored?.conditions, [accepted], nowMs, metadata.generation);
  const ticks = accepted.status === "True" ? parsed : undefined;
  if (status.cron !== ticks?.cron) {
    // An edited cron expression applies only from now on. Moving a schedule to an hour ago must not start a run.
    status.since = stored === undefined && metadata.generation === 1 ? metadata.creationTimestamp : toInstant(nowMs);
    status.cron = ticks?.cron;
  }

  let nextMs = Infinity;
  if (ticks !== undefined) {
    // If the schedule has only just been resumed, skip any run that is overdue, because it probably fell due while the
    // schedule was suspended.
    const wasSuspended = stored !== undefined && stored.nextTick === undefined;
    handleTick(status, ticks, isSuspended || wasSuspended, nowMs, restoredAt);
    const dueAt = openRunRequest(schedule, status.lastRequest);
    if (dueAt !== undefined && Date.parse(dueAt) <= nowMs) {
      claimOrSkip(status, { dueAt, manual: true }, RUN_REQUEST_LATE_MAX_MS, nowMs, restoredAt);
    }
    nextMs = ticks.after(latestMs(toInstant(nowMs), status.since, status.lastTick));
  }
  status.nextTick = isSuspended || nextMs === Infinity ? undefined : toInstant(nextMs);
  const dueMs = [nextMs, latestMs(status.claim?.expiresAt), latestMs(spec.runRequestedAt)];
  return {
    status: defined(status),
    create: wasClaimed ? undefined : status.claim && runName(metadata, status.claim),
    againAtMs: Math.min(...dueMs.filter((ms) => ms > nowMs)),
  };
}

/**
 * Updates `status.lastRun` from the current run. Also clears `status.claim` once the run exists or the claim has
 * expired. The claim gives one operator process the exclusive right to create the run.
 */
function followRun(status: Draft, run: TaskRun | null, nowMs: number, askedAtMs: number): void {
  const { claim, lastRun } = status;
  if (claim !== undefined) {
    if (run === null && askedAtMs < Date.parse(claim.expiresAt)) return;
    // Release the claim (the exclusive right to create the run). Either the run now exists, or the claim has expired
    // and any operator process may try again.
    status.claim = undefined;
    if (run === null) return;
    markHandled(status, claim);
    status.lastRun = runRecord(run, claim, nowMs);
  } else if (lastRun !== undefined && lastRun.completedAt === undefined) {
    status.lastRun = run === null
      ? { ...lastRun, phase: "Deleted", completedAt: toInstant(nowMs) }
      : runRecord(run, lastRun, nowMs);
  }
}

/**
 * Decides whether a run that has just ended stops its schedule. It does if a canary began to change packages but never
 * passed its soak. Returns the new `stoppedBy`, or undefined. A deleted run counts as ended.
 */
function newStop(before: Draft["lastRun"], run: Draft["lastRun"]): Draft["stoppedBy"] {
  if (run?.completedAt === undefined || run.unprovenCanary === undefined) return undefined;
  const hadEnded = before?.name === run.name && before.completedAt !== undefined;
  return hadEnded ? undefined : { task: run.name, canary: run.unprovenCanary, at: run.completedAt };
}

function runRecord({ metadata, spec, status }: TaskRun, { dueAt, manual }: Trigger, nowMs: number): Draft["lastRun"] {
  const phase = status?.phase ?? "Planning";
  const expiresAt = toInstant(runDeadlineMs({ metadata, spec }));
  const end = isTerminalRun(phase) &&
    defined({ reason: status?.reason, completedAt: status?.completedAt ?? toInstant(nowMs) });
  const unprovenCanary = status?.unprovenCanary;
  return defined({ name: metadata.name, dueAt, manual, phase, expiresAt, unprovenCanary, ...end });
}

function handleTick(status: Draft, ticks: Ticks, isSuspended: boolean, nowMs: number, restoredAt: string): void {
  const handledMs = latestMs(status.since, status.lastTick);
  const tickMs = ticks.latest(handledMs, nowMs);
  if (tickMs === undefined) return;
  const tick = { dueAt: toInstant(tickMs), manual: false };
  // An operator has already reserved the run for this due time and may still create it, so do not record a skip.
  if (status.claim?.manual === false && status.claim.dueAt === tick.dueAt) return;
  if (status.stoppedBy !== undefined) {
    return skip(status, tick, "Suspended", `a canary of task ${status.stoppedBy.task} had stopped the schedule`);
  }
  if (isSuspended) return skip(status, tick, "Suspended", "the schedule was suspended");
  const missedMs = status.claim === undefined ? ticks.latest(handledMs, tickMs - 1) : undefined;
  if (missedMs !== undefined) {
    skip(
      status,
      { dueAt: toInstant(missedMs), manual: false },
      "TooLate",
      "no operator could start it before the next tick",
    );
  }
  claimOrSkip(status, tick, ticks.lateMaxMs(tickMs), nowMs, restoredAt);
}

/**
 * Reserves a due run for this process by setting `status.claim`, or records why the run is skipped. The decision is
 * postponed if a run is already reserved, or if the previous run has timed out and is not yet marked as failed.
 */
function claimOrSkip(status: Draft, trigger: Trigger, lateMaxMs: number, nowMs: number, restoredAt: string): void {
  if (status.claim !== undefined) return;
  const { dueAt } = trigger;
  const { lastRun } = status;
  // Check whether the previous run was active at `dueAt` rather than now, so that the decision does not depend on how
  // late this code runs.
  if (lastRun !== undefined && dueAt < lastRun.expiresAt && dueAt < (lastRun.completedAt ?? lastRun.expiresAt)) {
    skip(status, trigger, "RunActive", `task ${lastRun.name} was still active`);
  } else if (dueAt < restoredAt) {
    skip(status, trigger, "TooLate", `it may have run before NATS was restored at ${restoredAt}`);
  } else if (nowMs - Date.parse(dueAt) > lateMaxMs) {
    skip(status, trigger, "TooLate", `no operator could start it within ${age(lateMaxMs)}`);
  } else if (lastRun === undefined || lastRun.completedAt !== undefined) {
    status.claim = { ...trigger, expiresAt: toInstant(nowMs + RUN_CLAIM_MS) };
  }
}

function skip(status: Draft, trigger: Trigger, reason: SkipReason, message: string): void {
  markHandled(status, trigger);
  status.lastSkipped = { ...trigger, reason, message };
}

function markHandled(status: Draft, { dueAt, manual }: Trigger): void {
  const mark = manual ? "lastRequest" : "lastTick";
  status[mark] = toInstant(latestMs(status[mark], dueAt));
}
