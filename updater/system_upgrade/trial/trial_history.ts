/**
 * What the updater remembers about trials of packages, and what that means for a task's result and for the device's
 * report. Pure.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { PACKAGES_NAMED_MAX, SHORT_TEXT_MAX_CHARS } from "../../../contracts/core/limits.ts";
import type { TrialObstacleReason, UpgradeTrial } from "../../../contracts/devices/upgrade_trial.ts";
import type { LedgerRun } from "../../../contracts/updater/ledger.ts";
import type { AptChoice, Obstacle, PlanDifference } from "../trial_port.ts";
import { type FailedResult, failedResult, hasDoneAllSteps, type TrialResult } from "../trial_result.ts";
import { isAmong, type PackageVersion, shortList, versionText, without } from "../upgrade_plan.ts";
import { afterComparison, afterPass, type Lateness, nextTrial } from "./lateness.ts";
import { afterChoice, afterRollback, isRejected, lackingVersions, type UndoneVersion } from "./undone_versions.ts";
import { isKept, type TrialSetting, trialText, type UpgradeRecord } from "./upgrade_guard.ts";

export interface TrialTask extends PlanDifference {
  readonly attemptId: string;
  /** `off` and `on` say how the task found the switch. `obstructed` is `on`, after an obstacle. */
  readonly trial: "off" | "on" | "obstructed";
  /** True if the guard has begun to check a failed run of dpkg without a reboot, and that check has not passed. */
  readonly awaitsCheck?: boolean;
  /** True if dpkg has completed the upgrade while a system was kept, and the guard has not accepted the upgrade. */
  readonly awaitsTrial?: boolean;
  /** The boot in which dpkg has completed that upgrade. Only a later boot can pass the trial. */
  readonly upgradeBootId?: string;
  /** Set if the guard has undone the task, or has taken too long. */
  readonly outcome?: "undone" | "overdue";
}

export interface TrialHistory {
  /** The latest task. Absent on a device that has never used the trial. */
  readonly task?: TrialTask;
  /** The `task` of the last record whose verdict is part of this history. */
  readonly judgedTask?: string;
  /** The first of the latest tasks that have all skipped an apt source. */
  readonly firstPartialTask?: string;
  /** The latest obstacle. It stays until a system is kept again, because a task with nothing to do looks for none. */
  readonly obstacle?: Obstacle;
  /** The failed check of the latest rollback. */
  readonly cause?: string;
  /** The failed check of the latest rollback that has rejected a version. */
  readonly rejectionCause?: string;
  readonly lateness?: Lateness;
  /** Oldest first. */
  readonly versions: readonly UndoneVersion[];
}

export const EMPTY_HISTORY: TrialHistory = { versions: [] };

/** The obstacles that come from how a device is built, and so stay. */
export const LASTING_OBSTACLES: readonly TrialObstacleReason[] = [
  "RaspberryPi",
  "KernelOutsideBoot",
  "UsrNotSwappable",
];

const UNKNOWN_CAUSE = "a check failed";

function newTask(attemptId: string, trial: TrialTask["trial"]): TrialTask {
  return { attemptId, trial, heldBack: [], substitutes: [] };
}

/** Begins a task. If the trial is off, that forgets all undone versions, and that the device connects late. */
export function withNewTask(history: TrialHistory, attemptId: string, isOn: boolean): TrialHistory {
  if (isOn) return { ...history, task: newTask(attemptId, "on") };
  return defined({ ...EMPTY_HISTORY, judgedTask: history.judgedTask, task: newTask(attemptId, "off") });
}

export function withTaskChange(history: TrialHistory, change: Partial<TrialTask>): TrialHistory {
  return history.task === undefined ? history : { ...history, task: { ...history.task, ...change } };
}

export function withLateness(
  history: TrialHistory,
  change: (lateness: Lateness | undefined) => Lateness | undefined,
): TrialHistory {
  const lateness = change(history.lateness);
  return lateness === history.lateness ? history : defined({ ...history, lateness });
}

/** Whether the latest task's upgrade stays, with or without a trial, and the history does not know that yet. */
export function isJustAccepted({ task }: TrialHistory, record: UpgradeRecord | null): boolean {
  return task?.awaitsTrial === true && record?.verdict === "accepted";
}

