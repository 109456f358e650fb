/**
 * Every limit in the system, with its unit and rationale. `limits_test.ts` asserts how they relate, and pins the ones
 * that are part of the upgrade protocol.
 *
 * @module
 */

export * from "./limits_artifacts.ts";
export * from "./limits_control_plane.ts";
export * from "./limits_dashboard.ts";
export * from "./limits_deployments.ts";
export * from "./limits_findings.ts";
export * from "./limits_fleetctl.ts";
export * from "./limits_growth.ts";
export * from "./limits_identity.ts";
export * from "./limits_history.ts";
export * from "./limits_kubernetes.ts";
export * from "./limits_nats.ts";
export * from "./limits_rollouts.ts";
export * from "./limits_system_upgrade.ts";
export * from "./limits_tasks.ts";

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const KIB = 1_024;
const MIB = 1_024 * KIB;

// ---- Artifact transfer ----

/** Timeout for connecting to the artifact's host, in ms. It does not include waiting for the response. */
export const HTTPS_CONNECT_TIMEOUT_MS = 15 * SECOND_MS;
/** Timeout for the whole artifact request, in ms. */
export const HTTPS_REQUEST_TIMEOUT_MS = 5 * MINUTE_MS;
/** Maximum size of an artifact, in bytes; an attempt can only lower it. */
export const ARTIFACT_MAX_BYTES = 100 * MIB;
/** Longest artifact URL, in characters: below every common proxy's and server's request-line limit of 8 KiB. */
export const ARTIFACT_URL_MAX_CHARS = 2_048;
/** Free bytes that must remain on the file system of the binaries after an install: room for logs and dpkg. */
export const INSTALL_RESERVE_BYTES = 64 * MIB;
/** Consecutive fetch retries without progress before the link counts as down. */
export const FETCH_RESUMES_MAX = 10;
/** Upper bound of the first delay before resuming a transfer, in ms. */
export const FETCH_RESUME_MIN_MS = 500;
/** Maximum delay before resuming a transfer, in ms: ten of these outlast a router restart. */
export const FETCH_RESUME_MAX_MS = 15 * SECOND_MS;
/** Idle time after which a connection counts as broken, in ms. It doubles with each try until the first response. */
export const FETCH_STALL_TIMEOUT_MS = 30 * SECOND_MS;
/** Read buffer for a response body, in bytes: the runtime delivers at most 16 KiB today, but may deliver more later. */
export const FETCH_READ_BYTES = 64 * KIB;
/** Bytes written to a large file between background syncs, and so roughly what is left for the final one. */
export const SYNC_BEHIND_BYTES = 8 * MIB;
/** Chunk of a streaming digest, in bytes: the fastest size measured that keeps the event loop free. */
export const DIGEST_CHUNK_BYTES: number = MIB;

// ---- Probe, stop, start ----

