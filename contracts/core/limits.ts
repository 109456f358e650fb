/**
 * The limits that decoders and buckets enforce, and the timings on which two programs must agree.
 *
 * A number that only tunes one program is defined where it is used. `tests/architecture/limits_test.ts` asserts how the
 * limits relate.
 *
 * @module
 */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const MINUTE_S = 60;
const DAY_S = 24 * 60 * MINUTE_S;
const KIB = 1_024;
const MIB = 1_024 * KIB;

// ---- Artifacts and registries ----

/** Timeout for connecting to the artifact's host, in ms. It does not include waiting for the response. */
export const HTTPS_CONNECT_TIMEOUT_MS = 15 * SECOND_MS;
/**
 * Timeout for an artifact's first bytes, retries included, in ms. Once bytes arrive, the download may take longer,
 * unless another upgrade attempt replaces it.
 */
export const HTTPS_REQUEST_TIMEOUT_MS = 5 * MINUTE_MS;
/** Maximum size of an artifact, in bytes. An upgrade attempt can set a lower limit, but not a higher one. */
export const ARTIFACT_MAX_BYTES = 100 * MIB;
/** Longest artifact URL, in characters: below every common proxy's and server's request-line limit of 8 KiB. */
export const ARTIFACT_URL_MAX_CHARS = 2_048;
/** Free bytes that must remain on the file system of the binaries after an install: room for logs and dpkg. */
export const INSTALL_RESERVE_BYTES = 64 * MIB;
/**
 * Size of a block in a block index, in bytes. The index lets a device download only the changed blocks of a binary. The
 * block size is part of the format; with it, an agent's index takes 11 KiB.
 */
export const DELTA_BLOCK_BYTES = 32 * KIB;
/**
 * Smallest saving that is worth the work of reusing local blocks, in bytes. Smaller binaries, such as script builds,
 * are downloaded whole. Once less than this is missing, the updater may stop searching other binaries for blocks.
 */
export const DELTA_MIN_BYTES: number = MIB;
/** Maximum size of an OCI manifest or index, in bytes; an agent's is about 1 KB. */
export const OCI_MANIFEST_MAX_BYTES: number = MIB;
/** Maximum number of manifests in an OCI index: enough for every platform that a runtime knows of. */
export const OCI_INDEX_MANIFESTS_MAX = 256;
/** Maximum number of layers in an OCI manifest. A manifest with more is refused unread; an agent's has one. */
export const OCI_LAYERS_MAX = 1_024;
/** Maximum length of a media type, in characters: two names of at most 127 and a slash (RFC 6838, 4.2). */
export const OCI_MEDIA_TYPE_MAX_CHARS = 255;
/** Maximum length of a repository's name, in characters, as registries limit it. */
export const OCI_REPOSITORY_MAX_CHARS = 255;
/** Maximum length of a tag (OCI Distribution Specification 1.1, Pulling manifests), in characters. */
export const OCI_TAG_MAX_CHARS = 128;
/**
 * Maximum number of failed agent binaries and downloads that are remembered per device. None is retried while its
 * release exists, so a device at this limit gets nothing new until some of those releases are deleted.
 */
export const NOT_RETRIED_MAX = 64;

// ---- Probe, stop, start ----

/** Timeout for the whole self-test (the probe) of a newly downloaded agent, in ms. */
export const PROBE_TIMEOUT_MS = 4 * MINUTE_MS;
/** Maximum output of a new agent's self-test, in bytes. More is discarded, and fails the test. */
export const PROBE_OUTPUT_MAX_BYTES = 64 * KIB;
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

// ---- Updater socket ----

/** How long a client of the updater's socket has to send its request, in ms. */
export const SOCKET_READ_TIMEOUT_MS = 10 * SECOND_MS;
/** How long the updater has to answer a status request on its socket, in ms. */
export const SOCKET_STATUS_TIMEOUT_MS = 15 * SECOND_MS;
/** How long a status request on the updater's socket may wait for the state to change, in ms. */
export const SOCKET_WATCH_MS = 10 * MINUTE_MS;
/** How long the updater has to answer an upgrade request on its socket, in ms. */
export const SOCKET_UPGRADE_TIMEOUT_MS = 20 * MINUTE_MS;
/** Maximum size of one socket request or response, in bytes. */
export const SOCKET_MESSAGE_MAX_BYTES: number = MIB;
/** Maximum number of concurrent socket handlers. */
export const SOCKET_HANDLERS_MAX = 32;

// ---- Journal and status ----

