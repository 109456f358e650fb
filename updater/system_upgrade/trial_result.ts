/**
 * What the trials of settings and packages make of the result of a system upgrade. Pure.
 *
 * The ledger records an upgrade as ended at the boot that begins its trial, because older updaters refuse a ledger with
 * a new phase, step or reason. So the updater corrects the status that it reports.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { FailureClass } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { type LedgerRun, statusOfRun } from "../../contracts/updater/ledger.ts";
import { hasOnlySkippedSources, type SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { HoldDelay } from "./guard_record.ts";

/** The failures that a trial can add to an upgrade, and their classes. A test compares this table with the docs. */
export const TRIAL_FAILURES = {
  SettingsNotInstalled: "policy",
  SettingsRejected: "policy",
  SettingsUndecided: "environment",
  PackagesUndecided: "environment",
  PackagesRejected: "policy",
  PackagesHeldBack: "environment",
} as const satisfies Record<string, FailureClass>;

export interface TrialFailure {
  readonly reason: keyof typeof TRIAL_FAILURES;
  readonly error: string;
  /** True if the device has its earlier packages again. The reason does not tell: holding versions back fails too. */
  readonly isUndone?: boolean;
}

export type TrialResult =
  /** The ledger's status stands. A detail says why the upgrade had no trial. */
  | { readonly kind: "unchanged"; readonly detail?: string }
  /** The upgrade has no result until the guard has a verdict. */
  | { readonly kind: "waiting"; readonly detail: string }
  | FailedResult;

export type FailedResult = { readonly kind: "failed" } & TrialFailure;

export function failedResult(reason: TrialFailure["reason"], error: string): FailedResult {
  return { kind: "failed", reason, error: bounded(error) };
}

/** Whether an upgrade has ended, and none of its steps has failed. */
export function hasDoneAllSteps(run: LedgerRun): boolean {
  return run.phase === "succeeded" || hasOnlySkippedSources(statusOfRun(run));
}

/** Combines the results of both trials. The packages' reason wins, but rejected settings must stop the schedule. */
export function combineResults(settings: TrialResult, packages: TrialResult): TrialResult {
  if (settings.kind === "unchanged") return packages;
  if (settings.kind === "waiting" || packages.kind === "unchanged") return settings;
  if (packages.kind === "waiting") return packages;
  const [first, second] = settings.reason === "SettingsRejected" ? [settings, packages] : [packages, settings];
  return { ...packages, ...failedResult(first.reason, `${first.error}; ${second.error}`) };
}

/** Makes a waiting result say so if a guard is waiting for the end of a local hold. */
export function withHoldDelay(result: TrialResult, delays: readonly HoldDelay[]): TrialResult {
  const cause = delays.find(({ waitingCause }) => waitingCause !== undefined)?.waitingCause;
  if (result.kind !== "waiting" || cause === undefined) return result;
  const detail = `a local hold delays the rollback by two hours at most; the trial has failed, because ${cause}`;
  return { ...result, detail: bounded(detail) };
}

/** Moves the end of a system upgrade to the time of its verdict. A clock that has gone back moves nothing. */
export function withVerdictTime(status: SystemUpgradeStatus, at: string | undefined): SystemUpgradeStatus {
  if (at === undefined || Date.parse(at) <= Date.parse(status.updatedAt)) return status;
  const transitions = status.transitions.map((one, index, all) => index === all.length - 1 ? { ...one, at } : one);
  return { ...status, updatedAt: at, completedAt: at, transitions };
}

/** Corrects the status of a system upgrade that the ledger has recorded as ended. */
export function withTrialResult(status: SystemUpgradeStatus, result: TrialResult): SystemUpgradeStatus {
  const earlier = status.transitions.slice(0, -1);
  switch (result.kind) {
    case "unchanged":
      return result.detail === undefined ? status : { ...status, detail: result.detail };
    case "waiting":
      return defined({
        ...status,
        phase: "rebooting",
        detail: result.detail,
        transitions: earlier,
        reason: undefined,
        failureClass: undefined,
        error: undefined,
        failedCommand: undefined,
        completedAt: undefined,
      });
    case "failed": {
      const { error, reason } = result;
      const transitions = [...earlier, { phase: "failed", at: status.updatedAt, code: reason } as const];
      const summary = result.isUndone ? { ...status.summary, undone: true } : status.summary;
      const failureClass = TRIAL_FAILURES[reason];
      return defined({ ...status, phase: "failed", reason, failureClass, error, summary, transitions });
    }
  }
}