/** Timeout for the whole candidate probe, in ms. */
export const PROBE_TIMEOUT_MS = 4 * MINUTE_MS;
/** Maximum probe output, in bytes; more is discarded and fails the probe. */
export const PROBE_OUTPUT_MAX_BYTES = 64 * KIB;
/** How long to retry executing a candidate that is still open for writing, in ms: a fork can hold it briefly. */
export const EXEC_BUSY_RETRY_MS: number = SECOND_MS;
/** Interval between those retries, in ms. */
export const EXEC_BUSY_PAUSE_MS = 25;
/** How long to keep reading a process's output after it exits, in ms: a descendant may hold the pipe forever. */
export const OUTPUT_GRACE_MS = 500;
/** How long to wait for a killed process, in ms: only one stuck in the kernel takes longer. */
export const KILL_GRACE_MS = 2 * SECOND_MS;
/** Interval between checks of the rest of a process group, in ms. */
export const PROCESS_POLL_MS = 20;
/** Maximum number of checks per self-test report. */
export const PROBE_CHECKS_MAX = 32;
/** systemd's timeout for stopping the agent (TimeoutStopSec), in ms. */
export const SERVICE_STOP_TIMEOUT_MS = 60 * SECOND_MS;
/** The updater's timeout for stopping the agent, in ms. */
export const UPDATER_STOP_BOUND_MS = 65 * SECOND_MS;
/** systemd's timeout for starting the agent (TimeoutStartSec), in ms. */
export const SERVICE_START_TIMEOUT_MS = 4 * MINUTE_MS;
/** The updater's timeout for starting the agent, in ms. */
export const UPDATER_START_BOUND_MS: number = 4 * MINUTE_MS + 15 * SECOND_MS;
/** Delay before a service is restarted (RestartSec), in ms. */
export const SERVICE_RESTART_DELAY_MS = 3 * SECOND_MS;
/** Size at which the process adapter trims the agent's output, in bytes. */
export const AGENT_OUTPUT_MAX_BYTES = 4 * MIB;
/** Bytes of agent output kept after trimming. */
export const AGENT_OUTPUT_KEPT_BYTES = 64 * KIB;
/** Interval between checks of the agent output's size, in ms. */
export const AGENT_OUTPUT_CHECK_MS: number = SECOND_MS;
/** Bytes searched for the last lines of output: enough for 20 lines in any alphabet. */
export const OUTPUT_TAIL_BYTES = 32 * KIB;
/** Interval between liveness checks of an adopted agent, which is not a child of this updater, in ms. */
export const ADOPTED_POLL_MS = 250;
/** Maximum size of the process adapter's record of the agent's process, in bytes. */
export const PROCESS_RECORD_MAX_BYTES = 4 * KIB;
/**
 * Timeout for a query to the service manager or system log, in ms: both answer within a second unless the machine
 * hangs.
 */
export const SYSTEM_TOOL_TIMEOUT_MS = 10 * SECOND_MS;
/** Maximum output of such a query, in bytes: an agent's last lines at the log's maximum line length. */
export const SYSTEM_TOOL_OUTPUT_MAX_BYTES: number = MIB;
/** Initial delay before retrying a rollback after an environment fault, in ms. */
export const ROLLBACK_RETRY_MIN_MS = 5 * SECOND_MS;
/** Maximum delay before retrying a rollback after an environment fault, in ms. */
export const ROLLBACK_RETRY_MAX_MS = 5 * MINUTE_MS;

// ---- Updater socket ----

/** Time a client has to send its request, in ms. */
export const SOCKET_READ_TIMEOUT_MS = 10 * SECOND_MS;
/** Time to answer a status request, in ms. */
export const SOCKET_STATUS_TIMEOUT_MS = 15 * SECOND_MS;
/** Time to answer an upgrade request, in ms. */
export const SOCKET_UPGRADE_TIMEOUT_MS = 20 * MINUTE_MS;
/** Maximum size of one socket request or response, in bytes. */
export const SOCKET_MESSAGE_MAX_BYTES: number = MIB;
/** Maximum number of concurrent socket handlers. */
export const SOCKET_HANDLERS_MAX = 32;
/** Maximum number of waiting upgrade requests, which leaves half of the handlers for status. */
export const SOCKET_UPGRADE_WAITERS_MAX = SOCKET_HANDLERS_MAX / 2;
/** Time a client has to read its response, in ms. */
export const SOCKET_WRITE_TIMEOUT_MS = 10 * SECOND_MS;
/** How long to discard a client's remaining input after responding, so that it receives the response, in ms. */
export const SOCKET_LINGER_MS: number = SECOND_MS;
/** Maximum number of refusals sent concurrently; further connections are simply closed. */
export const SOCKET_REFUSALS_MAX = 32;
/** Delay after a failed accept, in ms, so that a resource such as file descriptors can free up. */
export const SOCKET_ACCEPT_PAUSE_MS = 100;
/** Maximum length of a Unix socket path, in bytes: the kernel's 108 minus the terminating NUL. */
export const UNIX_SOCKET_PATH_MAX_BYTES = 107;

