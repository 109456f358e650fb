/**
 * Limits on what is remembered about runs, releases and failures. Import them from `limits.ts`.
 *
 * @module
 */

/** Points of a progress curve: enough for a chart as wide as a phone, in 3 KiB. */
export const PROGRESS_POINTS_MAX = 48;
/** Failure reasons per record, most frequent first. A bad night has three or four. */
export const HISTORY_REASONS_MAX = 16;
/** Maximum length of a remembered error, in characters: the cause is at its start. */
export const HISTORY_ERROR_MAX_CHARS = 200;
/** Earlier failures whose reason a device's status keeps. Together they use under half of a device's storage budget. */
export const EARLIER_FAILURES_MAX = 8;
/** Status write intervals between two updates of a rollout's record, 30 s by default. Each update walks the fleet. */
export const ROLLOUT_RECORD_INTERVALS = 30;
/** Interval between checks that an unchanged rollout's record has not expired, in ms: a day. */
export const ROLLOUT_RECHECK_MS = 24 * 60 * 60_000;
