/**
 * Limits for `fleetctl`. Import them from `limits.ts`.
 *
 * @module
 */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const MIB = 1_024 * 1_024;

/**
 * Maximum size of one file that `fleetctl apply` reads, in bytes: ten thousand devices with their groups and labels.
 */
export const MANIFEST_MAX_BYTES = 4 * MIB;
/** Maximum number of documents per file that `fleetctl apply` reads. */
export const MANIFEST_DOCUMENTS_MAX = 10_000;
/**
 * Maximum number of times `fleetctl` retries a change after a conflict. Each conflict means that another writer
 * succeeded.
 */
export const CONFLICT_RETRIES_MAX = 16;
/** How long `fleetctl` works before it shows progress, in ms. */
export const PROGRESS_AFTER_MS = 2 * SECOND_MS;
/** Devices whose heartbeats `fleetctl` reads one by one; for more of them one snapshot of the bucket is cheaper. */
export const HEARTBEATS_ONE_BY_ONE_MAX = 16;
/** Maximum length of one changed field that a dry run shows, in characters: an artifact with its URL and digest. */
export const FIELD_CHANGE_MAX_CHARS = 400;
/** Maximum number of malformed documents or manifest errors that `fleetctl` lists; more usually share a cause. */
export const FLEETCTL_PROBLEMS_MAX = 20;
/** Maximum number of system upgrades per device that `fleetctl describe` lists; JSON has all that are kept. */
export const SYSTEM_UPGRADES_LISTED_MAX = 10;
/** Time that the operator has to judge a device's liveness before `fleetctl` does it by the newest heartbeat, in ms. */
export const LIVENESS_OVERDUE_MS = 10 * SECOND_MS;
/**
 * How long an online device may leave an intent unanswered before `fleetctl` warns, in ms: it normally reacts at once.
 */
export const INTENT_PENDING_WARNING_MS = 2 * MINUTE_MS;
/** How long before credentials or certificates expire `fleetctl` warns, in ms: two weeks. */
export const CREDENTIALS_EXPIRY_WARNING_MS = 14 * 24 * 60 * MINUTE_MS;
/** How long shell completion waits for the fleet, in ms: the prompt is frozen meanwhile. */
export const COMPLETION_TIMEOUT_MS = 5 * SECOND_MS;
/** Largest value of `fleetctl --timeout`, in s: an hour. */
export const COMMAND_TIMEOUT_MAX_S = 3_600;

/** Length of a hold without `--until`, in ms: a day covers a site visit, and a forgotten hold costs little. */
export const HOLD_DEFAULT_MS = 24 * 3_600_000;
/** Longest hold that a command sets, in s: 90 days cover a seasonal freeze, and catch a mistyped year. */
export const HOLD_MAX_S = 90 * 86_400;
/** Longest wait between two checks of a hold, in ms: timers neither span months nor notice a stepped clock. */
export const HOLD_LOOK_MS = 600_000;
/** Maximum size of a device's hold file, in bytes: the longest reason, with room for fields added later. */
export const HOLD_FILE_MAX_BYTES = 4_096;
/** Largest `--timeout` of `fleetctl wait`, in s: two weeks, well within what a timer can hold. */
export const WAIT_TIMEOUT_MAX_S = 1_209_600;