/** Maximum number of phase changes that are kept per upgrade attempt. */
export const TRANSITIONS_MAX = 16;
/** Maximum length of a detail or an error, in characters. */
export const DETAIL_MAX_CHARS = 1_024;
/** Maximum size of the diagnostics (the post-mortem) of a new agent that has failed, in bytes. */
export const POST_MORTEM_MAX_BYTES = 8 * KIB;
/** Maximum number of output lines that are kept of a new agent that has failed. */
export const POST_MORTEM_LINES_MAX = 20;
/** Maximum length of an output line in a failed agent's post-mortem, in characters. */
export const POST_MORTEM_LINE_MAX_CHARS = 256;
/** Maximum length of a `STATUS=` text, in characters. */
export const STATUS_TEXT_MAX_CHARS = 512;
/** Maximum size of one sd_notify datagram, in bytes: systemd's own bound is a page. */
export const NOTIFY_MESSAGE_MAX_BYTES = 4 * KIB;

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
/** Maximum number of recently failed releases whose identities a device's status lists. */
export const FAILED_IDENTITIES_MAX = 8;
/**
 * Maximum number of releases that a device's status lists as tied for the highest priority. It keeps the status from
 * growing with the number of releases.
 */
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
/** Maximum size of one resource that is stored in NATS, in bytes. */
export const RESOURCE_MAX_BYTES = 256 * KIB;
/**
 * Bytes reserved for a bucket write's headers (expected revision, operation, message id), which count towards the
 * server's size limit.
 */
export const BUCKET_HEADERS_MAX_BYTES: number = KIB;
/** Bytes that every bucket gets whatever the fleet size: room for tens of the largest documents, markers and the index. */
export const BUCKET_BASE_BYTES = 16 * MIB;
/** Time between disk syncs in a cluster, in s. It bounds what is lost if all servers lose power together. */
export const CLUSTER_SYNC_INTERVAL_S = 10;
/** Assumed ratio of a bucket's largest document to its average one: no fleet has every document at the limit. */
export const BUCKET_LARGEST_TO_AVERAGE = 4;
/** Average size of a device's list of groups, in bytes, header and index included. A device is in only a few groups. */
export const DEVICE_GROUPS_AVERAGE_BYTES = 2 * KIB;
/** Average size of a resource that is stored in NATS, in bytes. Most are a `Device`, whose status is small. */
export const RESOURCE_AVERAGE_BYTES = 8 * KIB;
/** Maximum size of a self-test report, in bytes: room for every check with the longest reason. */
export const SELF_TEST_REPORT_MAX_BYTES = 48 * KIB;
/** Maximum number of capabilities that a device reports. */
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
/**
 * Maximum length of the text that says why a document is malformed, in characters. The texts for all of a device's
 * documents must fit into one message.
 */
export const DOCUMENT_PROBLEM_MAX_CHARS = 200;

// ---- Fleet ----

/** Interval between heartbeats, in ms. */
export const HEARTBEAT_INTERVAL_MS = 30 * SECOND_MS;
/** Longest interval that a heartbeat may announce, in ms: no device can look alive for ever. */
export const HEARTBEAT_INTERVAL_MAX_MS: number = 60 * MINUTE_MS;
/** Heartbeats that may be missed before a device is `Stale`. */
export const STALE_AFTER_HEARTBEATS = 4;
/**
 * How long a silent device may stay in a phase of an unfinished upgrade before it is `Lost`, in ms. This is the sum of
 * an upgrade's timeouts (request, self-test, stop, start, and another stop and start for a rollback). A download may
 * take longer, so during a download the time counts from the last heartbeat.
 */
export const LOST_AFTER_MS: number = HTTPS_REQUEST_TIMEOUT_MS + PROBE_TIMEOUT_MS +
  2 * (UPDATER_STOP_BOUND_MS + UPDATER_START_BOUND_MS);
/** Default number of devices that the buckets are sized for. */
export const FLEET_SIZE_DEFAULT = 1_000;
/** Largest supported number of devices. */
export const FLEET_SIZE_MAX = 100_000;
/** Maximum clock skew against the server before a device's clock counts as wrong, in ms. */
export const CLOCK_SKEW_MAX_MS = 5 * MINUTE_MS;
/** A clock before this instant has never been set: 2026-01-01T00:00:00Z in ms since the epoch. */
export const CLOCK_EARLIEST_MS = 1_767_225_600_000;
/** Jitter of the heartbeat interval, in ms: devices that started together must not write together. */
export const HEARTBEAT_JITTER_MS = 3 * SECOND_MS;
/** Maximum number of entries in a device's desired state. */
export const DESIRED_ENTRIES_MAX = 1_024;
/** Silence after which a device is `Stale`, in ms: the allowed missed heartbeats, each with maximum jitter. */
export const STALE_AFTER_MS = STALE_AFTER_HEARTBEATS * (HEARTBEAT_INTERVAL_MS + HEARTBEAT_JITTER_MS);
/**
 * Interval between an operator's heartbeats, in ms. It is much shorter than the time after which a silent operator is
 * reported as urgent.
 */
