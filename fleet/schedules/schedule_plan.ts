/**
 * Decides what a schedule does next.
 *
 * A schedule must never have two active runs, but neither store can change two resources at once. Naming a run after
 * its tick prevents two runs for the same tick, but not two active runs for different ticks.
 *
 * A run takes three writes: a claim in the schedule's status, the run, and the status that records it. The claim is a
 * compare-and-set and only its writer creates the run, so operators that disagree about what is due cannot both act.
 * A claim expires after four minutes. This guarantees one active run, provided that a request to create a run arrives
 * within two minutes or never. A crash between the claim and the run delays the run by four minutes, so a schedule that
 * fires every 16 minutes or more often loses that tick.
 *
 * A request to run now is a field of the spec, so that it goes through the same claim, and also works with `kubectl`.
 *
 * The status stores the last handled tick, and not the last run, so neither a run that ends nor a run that is deleted
 * reopens a tick. Only a run that is deleted before any operator has recorded it is created again.
 *
 * A run names its schedule in a label. With an owner reference, Kubernetes would delete the runs along with their
 * schedule.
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
 * The maximum delay with which a request to run a schedule now is still carried out, in ms. It exceeds
 * {@link RUN_CLAIM_MS}, so that another operator can take over if the first one crashes.
 */
export const RUN_REQUEST_LATE_MAX_MS = 10 * 60_000;
/**
 * How long an operator's claim lasts, in ms. A claim is the exclusive right to create a schedule's next run, so it must
 * last much longer than a write to the store can take.
 */
export const RUN_CLAIM_MS = 4 * 60_000;

/** A tick, or a request to run now. */
export interface Trigger {
  readonly dueAt: string;
  readonly manual: boolean;
}

/** Facts about a schedule's past that its status may lack, for example after a restore from a backup. */
interface ScheduleHistory {
  /** Triggers that the history shows as run or skipped, each with its run if that still exists. */
  readonly handled: readonly (Trigger & { readonly run: TaskRun | null })[];
  /** When NATS was last restored. The history may no longer show whether an earlier trigger has run. */
  readonly restoredAt?: string | undefined;
}

type Draft = { -readonly [K in keyof TaskScheduleStatus]?: TaskScheduleStatus[K] | undefined };

export interface SchedulePlan {
  readonly status: TaskScheduleStatus;
  /** The name of the run to create, if and only if writing the status succeeds. */
  readonly create: string | undefined;
  /** When something is next due; `Infinity` if never. */
  readonly againAtMs: number;
}

/**
 * How much of a schedule's name its runs use. The limit keeps a run's name within the 63 characters that fit into a
 * label or a table.
 */
const NAME_PREFIX_CHARS = 29;

const toInstant = (ms: number) => new Date(ms).toISOString();
const latestMs = (...times: (string | undefined)[]) => Math.max(...times.map((time) => time ? Date.parse(time) : 0));

/**
 * Names the run of a trigger, such as `nightly-3f2a9c1e-202601310200`. The UID sets it apart from the runs of a deleted
 * schedule of the same name.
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
 * The run that has stopped a schedule because a canary did not pass, unless someone has acknowledged that run. The
 * canary already has the suspect packages, so it would pass the next run with nothing to install, and every other
 * device would then get those packages.
 */
export function activeStop({ spec, status }: Pick<TaskSchedule, "spec" | "status">): TaskScheduleStatus["stoppedBy"] {
  return status?.stoppedBy?.task === spec.acknowledgedTask ? undefined : status?.stoppedBy;
}

/**
 * The time of a request to run now that has been neither run nor skipped. A request that is older than the schedule
 * came from a copied manifest, and does not count.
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
 * @param run The run that {@link openRunName} names, read from the store, or null
 * @param nowMs A time after that read, by which a missing run had been deleted
 * @param askedAtMs A time before that read. A missing run disproves a claim only if the claim had expired by then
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
    // The history names a newer run than the status does, and it may still be active. Store it as `lastRun`, so that
    // the schedule does not start another run alongside it.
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
    // An edited schedule applies only from now on, so changing its time to an hour ago does not start a run.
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
 * Updates `lastRun` from the current run. Also clears `claim`, an operator's exclusive right to create that run, once
 * the run exists or the claim has expired.
 */
function followRun(status: Draft, run: TaskRun | null, nowMs: number, askedAtMs: number): void {
  const { claim, lastRun } = status;
  if (claim !== undefined) {
    if (run === null && askedAtMs < Date.parse(claim.expiresAt)) return;
    // Either the run now exists, or the operator that reserved it did not create it in time. In the second case,
    // clearing the reservation lets any operator try again.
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
 * The schedule's new `stoppedBy`, if its run has just ended or been deleted, and a canary whose packages had begun to
 * change has not passed.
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
 * Reserves a due run for this operator by setting `claim`, or records the run as skipped. Does neither while another
 * claim is open, or while the previous run is past its deadline but not yet marked as failed.
 */
function claimOrSkip(status: Draft, trigger: Trigger, lateMaxMs: number, nowMs: number, restoredAt: string): void {
  if (status.claim !== undefined) return;
  const { dueAt } = trigger;
  const { lastRun } = status;
  // Check whether the previous run was active at `dueAt` rather than now, so that the decision does not depend on how
  // late the operator is.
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