// ---- Journal and status ----

/** Maximum number of retained transitions per attempt. */
export const TRANSITIONS_MAX = 16;
/** Maximum length of a detail or an error, in characters. */
export const DETAIL_MAX_CHARS = 1_024;
/** Maximum size of the journal, in bytes. */
export const JOURNAL_MAX_BYTES = 64 * KIB;
/** Remembered outcomes, so that a repeated old attempt never runs again. */
export const JOURNAL_HISTORY_MAX = 64;
/** Preallocated journal slots: more than the writes that the longest transaction still needs once the disk is full. */
export const JOURNAL_RESERVE_SLOTS = 12;
/**
 * Interval between checks of the journal's reserve, in ms: slots used on a full disk are recreated once there is room.
 */
export const RESERVE_REFILL_INTERVAL_MS = 10 * SECOND_MS;
/** How long a stopping updater waits for work in progress, in ms; the journal makes a longer wait unnecessary. */
export const UPDATER_SHUTDOWN_MS = 5 * SECOND_MS;
/** Maximum size of a failed candidate's post-mortem, in bytes. */
export const POST_MORTEM_MAX_BYTES = 8 * KIB;
/** Maximum number of output lines kept per failed candidate. */
export const POST_MORTEM_LINES_MAX = 20;
/** Maximum length of one kept output line, in characters. */
export const POST_MORTEM_LINE_MAX_CHARS = 256;
/** Maximum length of a `STATUS=` text, in characters. */
export const STATUS_TEXT_MAX_CHARS = 512;
/** Maximum size of one sd_notify datagram, in bytes: systemd's own bound is a page. */
export const NOTIFY_MESSAGE_MAX_BYTES = 4 * KIB;
/** Initial delay before READY is sent again, in ms. */
export const NOTIFY_RETRY_MIN_MS = 50;
/** Maximum delay before READY is sent again, in ms: a supervisor that comes back learns of it within a second. */
export const NOTIFY_RETRY_MAX_MS: number = SECOND_MS;
/** Longest wait for one best-effort notification, in ms: a supervisor that does not read must not stop its service. */
export const NOTIFY_SEND_TIMEOUT_MS: number = SECOND_MS;

// ---- Files ----

/** Maximum tries for a unique temporary name; with 64 random bits, only a broken random source needs a second. */
export const TEMP_NAME_TRIES_MAX = 8;
/** Maximum tries to lock a file that keeps being replaced between open and lock. */
export const LOCK_TRIES_MAX = 8;
/** Longest single timer, in ms: the runtime fires immediately if the delay exceeds 31 bits. */
export const TIMER_MAX_MS = 2_147_483_647;

/** Timeout for a repair, in ms: enough to stop the agent, start the chosen binary and respond. */
export const REPAIR_TIMEOUT_MS: number = UPDATER_STOP_BOUND_MS + UPDATER_START_BOUND_MS + SOCKET_STATUS_TIMEOUT_MS;
/** Time that root has to start the updater during the repair of a corrupt journal, in ms. */
export const REPAIR_UPDATER_WAIT_MS = 10 * MINUTE_MS;
/** Polling interval while waiting for root to start the updater, in ms. */
export const REPAIR_LOOK_AGAIN_MS = 250;
/** Managed binaries that a repair report lists: more than a person reads, less than a socket message holds. */
export const BINARIES_SHOWN_MAX = 200;

// ---- Documents ----