export const OPERATOR_HEARTBEAT_MS: number = MINUTE_MS;

// ---- Deployments and containers ----

/** Maximum number of containers per deployment: a device runs tens of them, and a status names each. */
export const DEPLOYMENT_CONTAINERS_MAX = 64;
/** Maximum number of containers per device, so that Podman's list stays within the response limit. */
export const DEVICE_CONTAINERS_MAX = 512;
/**
 * Maximum size of the workload of one deployment, as JSON, in bytes: half of what a resource and a desired-state entry
 * may have.
 */
export const WORKLOAD_MAX_BYTES = 128 * KIB;
/** Maximum length of a container's name within its deployment, in characters: one DNS label. */
export const CONTAINER_NAME_MAX_CHARS = 63;
/** Maximum length of an image reference, in characters: 255 for the name, 129 for the tag and 72 for the digest. */
export const IMAGE_MAX_CHARS = 456;
/** Maximum number of arguments in a command or entrypoint. */
export const COMMAND_WORDS_MAX = 128;
/** Maximum length of one argument, in characters. */
export const COMMAND_WORD_MAX_CHARS = 4_096;
/** Maximum number of environment variables per container. */
export const ENVIRONMENT_MAX = 128;
/** Maximum length of the name of an environment variable, in characters. */
export const ENVIRONMENT_NAME_MAX_CHARS = 256;
/** Maximum length of the value of an environment variable, in characters. */
export const ENVIRONMENT_VALUE_MAX_CHARS = 8_192;
/** Maximum number of published ports per container. */
export const PORTS_MAX = 64;
/** Highest port number (RFC 6335). */
export const PORT_MAX = 65_535;
/** Maximum number of volumes per container. */
export const VOLUMES_MAX = 64;
/** Maximum length of a volume's path or name, in characters. */
export const VOLUME_PATH_MAX_CHARS = 1_024;
/** Maximum length of the user of a container, in characters: a name or number, and a group likewise. */
export const CONTAINER_USER_MAX_CHARS = 65;
/**
 * Longest time that a container may take to stop, in s. The long stops along a chain of dependants must fit into this
 * time together, because a shutdown has to wait for each in turn.
 */
export const CONTAINER_STOP_MAX_S = 600;
/** Longest stop timeout that does not make a long stop, in s. Agents up to entry schema 6 accept no longer one. */
export const CONTAINER_STOP_SHORT_S = 30;
/** How long the kill of a container at its stop timeout is reported, in ms, unless the container then stops in time. */
export const CONTAINER_KILL_SHOWN_MS = 7 * 86_400_000;
/** Default stop timeout of a container, in s, as in Podman. */
export const CONTAINER_STOP_DEFAULT_S = 10;
/** Smallest memory limit of a container, in MiB: the runtime itself does not start with less. */
export const CONTAINER_MEMORY_MIN_MIB = 8;
/** Largest memory limit of a container, in MiB: 1 TiB. */
export const CONTAINER_MEMORY_MAX_MIB = 1_048_576;
/** Largest CPU limit of a container, in percent of one CPU: 256 CPUs. */
export const CONTAINER_CPU_MAX_PERCENT = 25_600;
/** Largest limit of a container's processes and threads. It is the most that Linux can number. */
export const CONTAINER_PROCESSES_MAX = 4_194_304;
/** Maximum number of secrets per container. */
export const SECRETS_MAX = 64;
/** Maximum length of a secret's name, in characters, accepted by every Podman version. */
export const SECRET_NAME_MAX_CHARS = 63;
/** Interval between health checks by default, in s, as in Podman. */
export const HEALTH_INTERVAL_DEFAULT_S = 30;
/** Longest interval between health checks, in s. */
export const HEALTH_INTERVAL_MAX_S = 300;
/** Time that a health check may take by default, in s, as in Podman. */
export const HEALTH_TIMEOUT_DEFAULT_S = 30;
/** Longest time that a health check may take, in s. */
export const HEALTH_TIMEOUT_MAX_S = 120;
/** Failed checks in a row that make a container unhealthy by default, as in Podman. */
export const HEALTH_RETRIES_DEFAULT = 3;
/** Maximum number of consecutive failed checks that a deployment may allow. */
export const HEALTH_RETRIES_MAX = 10;
/** Longest time after the start of a container in which failed checks do not count, in s. */
export const HEALTH_START_MAX_S = 1_800;
/** Maximum size of one deployment status, in bytes: every container with its longest reason, and the longest error. */
export const DEPLOYMENT_STATUS_MAX_BYTES = 32 * KIB;
/**
 * Average size of all of a device's deployment statuses, in bytes, header and index included. It assumes a few
 * deployments of a few containers.
 */
