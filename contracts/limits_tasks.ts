/**
 * Limits for task runs and their documents. Import them from `limits.ts`.
 *
 * @module
 */

const KIB = 1_024;
const MINUTE_S = 60;
const DAY_S = 24 * 60 * MINUTE_S;

// ---- A run ----

/** Shortest deadline of a run, in s: a device must get its intent, answer and send a heartbeat within it. */
export const TASK_DEADLINE_MIN_S: number = MINUTE_S;
/** Longest deadline of a run, in s: a week; intents, plans and ledgers are kept for longer than it. */
export const TASK_DEADLINE_MAX_S = 7 * DAY_S;

// ---- The frozen plan ----

/**
 * Maximum number of devices per chunk of a plan: with the longest ids it stays far below the 1 MiB of one NATS message.
 */
export const TASK_PLAN_CHUNK_DEVICES_MAX = 2_000;
/** Maximum number of chunks per plan: enough for the largest fleet. */
export const TASK_PLAN_CHUNKS_MAX = 50;
/** Maximum number of documents listing left-out devices: enough for the largest fleet, plus one per reason. */
export const TASK_LEFT_OUT_DOCUMENTS_MAX = 64;
/** Maximum size of a manifest or a chunk, in bytes: a chunk of the longest ids, with room for fields added later. */
export const TASK_PLAN_MAX_BYTES = 192 * KIB;
/** Bytes of plans that one device may need: dozens of kept runs over the whole fleet, at common lengths of ids. */
export const TASK_PLAN_DEVICE_BYTES: number = KIB;

// ---- Documents of system upgrades ----

/** Maximum size of a system-upgrade attempt, in bytes: its members are few and short. */
export const SYSTEM_ATTEMPT_MAX_BYTES = 4 * KIB;
/** Bytes of attempts that one device may need: few runs are under way at once, and their intents are small. */
export const SYSTEM_ATTEMPT_DEVICE_BYTES = 2 * KIB;
/** Maximum size of a system-upgrade status, in bytes: every member at its limit, with room for fields added later. */
export const SYSTEM_STATUS_MAX_BYTES = 48 * KIB;
/**
 * Status bytes budgeted per device: one run a day for the 30 days of retention. A success that names 24 packages of
 * each kind takes 2,268 bytes in the bucket, so 30 take 67 KiB; the rest covers a few failures, which are longer. With
 * a full bucket, devices would upgrade but could not report it.
 */
export const SYSTEM_STATUS_DEVICE_BYTES = 72 * KIB;
/** Maximum number of packages of each kind named in a summary; all are counted. */
export const PACKAGES_NAMED_MAX = 24;
/** Maximum length of a package's name with its architecture, in characters: Debian's longest has about 80. */
export const PACKAGE_NAME_MAX_CHARS = 96;
/** Maximum size of a failed command's report as JSON, in bytes. */
export const COMMAND_REPORT_MAX_BYTES = 8 * KIB;
/** Maximum length of the name of a failed command, in characters. */
export const COMMAND_NAME_MAX_CHARS = 256;

// ---- History ----

/** Maximum size of the record of an ended run, in bytes: its spec at the limits of groups and labels. */
export const TASK_HISTORY_MAX_BYTES = 128 * KIB;
/** History bytes budgeted per device: records are per run, and larger fleets have more runs. */
export const TASK_HISTORY_DEVICE_BYTES: number = KIB;

// ---- Retention: always longer than a run can last ----

/** Age at which an intent expires, in s: longer than the longest deadline, so that no running attempt loses its own. */
export const SYSTEM_INTENT_MAX_AGE_S = 9 * DAY_S;
/** Age at which a status expires, in s: a month in which people look for what happened. */
export const SYSTEM_STATUS_MAX_AGE_S = 30 * DAY_S;
/** Age at which a plan expires, in s: as long as the statuses of its devices. */
export const TASK_PLAN_MAX_AGE_S = 30 * DAY_S;
/** Age at which the record of an ended run expires, in s: a year. */
export const TASK_HISTORY_MAX_AGE_S = 365 * DAY_S;

// ---- The operator's work on runs ----

/** Maximum number of devices named in a run's error; the rest are only counted. */
export const NAMED_DEVICES_MAX = 5;
/** Polling interval while planning waits for updaters to report their capabilities, in ms. */
export const UPDATER_LOOK_MS = 1_000;

/** Chunks of a plan that are read or written at a time: enough to hide round trips, few enough to hold in memory. */
export const PLAN_CHUNKS_AT_ONCE = 8;
/**
 * Intents written between two reads of the run. This many can still be written, and then withdrawn, after another
 * operator has ended it.
 */
export const RELEASE_BATCH = 64;
/** Intents removed before yielding to other work. */
export const WITHDRAW_BATCH = 64;
/** How long to wait after a deadline for results that the broker received in time, in ms. */
export const DEADLINE_SETTLE_MS = 2_000;
/**
 * How long to wait for something that may merely be late, in ms: the run of an unknown intent, a plan, or the
 * capabilities of a device whose agent has just started.
 */
export const ORPHAN_SETTLE_MS = 30_000;
/** Interval between checks of an ended run's remaining intents, in ms; a result triggers one sooner. */
export const ENDED_RUN_LOOK_MS = 60 * MINUTE_S * 1_000;

// ---- Schedules ----

/** Maximum length of a cron expression, in characters: enough to list every hour, month and weekday. */
export const CRON_MAX_CHARS = 128;
/** How late a tick may still get its run, in percent of the time from it to the next tick. */
export const TICK_LATE_MAX_PERCENT = 25;
/** Upper limit of that delay, in ms: a quarter of a week would move a night's upgrade into the working day. */
export const TICK_LATE_MAX_MS = 3 * 60 * MINUTE_S * 1_000;
/** How late a request to run now may still get its run, in ms: long enough to outlast a dead operator's claim. */
export const RUN_REQUEST_LATE_MAX_MS = 10 * MINUTE_S * 1_000;
/** How long only one operator may create a schedule's next run, in ms: well above the time limit of a store write. */
export const RUN_CLAIM_MS = 4 * MINUTE_S * 1_000;
/** Longest wait between two checks of a schedule, in ms: timers do not notice when the wall clock is stepped. */
export const SCHEDULE_LOOK_MS = MINUTE_S * 1_000;
/** Ended runs kept per schedule, so that the store does not fill up. Older ones remain in the task history. */
export const SCHEDULE_RUNS_KEPT = 30;
/** How long after a tick a missing reaction suggests that no operator is running, in ms: more than one claim. */
export const TICK_OVERDUE_MS = 5 * MINUTE_S * 1_000;