/** Whether an accepted upgrade has passed its checks. The guard also accepts one whose kept system it has dropped. */
function hasPassed({ task }: TrialHistory, record: UpgradeRecord | null): boolean {
  return record?.obstacle === undefined && record?.bootId !== task?.upgradeBootId;
}

/**
 * Adds the guard's verdict, unless the history has it already. A rollback counts for the latest task even if the record
 * names an earlier one, because it has undone every task since the system was kept.
 */
export function withVerdict(history: TrialHistory, record: UpgradeRecord | null): TrialHistory {
  if (isJustAccepted(history, record)) {
    const counted = hasPassed(history, record) ? withLateness(history, afterPass) : history;
    return withVerdict(withTaskChange(counted, { awaitsTrial: false }), record);
  }
  const hasPassedCheck = history.task?.awaitsCheck && record?.verdict === "installed";
  if (hasPassedCheck) return withTaskChange(history, { awaitsCheck: false });
  if (record === null || isKept(record) || record.task === history.judgedTask) return history;
  const { brought, cause, isSuspect, obstacle, task: judgedTask } = record;
  if (record.verdict === "accepted") {
    if (obstacle === undefined) return history;
    // Any other obstacle that the task has not met itself has stopped a rollback.
    const hasLostTrial = obstacle.reason === "BootPartitionChanged" && history.task?.attemptId === judgedTask;
    return withTaskChange({ ...history, judgedTask, obstacle }, hasLostTrial ? { trial: "obstructed" } : {});
  }
  const task: TrialTask = { ...history.task ?? newTask(judgedTask, "on"), outcome: "undone" };
  const versions = afterRollback(history.versions, { brought, isSuspect, substitutes: task.substitutes });
  const hasRejected = isSuspect && versions.filter(isRejected).some(isAmong(brought));
  const rejectionCause = hasRejected ? cause : history.rejectionCause;
  return defined({
    ...history,
    task,
    judgedTask,
    versions,
    cause,
    rejectionCause,
    lateness: afterComparison(history.lateness, record),
    obstacle: obstacle ?? history.obstacle,
  });
}

/**
 * Adds apt's choice. A source that is skipped once hides its versions without withdrawing them, so that choice does not
 * count. The next task's does, or a source that is gone for good would keep every rejection in force.
 */
export function withChoice(history: TrialHistory, choice: AptChoice): TrialHistory {
  const attemptId = history.task?.attemptId;
  const firstPartialTask = choice.isPartial ? history.firstPartialTask ?? attemptId : undefined;
  const versions = firstPartialTask === attemptId ? history.versions : afterChoice(history.versions, choice);
  return defined({ ...history, firstPartialTask, versions });
}

/**
 * Judges the latest task by its packages. Every task fails while it holds versions back. Otherwise a canary would pass
 * the next task, which would send those versions to all other devices.
 */
export function judgePackages(
  run: LedgerRun,
  history: TrialHistory,
  record: UpgradeRecord | null,
  isOverdue: boolean,
): TrialResult {
  const isComplete = hasDoneAllSteps(run);
  if (!isComplete && !hasFailedIntoTrial(run, history)) return { kind: "unchanged" };
  if (isKept(record)) {
    if (!isOverdue) return { kind: "waiting", detail: "the upgraded packages are on trial" };
    return failedResult("PackagesUndecided", "the packages got no verdict from fleet-upgrade-trial.service");
  }
  const { task } = history;
  if (task?.attemptId !== run.attempt.attemptId) return { kind: "unchanged" };
  if (task.outcome === "undone") {
    const undone = `the upgrade was undone, because ${history.cause ?? UNKNOWN_CAUSE}`;
    const failure = isComplete ? undefined : run.finding;
    const problem = failure ? `after ${failure.reason} (${trialText(failure.error)}), ${undone}` : undone;
    return { ...judgeRollback(problem, history, record?.brought ?? []), isUndone: true };
  }
  if (!isComplete) return { kind: "unchanged" };
  // An obstacle that the task did not meet itself has stopped a rollback.
  if (record?.task === task.attemptId && record.obstacle !== undefined && task.trial !== "obstructed") {
    return failedResult("PackagesUndecided", `the upgrade failed its trial, and was not undone: ${record.cause}`);
  }
  return judgeHoldingBack(history, task);
}