export const DEPLOYMENT_STATUS_AVERAGE_BYTES = 8 * KIB;

// ---- Rollouts and history ----

/** Maximum number of points in a progress curve: enough for a chart as wide as a phone, in 3 KiB. */
export const PROGRESS_POINTS_MAX = 48;
/** Maximum number of failure reasons in a history record. The most frequent are kept; a bad night has three or four. */
export const HISTORY_REASONS_MAX = 16;
/** Maximum number of devices that a rollout's history record names as having gone offline or kept crashing. */
export const HISTORY_DEAD_MAX = 50;
/**
 * Maximum length of an error message in the history, in characters. Its start is kept, because that names the cause.
 */
export const HISTORY_ERROR_MAX_CHARS = 200;
/**
 * Maximum number of earlier failures whose reasons a device's status keeps. Together they use under half of a device's
 * storage budget.
 */
export const EARLIER_FAILURES_MAX = 8;
/** Longest soak of a rollout, in s: a day covers every daily job of a device. */
export const SOAK_MAX_S = 86_400;
/** Most canaries of one rollout: 1% of the largest fleet. Additional canaries upgrade with the other devices. */
export const ROLLOUT_CANARIES_MAX = 1_000;
/** Largest `maxInFlight`, in devices. Their ids must fit in one rollout record. */
export const IN_FLIGHT_MAX = 4_000;
/**
 * Maximum number of release identities whose results count towards stopping a rollout. Each renewal of a signed URL
 * adds one.
 */
export const ROLLOUT_IDENTITIES_MAX = 256;
/** Maximum size of a rollout record, in bytes: enough for its lists with the longest ids. */
export const ROLLOUT_MAX_BYTES = 512_000;
/** Bytes per device in the bucket of rollout records: enough for one release per device. */
export const ROLLOUT_DEVICE_BYTES = 1_024;
/**
 * Maximum number of different updater versions that a release's status lists, so that the status does not grow with the
 * fleet.
 */
export const UPDATER_VERSIONS_MAX = 16;

// ---- NATS and logins ----

/**
 * The `max_control_line` that a NATS server needs, in bytes. A login is sent as one line, and most tokens are too long
 * for the default of 4 KiB.
 */
export const NATS_CONTROL_LINE_BYTES = 16 * KIB;
/** Maximum length of an access token, in characters: it leaves room for the rest of the login's line. */
export const ACCESS_TOKEN_MAX_CHARS = 15 * KIB;
/**
 * The `authorization.timeout` that a NATS server needs, in ms. It gives logins time to wait in a queue, and is shorter
 * than the connect timeout.
 */
export const LOGIN_TIMEOUT_MS = 10 * SECOND_MS;
/** Timeout for one NATS connection attempt, in ms. */
export const NATS_CONNECT_TIMEOUT_MS = 15 * SECOND_MS;
/** How long a starting agent keeps trying to reach NATS, in ms. */
export const NATS_RETRY_WINDOW_MS = 3 * MINUTE_MS;
/** Oldest supported version of the NATS server. The auth callout needs it, and 2.9 loses updates after a purge. */
export const NATS_SERVER_VERSION_MIN = "2.10.0";
/**
 * Maximum length of a bucket's key, in characters. Even after the longest API subject, a key stays far below the 4 KiB
 * of a NATS control line.
 */
export const BUCKET_KEY_MAX_CHARS = 1_024;

// ---- Tasks and system upgrades ----

