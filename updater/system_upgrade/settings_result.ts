/**
 * Decides what the fleet's settings mean for the result of a system upgrade. Pure.
 *
 * A device does not know that it is a canary. So a device whose undone settings are held reports success, and adds
 * whether the repository still offers that version. The operator then stops the task if the device is a canary.
 *
 * @module
 */
import { bounded } from "../../contracts/core/formats.ts";
import type { LedgerRun } from "../../contracts/updater/ledger.ts";
import type { GuardRecord } from "./guard_record.ts";
import { failedResult, hasDoneAllSteps, type TrialResult } from "./trial_result.ts";

/** Says why a version of the settings is not installed, as the error of `SettingsNotInstalled`. */
export function notInstalledText(version: string, cause: string): string {
  return bounded(`settings ${version} were not installed: ${cause}`);
}

/**
 * Judges a system upgrade by the device's settings. Every upgrade fails while they are undone, and not only the one
 * that brought them. Otherwise a canary would pass the next task, which would send the settings to all other devices.
 * A hold on the package exempts the device. The operator then stops the task at a canary, by `summary.heldSettings`.
 *
 * @param isOverdue Whether the guard has taken so long that the upgrade must end without its verdict
 */
export function judgeSettings(run: LedgerRun, record: GuardRecord | null, isOverdue: boolean): TrialResult {
  // An upgrade that is still running has no result yet, and one that broke off has a better reason.
  if (!hasDoneAllSteps(run)) return { kind: "unchanged" };
  if (record?.verdict === "installed" || record?.verdict === "pending") {
    if (!isOverdue) return { kind: "waiting", detail: `settings ${record.version} are on trial` };
    return failedResult(
      "SettingsUndecided",
      `settings ${record.version} got no verdict from fleet-settings-trial.service`,
    );
  }
  if (run.missingSettings !== undefined) {
    const skipped = run.skippedSources === undefined ? "" : `; skipped sources: ${run.skippedSources}`;
    return failedResult("SettingsNotInstalled", `${run.missingSettings}${skipped}`);
  }
  if (record === null || record.verdict === "accepted") return { kind: "unchanged" };
  // The hold counts as the upgrade found it, so that setting or ending a hold changes no earlier result.
  if (run.summary.heldSettings?.version === record.version) return { kind: "unchanged" };
  const reason = record.verdict === "rejected" ? "SettingsRejected" : "SettingsUndecided";
  return failedResult(reason, `settings ${record.version} were undone, because ${record.cause}`);
}