/**
 * Whether a verdict follows right after a task's failure. Otherwise the failure is final, because the next boot may be
 * weeks away.
 */
function hasFailedIntoTrial({ finding, phase, summary }: LedgerRun, { task }: TrialHistory): boolean {
  if (phase !== "failed") return false;
  if (summary.bootIdAfter !== undefined || task?.awaitsCheck) return true;
  // An interruption is usually a shutdown. If no boot follows in time, someone has only stopped apt.
  return finding?.reason === "Interrupted" && task?.outcome !== "overdue";
}

function judgeHoldingBack(history: TrialHistory, { heldBack, trial }: TrialTask): TrialResult {
  const { obstacle, rejectionCause = UNKNOWN_CAUSE, versions } = history;
  if (trial === "obstructed" && obstacle !== undefined) {
    const why = `${obstacle.reason}: ${obstacle.detail}`;
    if (heldBack.length === 0) return { kind: "unchanged", detail: `the upgrade had no trial (${why})` };
    return failedResult("PackagesHeldBack", naming(`undone packages are held back without a trial (${why})`, heldBack));
  }
  if (heldBack.length === 0) return { kind: "unchanged" };
  const rejected = heldBack.filter(isAmong(versions.filter(isRejected)));
  if (rejected.length === 0) {
    const problem = "a Raspberry Pi retries undone packages apart from other patches, so these wait for the next task";
    return failedResult("PackagesHeldBack", naming(problem, heldBack));
  }
  const problem = `rejected packages are held back, because ${rejectionCause}`;
  return failedResult("PackagesRejected", naming(problem, rejected));
}

function judgeRollback(
  undone: string,
  { task, versions }: TrialHistory,
  brought: readonly PackageVersion[],
): FailedResult {
  const rejected = versions.filter(isRejected).filter(isAmong([...brought, ...task?.heldBack ?? []]));
  if (rejected.length === 0) return failedResult("PackagesUndecided", naming(undone, brought));
  const error = naming(`${undone}; rejected`, rejected);
  const others = without(brought, rejected);
  return failedResult("PackagesRejected", others.length === 0 ? error : naming(`${error}; also undone`, others));
}

function naming(problem: string, versions: readonly PackageVersion[]): string {
  return versions.length === 0 ? problem : `${problem}: ${shortList(versions.map(versionText))}`;
}

/**
 * What a device reports. If it can never have a trial and root has asked for none, the trial counts as off, so that no
 * operator makes a finding of it. Undone versions are reported all the same.
 */
export function reportFor(setting: TrialSetting, history: TrialHistory): UpgradeTrial | undefined {
  if (setting === "off") return undefined;
  const report = reportOf(history);
  const isImpossible = LASTING_OBSTACLES.some((reason) => reason === history.obstacle?.reason);
  return setting === "default" && isImpossible && report.undone === undefined ? undefined : report;
}

/** The report of a device whose trial is turned on. If any version is rejected, it names only the rejected ones. */
export function reportOf({ cause, lateness, obstacle, rejectionCause, versions }: TrialHistory): UpgradeTrial {
  const report = defined({ obstacle, nextTrial: nextTrial(lateness) });
  const lacking = lackingVersions(versions);
  if (lacking.length === 0) return report;
  const rejected = lacking.filter(isRejected);
  const undone = rejected.length > 0
    ? { verdict: "rejected", ...summaryOf(rejected, rejectionCause) } as const
    : { verdict: "undecided", ...summaryOf(lacking, cause) } as const;
  return { ...report, undone };
}

function summaryOf(versions: readonly PackageVersion[], cause = UNKNOWN_CAUSE) {
  const packages = versions.slice(0, PACKAGES_NAMED_MAX).map((one) => bounded(versionText(one), SHORT_TEXT_MAX_CHARS));
  return { cause, count: versions.length, packages };
}
