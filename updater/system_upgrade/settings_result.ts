/**
 * Decides what the fleet's settings mean for the result of a system upgrade. Pure.
 *
 * The ledger records an upgrade as ended at the boot that begins the trial of its settings, because older updaters
 * refuse a ledger with a new phase, step or reason. So the updater corrects the status that it reports.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { FailureClass } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { type LedgerRun, statusOfRun } from "../../contracts/updater/ledger.ts";
import { hasOnlySkippedSources, type SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { GuardRecord } from "./guard_record.ts";

/** The failures that settings can add to an upgrade, and their classes. A test compares this table with the docs. */
export const SETTINGS_FAILURES = {
  SettingsNotInstalled: "policy",
  SettingsRejected: "policy",
  SettingsUndecided: "environment",
} as const satisfies Record<string, FailureClass>;

export interface SettingsFailure {
  readonly reason: keyof typeof SETTINGS_FAILURES;
  readonly error: string;
}

/** Says why a version of the settings is not installed, as the error of `SettingsNotInstalled`. */
export function notInstalledText(version: string, cause: string): string {
  return bounded(`settings ${version} were not installed: ${cause}`);
}

export type SettingsResult =
  /** The ledger's status stands. */
  | { readonly kind: "unchanged" }
  /** The upgrade has no result until the guard has a verdict. */
  | { readonly kind: "waiting"; readonly version: string }
  | { readonly kind: "failed" } & SettingsFailure;

/**
 * Judges a system upgrade by the device's settings. Every upgrade fails while they are undone, and not only the one
 * that brought them. Otherwise a canary would pass the next task, which would send the settings to all other devices.
 * A hold on the package exempts the device. The operator then stops the task at a canary, by `summary.heldSettings`.
 *
 * @param isOverdue Whether the guard has taken so long that the upgrade must end without its verdict
 */
export function judgeSettings(run: LedgerRun, record: GuardRecord | null, isOverdue: boolean): SettingsResult {
  // An upgrade that is still running has no result yet, and one that broke off has a better reason.
  if (run.phase !== "succeeded" && !hasOnlySkippedSources(statusOfRun(run))) return { kind: "unchanged" };
  const failed = (reason: SettingsFailure["reason"], error: string) => ({ kind: "failed", reason, error } as const);
  if (record?.verdict === "installed" || record?.verdict === "pending") {
    if (!isOverdue) return { kind: "waiting", version: record.version };
    return failed("SettingsUndecided", `settings ${record.version} got no verdict from fleet-settings-trial.service`);
  }
  if (run.missingSettings !== undefined) {
    const skipped = run.skippedSources === undefined ? "" : `; skipped sources: ${run.skippedSources}`;
    return failed("SettingsNotInstalled", bounded(`${run.missingSettings}${skipped}`));
  }
  if (record === null || record.verdict === "accepted") return { kind: "unchanged" };
  // The hold counts as the upgrade found it, so that setting or ending a hold changes no earlier result.
  if (run.summary.heldSettings?.version === record.version) return { kind: "unchanged" };
  const reason = record.verdict === "rejected" ? "SettingsRejected" : "SettingsUndecided";
  return failed(reason, `settings ${record.version} were undone, because ${record.cause}`);
}

/** Corrects the status of a system upgrade that the ledger has recorded as ended. */
export function withSettingsResult(status: SystemUpgradeStatus, result: SettingsResult): SystemUpgradeStatus {
  const earlier = status.transitions.slice(0, -1);
  switch (result.kind) {
    case "unchanged":
      return status;
    case "waiting":
      return defined({
        ...status,
        phase: "rebooting",
        detail: `settings ${result.version} are on trial`,
        transitions: earlier,
        reason: undefined,
        failureClass: undefined,
        error: undefined,
        completedAt: undefined,
      });
    case "failed": {
      const { error, reason } = result;
      const transitions = [...earlier, { phase: "failed", at: status.updatedAt, code: reason } as const];
      return { ...status, phase: "failed", reason, failureClass: SETTINGS_FAILURES[reason], error, transitions };
    }
  }
}