/** Bytes that an upgrade must leave free on `/` and `/usr`, for logs and the next agent binary. */
export const UPGRADE_ROOT_RESERVE_BYTES = 256 * MIB;
/** Bytes that a system upgrade must leave free on `/var`, in addition to the package archives. */
export const UPGRADE_VAR_RESERVE_BYTES = 128 * MIB;
/** Shortest deadline of a task run, in s. Within it, a device must receive the task, answer and send a heartbeat. */
export const TASK_DEADLINE_MIN_S: number = MINUTE_S;
/**
 * Longest deadline of a task run, in s: a week. The run's orders to devices (intents), its plan and its entries in the
 * devices' ledgers are kept for longer than that.
 */
export const TASK_DEADLINE_MAX_S = 7 * DAY_S;
/**
 * Maximum number of devices in one chunk of a task run's plan. Even with the longest ids, a chunk stays far below the
 * 1 MiB of one NATS message.
 */
export const TASK_PLAN_CHUNK_DEVICES_MAX = 2_000;
/** Maximum number of chunks in a task run's plan: enough for the largest fleet. */
export const TASK_PLAN_CHUNKS_MAX = 50;
/**
 * Maximum number of documents that list the devices left out of a task run: enough for the largest fleet, plus one per
 * reason.
 */
export const TASK_LEFT_OUT_DOCUMENTS_MAX = 64;
/**
 * Maximum size of the manifest or of one chunk of a task run's plan, in bytes. It fits a chunk of the longest device
 * ids, with room for fields added later.
 */
export const TASK_PLAN_MAX_BYTES = 192 * KIB;
/**
 * Bytes budgeted per device for the plans of task runs: enough for dozens of runs over the whole fleet, with ids of
 * common length.
 */
export const TASK_PLAN_DEVICE_BYTES: number = KIB;
/** Maximum size of a system-upgrade attempt, in bytes: its members are few and short. */
export const SYSTEM_ATTEMPT_MAX_BYTES = 4 * KIB;
/** Bytes budgeted per device for system-upgrade attempts. They are small, and few task runs are under way at once. */
export const SYSTEM_ATTEMPT_DEVICE_BYTES = 2 * KIB;
/** Maximum size of a system-upgrade status, in bytes: every member at its limit, with room for fields added later. */
export const SYSTEM_STATUS_MAX_BYTES = 48 * KIB;
/**
 * Bytes budgeted per device for system-upgrade statuses: one upgrade a day for the 30 days of retention. A success that
 * names 24 packages of each kind takes 2,268 bytes in the bucket, so 30 take 67 KiB; the rest covers a few failures,
 * which are longer. With a full bucket, devices would upgrade but could not report it.
 */
export const SYSTEM_STATUS_DEVICE_BYTES = 72 * KIB;
/** Maximum number of package names in each list of a system upgrade's summary. The counts include all packages. */
export const PACKAGES_NAMED_MAX = 24;
/** Maximum length of a package's name with its architecture, in characters: Debian's longest has about 80. */
export const PACKAGE_NAME_MAX_CHARS = 96;
/** Maximum size of a failed command's report as JSON, in bytes. */
export const COMMAND_REPORT_MAX_BYTES = 8 * KIB;
/** Maximum length of the name of a failed command, in characters. */
export const COMMAND_NAME_MAX_CHARS = 256;
/** Maximum size of the record of an ended task run, in bytes. It fits a spec with the most groups and labels. */
export const TASK_HISTORY_MAX_BYTES = 128 * KIB;
/** Bytes budgeted per device for the task history. Each task run has one record, and larger fleets have more runs. */
export const TASK_HISTORY_DEVICE_BYTES: number = KIB;
/**
 * Age at which a task's intent (the order to a device) expires, in s. It exceeds the longest deadline, so that no
 * running attempt loses its intent.
 */
export const SYSTEM_INTENT_MAX_AGE_S = 9 * DAY_S;
/** Age at which a system upgrade's status expires, in s. People have a month to look up what happened. */
export const SYSTEM_STATUS_MAX_AGE_S = 30 * DAY_S;
/** Age at which a task run's plan expires, in s. It is kept as long as the statuses of the run's devices. */
export const TASK_PLAN_MAX_AGE_S = 30 * DAY_S;
/** Age at which the record of an ended task run expires, in s: a year. */
export const TASK_HISTORY_MAX_AGE_S = 365 * DAY_S;
/**
 * How long the operator waits for something that may merely be late, in ms. That can be the task run that an intent
 * refers to, a run's plan, or the capabilities of a device whose agent has just started.
 */
export const ORPHAN_SETTLE_MS = 30_000;
/** Maximum length of a cron expression, in characters: enough to list every hour, month and weekday. */
export const CRON_MAX_CHARS = 128;