/** Maximum length of a semantic version, in characters. */
export const VERSION_MAX_CHARS = 64;
/** Maximum length of a device id, in characters: one DNS label. */
export const DEVICE_ID_MAX_CHARS = 63;
/** Maximum length of a resource name, in characters: a DNS subdomain as in Kubernetes. */
export const RESOURCE_NAME_MAX_CHARS = 253;
/** Maximum length of a label key, in characters: 253 of prefix, a slash and 63 of name, as in Kubernetes. */
export const LABEL_KEY_MAX_CHARS = 317;
/** Maximum length of a label value, in characters, as in Kubernetes. */
export const LABEL_VALUE_MAX_CHARS = 63;
/** Maximum number of labels per resource or selector: well above normal use, and well within a bucket's capacity. */
export const LABELS_MAX = 64;
/** Maximum length of a group name, in characters. */
export const GROUP_NAME_MAX_CHARS = 128;
/** Maximum number of groups per device or resource. */
export const GROUPS_MAX = 64;
/** Maximum number of artifacts per release: two architectures times two build types, with room for more. */
export const RELEASE_ARTIFACTS_MAX = 16;
/** Highest release priority; the lowest is its negative. */
export const RELEASE_PRIORITY_MAX = 1_000_000;
/** Failed release identities that a device remembers. */
export const FAILED_IDENTITIES_MAX = 8;
/** Maximum number of tied releases in a device's status, so that it does not grow with the number of releases. */
export const TIED_RELEASES_MAX = 8;
/** Maximum number of conditions per resource. */
export const CONDITIONS_MAX = 16;
/** Maximum nesting depth of any JSON document that is read. */
export const JSON_DEPTH_MAX = 32;
/** Maximum size of an upgrade attempt, in bytes. */
export const ATTEMPT_MAX_BYTES = 16 * KIB;
/**
 * Maximum size of an upgrade status, in bytes: transitions, detail, error and one post-mortem, with room for a newer
 * writer's fields.
 */
export const STATUS_MAX_BYTES = 32 * KIB;
/** Maximum size of a device info or heartbeat, in bytes. */
export const DEVICE_DOCUMENT_MAX_BYTES = 16 * KIB;
/**
 * Maximum size of the groups of one device, in bytes: all of them at their longest, with room for writers that escape
 * and indent.
 */
export const DEVICE_GROUPS_MAX_BYTES = 16 * KIB;
/** Maximum size of one desired-state entry, in bytes. */
export const DESIRED_STATE_MAX_BYTES = 256 * KIB;
/** Maximum size of one embedded resource, in bytes. */
export const RESOURCE_MAX_BYTES = 256 * KIB;
/**
 * Bytes reserved for a bucket write's headers (expected revision, operation, message id), which count towards the
 * server's size limit.
 */
export const BUCKET_HEADERS_MAX_BYTES: number = KIB;
/** Bytes that every bucket gets whatever the fleet size: room for tens of the largest documents, markers and the index. */
export const BUCKET_BASE_BYTES = 16 * MIB;
/** Assumed ratio of a bucket's largest document to its average one: no fleet has every document at the limit. */
export const BUCKET_LARGEST_TO_AVERAGE = 4;
/** Bytes of the groups of a device on average, header and index included: a device is in a few groups. */
export const DEVICE_GROUPS_AVERAGE_BYTES = 2 * KIB;
/** Bytes of an embedded resource on average: most are a `Device`, whose status is small. */
export const RESOURCE_AVERAGE_BYTES = 8 * KIB;
/** Maximum size of a configuration file, in bytes. */
export const CONFIG_MAX_BYTES = 64 * KIB;
/** Maximum size of a self-test report, in bytes: room for every check with the longest reason. */
export const SELF_TEST_REPORT_MAX_BYTES = 48 * KIB;
/** Capabilities that a device reports. */
export const CAPABILITIES_MAX = 32;
/** Maximum length of a capability, an OS name and other short texts of a device, in characters. */
export const SHORT_TEXT_MAX_CHARS = 128;
/**
 * Maximum length of a mount point in a heartbeat, in characters: `/usr`, `/var`, `/boot` and `/boot/firmware` today.
 */
