/**
 * Limits for NATS connections and their credential files, mostly from measured client behaviour. Import them from
 * `limits.ts`.
 *
 * @module
 */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const KIB = 1_024;
const MIB = 1_024 * KIB;

/** Timeout for one NATS connection attempt, in ms. */
export const NATS_CONNECT_TIMEOUT_MS = 15 * SECOND_MS;
/** Window in which an agent that is not READY retries NATS, in ms. */
export const NATS_RETRY_WINDOW_MS = 3 * MINUTE_MS;
/** First interval between connection attempts, in ms. */
export const NATS_RECONNECT_MIN_MS = 500;
/** Longest backoff between connection attempts, in ms: an outage of hours must not become a stampede when it ends. */
export const NATS_RECONNECT_MAX_MS = 30 * SECOND_MS;
/** Time per device over which a fleet spreads its reconnects, in ms: about the server's CPU time for one. */
export const RECONNECT_SPREAD_PER_DEVICE_MS = 5;
/** Longest such spread, in ms: a device is back before its missing heartbeats make it stale. */
export const RECONNECT_SPREAD_MAX_MS = 45 * SECOND_MS;
/** Doublings of a device's pause while a server accepts connections but stalls: 2 to 3 minutes at most. */
export const STALLED_DOUBLINGS_MAX = 2;
/** Oldest NATS server: auth callout needs it, and 2.9 loses updates after a purge. */
export const NATS_SERVER_VERSION_MIN = "2.10.0";
/** Timeout for one JetStream API request, in ms. */
export const NATS_REQUEST_TIMEOUT_MS = 5 * SECOND_MS;
/** Client ping interval, in ms: a half-dead link is noticed within three of them. */
export const NATS_PING_INTERVAL_MS = 20 * SECOND_MS;
/** Unanswered pings after which a connection counts as dead. */
export const NATS_MAX_PINGS_OUT = 2;
/** A snapshot that makes no progress for this long is an error, in ms. */
export const SNAPSHOT_STALL_TIMEOUT_MS = 10 * SECOND_MS;
/**
 * Interval between the server's heartbeats on an idle snapshot, in ms. The first one ends a snapshot whose count of
 * pending messages never reaches zero.
 */
export const SNAPSHOT_HEARTBEAT_MS = 250;
/**
 * Interval between the server's heartbeats on an idle watch, in ms. Pings detect a dead connection; these detect a lost
 * consumer on a live one, at the cost of one message per watch and device.
 */
export const WATCH_HEARTBEAT_MS = 30 * SECOND_MS;
/**
 * The same interval for the operator and `fleetctl` in a cluster, in ms. A consumer can die with another server while
 * the connection stays up. Any shorter, and a busy server's pause would make the operator list the whole fleet again.
 */
export const CLUSTER_WATCH_HEARTBEAT_MS = 5 * SECOND_MS;
/** Longest time that `fleetctl` repeats a read while a bucket has no leader, in ms. An election takes 4 to 9 s. */
export const LEADER_WAIT_MS = 15 * SECOND_MS;
/** First timeout of a request that may have gone to a dead server of a cluster, in ms: several slow round trips. */
export const FAILOVER_TIMEOUT_MIN_MS: number = SECOND_MS;
/** Pause before asking a cluster without a leader again, in ms: short compared with an election. */
export const FAILOVER_PAUSE_MS = 250;
/** Heartbeats that may be missed before a watch restarts. */
export const WATCH_HEARTBEATS_MISSED_MAX = 2;
/** Time after which the server drops a consumer that nobody listens to, in ms. */
export const CONSUMER_IDLE_MS = 5 * SECOND_MS;
/**
 * The same for a device, which may not delete its consumers, in ms. A stream that allows 1,000 consumers can then serve
 * up to 1,000 listings a second.
 */
export const DEVICE_CONSUMER_IDLE_MS: number = SECOND_MS;
/** Longest time between a device's rereads of a bucket, in watch heartbeat intervals: the cost of a lost notice. */
export const WATCH_REREAD_HEARTBEATS = 10;
/** Time until the reread after a failed read or a listing, which a lagging replica may have served, in ms. */
export const WATCH_RECHECK_MS = 10 * SECOND_MS;
/** Pause per read after a notice, in ms: a flood of forged notices causes at most 20 reads a second. */
export const NOTICE_READ_GAP_MS = 50;
/** Reads that look for an announced revision, which may be made up. Their pauses double, and add up to 51 s. */
export const NOTICE_READS_MAX = 10;
/** Keys that a device's watch reads one by one; for more, a consumer needs fewer round trips. */
export const NOTICE_KEYS_MAX = 16;
/** Step of a device's clock after which it asks for the server's time again, in ms: well above any drift. */
export const CLOCK_JUMP_MS: number = SECOND_MS;
/** First line of a NATS server that is read, in bytes: a large cluster's greeting lists its servers. */
export const NATS_INFO_MAX_BYTES = 64 * KIB;
/** Maximum size of a CA bundle, in bytes: four times a distribution's full bundle. */
export const CA_BUNDLE_MAX_BYTES: number = MIB;
/** Maximum number of files read from a CA directory: four times what a distribution ships. */
export const CA_FOLDER_FILES_MAX = 1_024;
/** Maximum size of a file with a password, a token or NATS credentials, in bytes. */
export const SECRET_FILE_MAX_BYTES = 64 * KIB;
/**
 * Maximum length of a bucket's key, in characters: far below the 4 KiB of a NATS control line with the longest API
 * subject before it.
 */
export const BUCKET_KEY_MAX_CHARS = 1_024;
/** Maximum number of server URLs per configuration. */
export const NATS_SERVERS_MAX = 16;
