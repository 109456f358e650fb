/**
 * When a problem is worth reporting, and when it is worth waking someone. `fleetctl status` and the alerting rules share
 * these thresholds. Import them from `limits.ts`.
 *
 * @module
 */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** Devices that must fail or fall silent before it is urgent. One or two are usually a problem of those devices. */
export const URGENT_DEVICES_MIN = 3;
/** Interval between an operator's heartbeats, in ms: a small part of the time after which its absence is urgent. */
export const OPERATOR_HEARTBEAT_MS: number = MINUTE_MS;
/** How long work may wait for an operator before none is presumed to run, in ms: longer than any restart. */
export const OPERATOR_DOWN_AFTER_MS = 10 * MINUTE_MS;

/** How long devices must stay silent before it is urgent, in ms: longer than a reboot of theirs or their router's. */
export const SILENCE_URGENT_AFTER_MS = 10 * MINUTE_MS;
/** How long a silence stays urgent, in ms. After half a day it is the day's median, and no longer news. */
export const SILENCE_URGENT_FOR_MS = 12 * HOUR_MS;
/** Percentage of the fleet above which newly silent devices suggest a central cause. */
export const FLEET_SILENT_PERCENT = 5;
/** Time within which that part of the fleet must fall silent, in ms, so that everyday outages do not add up. */
export const FLEET_SILENT_WINDOW_MS: number = HOUR_MS;
/** Time within which most of a site's devices fall silent if the site has lost power or its network, in ms. */
export const SITE_SILENT_WINDOW_MS = 5 * MINUTE_MS;

/** How far back a release's failures count as happening now, in ms. */
export const RELEASE_FAILING_WINDOW_MS: number = HOUR_MS;
/** Percentage of the attempts ended in that time above which failures are more than bad luck. */
export const RELEASE_FAILING_PERCENT = 2;
/** Devices quarantined in that time that make it urgent. It is low, because each one needs a visit. */
export const QUARANTINED_URGENT_MIN = 2;
/** How long online devices may wait for a release while none is upgrading, in ms. */
export const RELEASE_STUCK_AFTER_MS: number = HOUR_MS;

/** How long a device may report `rebooting` before it counts as not back, in ms: enough for a file system check. */
export const REBOOT_OVERDUE_MS = 20 * MINUTE_MS;
/** Devices of one run that must be overdue before the upgrade itself is suspect. */
export const REBOOTS_OVERDUE_URGENT_MIN = 5;
/** How long a failed run or a skipped tick is reported, in ms: from Friday night until Monday. */
export const RUN_FAILED_SHOWN_MS = 3 * DAY_MS;
/** How long a schedule's tick may stay unhandled, in ms: longer than a restart of the operator. */
export const SCHEDULE_LATE_AFTER_MS = 15 * MINUTE_MS;

/** Percentage of a deployment's targets above which failures are urgent. */
export const DEPLOYMENT_FAILING_PERCENT = 10;
/** How long a deployment must be failing before it is urgent, in ms: devices retry by themselves. */
export const DEPLOYMENT_FAILING_AFTER_MS = 15 * MINUTE_MS;

/** Time left from which expiring credentials are urgent, in ms: a weekend. Afterwards the device needs a visit. */
export const CREDENTIALS_EXPIRY_URGENT_MS = 2 * DAY_MS;
/** Percentage of its size above which a bucket is urgent: sweeping has not helped, and writes will soon fail. */
export const BUCKET_FULL_PERCENT = 90;

/** Percentage of the failed devices that must share a trait for it to be reported. */
export const TRAIT_FAILED_PERCENT = 80;
/** Highest percentage of the successful devices that may have that trait too. */
export const TRAIT_SUCCEEDED_PERCENT = 30;
/** Successful devices needed for that comparison. With fewer, any trait looks guilty. */
export const TRAIT_SUCCESSES_MIN = 10;

/** How far back finished devices set the pace from which an end is estimated, in ms: about one system upgrade. */
export const PACE_WINDOW_MS = 30 * MINUTE_MS;
