/**
 * Limits on what would otherwise grow with time, in the buckets and in the operator. Import them from `limits.ts`.
 *
 * @module
 */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** Interval between checks of how full the buckets are, in ms. Each costs one request per bucket. */
export const BUCKET_CHECK_INTERVAL_MS: number = MINUTE_MS;
/** Percentage of its size from which a bucket is crowded and swept at once. The rest takes the writes meanwhile. */
export const BUCKET_CROWDED_PERCENT = 75;
/** Bytes that the server stores beside a key and its value, roughly: framing, subject prefix and headers. */
export const BUCKET_ENTRY_OVERHEAD_BYTES = 100;
/** Interval between sweeps of a bucket that has room, in ms. A sweep reads the whole bucket. */
export const SWEEP_INTERVAL_MS = 6 * HOUR_MS;
/** Entries that one sweep holds in memory for purging: about 25 MiB. The next check continues with the rest. */
export const SWEEP_ENTRIES_MAX = 100_000;
/** Devices that one sweep trims to their budget, largest first. Each costs a few listings. */
export const SWEEP_DEVICES_MAX = 1_000;
/** Growth of a bucket that stayed crowded, in percent of its size, after which it is swept again without a pause. */
export const SWEEP_GROWTH_PERCENT = 5;
/** Purges in flight: enough to hide the round trips, too few to delay other requests. */
export const SWEEP_CONCURRENCY = 8;
/**
 * Minimum age of a delete marker that is swept, in ms. By then every watch has delivered it or has restarted, and a
 * device that missed its notice has reread the bucket several times.
 */
export const MARKER_MIN_AGE_MS = 15 * MINUTE_MS;
/**
 * How long a resource's deletion is remembered although nothing refers to the resource, in ms: a bucket restored from a
 * backup may refer to it again.
 */
export const DELETION_KEPT_MS = 21 * DAY_MS;

/** Log states, and lines about malformed documents per window, that each device adds: one for each of its documents. */
export const LOG_STATES_PER_DEVICE = 4;
/** Time after which a document that is still written malformed is logged again, in ms. */
export const MALFORMED_LOG_WINDOW_MS: number = DAY_MS;
/** Interned values that each device adds: it may have a deployment of its own, with a name and a UID. */
export const INTERNED_TEXTS_PER_DEVICE = 2;
/** Printed writes that observe mode remembers per device: its status, its attempts and a dozen deployments. */
export const OBSERVED_WRITES_PER_DEVICE = 16;
/** Printed writes that observe mode remembers whatever the fleet size, for releases, deployments and runs. */
export const OBSERVED_WRITES_BASE = 10_000;
