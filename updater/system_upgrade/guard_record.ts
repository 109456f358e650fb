/**
 * The record of the settings package's guard, as the updater reads it. Pure. The guard is a shell script that works
 * without any updater, and its states are in `deploy/apt/guard/states.sh`.
 *
 * The package may be newer than the updater. So the updater reads the record's verdict, and never its state.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import { SETTINGS_TEXT_MAX_CHARS, type UndoneSettings } from "../../contracts/devices/settings.ts";
import type { SystemUpgradeSummary } from "../../contracts/updater/system_upgrade.ts";
import { printable } from "../../lib/printable.ts";

/**
 * What the guard says about the installed version of the settings.
 *
 * - `accepted`: It has passed its trial, or root has installed it by hand.
 * - `installed`: A task has unpacked it, and its trial begins at the next boot.
 * - `pending`: The guard is trying it, undoing it, or checking the earlier settings for comparison.
 * - `undecided`: It is undone, but an outage or a power cut may be to blame.
 * - `rejected`: It is undone for good.
 */
export const GUARD_VERDICTS = ["accepted", "installed", "pending", "undecided", "rejected"] as const;

export interface GuardRecord {
  readonly verdict: (typeof GUARD_VERDICTS)[number];
  readonly version: string;
  /** The check that the version has failed. */
  readonly cause: string;
  /** Why a grant or another part of the settings could not be applied. */
  readonly problem?: string;
  /** True if the version is undone, and root holds the package with `apt-mark`. */
  readonly isHeld?: boolean;
  readonly holdDelay?: HoldDelay;
}

/** How a local hold has delayed the rollback of a trial that has no verdict yet. */
export interface HoldDelay {
  readonly durationMs: number;
  /** The failed check, while the guard is waiting for the hold to end. */
  readonly waitingCause?: string;
}

/** The longest time by which a local hold delays a rollback, in ms. */
export const HOLD_DELAY_MAX_MS = 2 * 3_600_000;

/** Reads the delay from the fields of either guard's record. */
export function holdDelayOf(fields: ReadonlyMap<string, string>, cause: string): HoldDelay | undefined {
  const durationMs = Math.min(Number(fields.get("held_seconds")) * 1_000, HOLD_DELAY_MAX_MS);
  if (fields.get("verdict") !== "pending" || !(durationMs > 0)) return undefined;
  return defined({ durationMs, waitingCause: fields.get("awaits_hold") === "yes" ? cause : undefined });
}

/** Splits a guard's record, which has a line `NAME=VALUE` for each field. */
export function recordFields(record: string): ReadonlyMap<string, string> {
  return new Map(record.matchAll(/^(\w+)=(.*)$/gm).map(([, name = "", value = ""]) => [name, value]));
}

/**
 * Parses the guard's record. An unknown verdict counts as undecided, so that it cannot pass a canary.
 *
 * @param problem The content of the guard's file `problem`, if that exists
 */
export function parseGuardRecord(record: string, problem = ""): GuardRecord {
  const fields = recordFields(record);
  const line = (value = "", maxChars = SETTINGS_TEXT_MAX_CHARS) => bounded(printable(value.trim()), maxChars);
  const cause = line(fields.get("cause")) || "the guard's record names no cause";
  return defined({
    verdict: GUARD_VERDICTS.find((verdict) => verdict === fields.get("verdict")) ?? "undecided",
    version: line(fields.get("version"), SHORT_TEXT_MAX_CHARS),
    cause,
    holdDelay: holdDelayOf(fields, cause),
    problem: line(problem) || undefined,
  });
}

/** Whether the guard has undone the installed version, and has a verdict on it. */
export function isUndone(record: GuardRecord | null): record is GuardRecord & Pick<UndoneSettings, "verdict"> {
  return record?.verdict === "rejected" || record?.verdict === "undecided";
}

/** Whether a task must put the settings in place again, for another trial. */
export function needsRetry(record: GuardRecord | null): boolean {
  return record?.verdict === "undecided" && !record.isHeld;
}

/** Whether a task must reboot the device to give the settings a trial, even if it has no package to install. */
export function needsBoot(record: GuardRecord | null): boolean {
  return record?.verdict === "installed" || needsRetry(record);
}

/**
 * The settings that the guard has undone.
 *
 * @param summary That of the latest system upgrade
 */
export function undoneSettingsOf(
  record: GuardRecord | null,
  summary?: SystemUpgradeSummary,
): UndoneSettings | undefined {
  if (!isUndone(record)) return undefined;
  const { cause, isHeld, verdict, version } = record;
  if (!isHeld) return { version, verdict, cause };
  const isSuperseded = summary?.heldSettings?.version === version && !summary.heldSettings.offered;
  return defined({ version, verdict, cause, held: true, superseded: isSuperseded || undefined });
}