export const MOUNT_PATH_MAX_CHARS = 64;
/** Maximum number of mount points per heartbeat. */
export const MOUNTS_MAX = 16;
/** Maximum length of a path, in characters: Linux's PATH_MAX minus the terminating NUL. */
export const PATH_MAX_CHARS = 4_095;
/** Maximum length of a user or group name, in characters, as in Linux's account tools. */
export const ACCOUNT_NAME_MAX_CHARS = 32;
/** Maximum length of one log field, in characters. */
export const LOG_FIELD_MAX_CHARS = 2_048;
/**
 * Maximum number of fields per log line: with the field limit it keeps a line below 66 KiB, whatever was thrown at it.
 */
export const LOG_FIELDS_MAX = 32;
/** Maximum number of nested values visited in one log field, so that a huge object costs no more than a small one. */
export const LOG_FIELD_NODES_MAX = 256;
/** Maximum depth shown in one log field; deeper values are replaced by their type. */
export const LOG_FIELD_DEPTH_MAX = 4;
/** Default number of log states tracked to suppress repeats; the least recently seen is evicted first. */
export const LOG_STATES_MAX = 256;

// ---- Fleet ----

/** Interval between heartbeats, in ms. */
export const HEARTBEAT_INTERVAL_MS = 30 * SECOND_MS;
/** Heartbeats that may be missed before a device is `Stale`. */
export const STALE_AFTER_HEARTBEATS = 4;
/**
 * Time in a non-terminal phase after which a silent device is `Lost`, in ms: the sum of an upgrade's timeouts (request,
 * probe, stop, start, and another stop and start for a rollback).
 */
export const LOST_AFTER_MS: number = HTTPS_REQUEST_TIMEOUT_MS + PROBE_TIMEOUT_MS +
  2 * (UPDATER_STOP_BOUND_MS + UPDATER_START_BOUND_MS);
/** Default number of devices that the buckets are sized for. */
export const FLEET_SIZE_DEFAULT = 1_000;
/** Largest supported number of devices. */
export const FLEET_SIZE_MAX = 100_000;
/** Interval between status writes of one resource, in ms. */
export const STATUS_WRITE_INTERVAL_MS: number = SECOND_MS;
/** Interval between polls of the updater's transaction while one is active, in ms. */
export const UPDATER_POLL_ACTIVE_MS = 500;
/** Interval between polls of the updater's transaction otherwise, in ms. */
export const UPDATER_POLL_IDLE_MS = 5 * SECOND_MS;
/** Maximum clock skew against the server before a device's clock counts as wrong, in ms. */
export const CLOCK_SKEW_MAX_MS = 5 * MINUTE_MS;
/** A clock before this instant has never been set: 2026-01-01T00:00:00Z in ms since the epoch. */
export const CLOCK_EARLIEST_MS = 1_767_225_600_000;

// ---- Agent ----

/** Maximum number of configuration problems listed; the rest are only counted. */
export const CONFIG_PROBLEMS_MAX = 32;
/** Jitter of the heartbeat interval, in ms: devices that started together must not write together. */
export const HEARTBEAT_JITTER_MS = 3 * SECOND_MS;
/** Minimum interval between heartbeats triggered by a change, in ms. */
export const HEARTBEAT_MIN_GAP_MS: number = SECOND_MS;
/** Retry interval of a startup step that is waiting for its environment, in ms. */
export const STARTUP_RETRY_MS: number = SECOND_MS;
/** Interval between checks of a deferred intent, in ms; a change in the updater's state triggers one sooner. */
export const INTENT_RECHECK_MS = 15 * SECOND_MS;
/** How long the updater may be silent before the agent reports it unavailable, in ms: longer than a restart. */
export const UPDATER_AWAY_AFTER_MS = 15 * SECOND_MS;
/** Age at which the agent rereads its published status from the bucket, in ms. */
export const STATUS_REREAD_MS = 10 * MINUTE_MS;
/** How long an agent loop may stall before the watchdog is no longer fed, in ms: above every timeout inside a loop. */
export const LOOP_STALL_MS = 2 * MINUTE_MS;
/** Maximum number of entries in a device's desired state. */
export const DESIRED_ENTRIES_MAX = 1_024;
/** Maximum number of errors logged per NATS outage: each server may fail differently. */
export const OUTAGE_ERRORS_TOLD_MAX = 8;
/**
 * Maximum number of entries scanned in the binaries directory, which is never pruned; the total size covers only these.
 */
export const BINARIES_LISTED_MAX = 4_096;
/** Maximum size of `last-drain.json`, in bytes. */
export const LAST_DRAIN_MAX_BYTES = 4 * KIB;

/*
 * A drain ends below the service manager's stop bound even when the mutation hangs and NATS is away, so that the
 * agent's last words are its own.
 */
/** How long a drain waits for the mutation in progress, in ms. */
export const DRAIN_MUTATION_TIMEOUT_MS = 40 * SECOND_MS;
/** How long a drain waits for the updater's status, in ms. */
export const DRAIN_STATUS_TIMEOUT_MS = 3 * SECOND_MS;
/** How long a drain waits for the acknowledgement of `stopping`, in ms. */
export const DRAIN_PUBLISH_TIMEOUT_MS = 5 * SECOND_MS;
/** How long a drain waits for `last-drain.json` to be durable, in ms. */
export const DRAIN_RECORD_TIMEOUT_MS = 2 * SECOND_MS;
/** How long a drain waits to flush the NATS connection, in ms. */
export const DRAIN_FLUSH_TIMEOUT_MS = 2 * SECOND_MS;
/** How long a drain waits for loops and connections to end, in ms. */
export const DRAIN_CLOSE_TIMEOUT_MS = 3 * SECOND_MS;

// ---- Operator ----

/** Silence after which a device is `Stale`, in ms: the allowed missed heartbeats, each with maximum jitter. */
export const STALE_AFTER_MS = STALE_AFTER_HEARTBEATS * (HEARTBEAT_INTERVAL_MS + HEARTBEAT_JITTER_MS);
/**
 * How long after `complete` outdated device info is assumed to be merely late, in ms: the agent publishes both within a
 * second, but on different streams.
 */
export const DEVICE_INFO_SETTLE_MS: number = MINUTE_MS;
/**
 * Delay before the operator reacts to another writer's change, in ms, so that it catches up with an operator that is
 * ahead instead of overwriting it.
 */
export const FOREIGN_WRITE_SETTLE_MS = 2 * SECOND_MS;
/** Delay after a lost compare-and-set, in ms: enough for the watch to deliver the winner's write. */
export const LOST_RACE_PAUSE_MS = 200;
/** Maximum wait for the groups bucket to sync after a start or an outage, in ms. Planning waits that long too. */
export const GROUPS_CATCH_UP_MS = 10 * SECOND_MS;
/** Reconciliations of one kind at a time: enough to hide the round trips of writes, few enough to stay fair. */
export const RECONCILE_CONCURRENCY = 32;
/** How long one read of a release is reused for the attempts of all devices, in ms. */
export const RELEASE_REREAD_MS: number = SECOND_MS;
/** How long reconciliation may hold the event loop before yielding, in ms. */
export const RECONCILE_SLICE_MS = 10;
/** Initial delay before a failed reconciliation is retried, in ms. */
export const RECONCILE_RETRY_MIN_MS = 500;
/** Maximum delay before a failed reconciliation is retried, in ms: an outage that ends is noticed within it. */
export const RECONCILE_RETRY_MAX_MS = 30 * SECOND_MS;
/** Interval between measurements of the broker's clock, in ms. */
export const BROKER_CLOCK_REFRESH_MS: number = MINUTE_MS;
/** Maximum number of interned strings, before each device adds its own: far more than a fleet's versions. */
export const INTERNED_TEXTS_MAX = 10_000;
/**
 * Maximum length of a malformed document's problem, in characters, so that all of a device's problems fit in one
 * message.
 */
export const DOCUMENT_PROBLEM_MAX_CHARS = 200;
