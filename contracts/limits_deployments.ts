/**
 * Limits for deployments and containers. Import them from `limits.ts`.
 *
 * @module
 */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const KIB = 1_024;
const MIB = 1_024 * KIB;

// ---- Deployment specs ----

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
/** Longest time that a container may take to stop, in s: a stop is one mutation, which a drain waits for. */
export const CONTAINER_STOP_MAX_S = 30;
/** Default stop timeout of a container, in s, as in Podman. */
export const CONTAINER_STOP_DEFAULT_S = 10;
/** Smallest memory limit of a container, in MiB: the runtime itself does not start with less. */
export const CONTAINER_MEMORY_MIN_MIB = 8;
/** Largest memory limit of a container, in MiB: 1 TiB. */
export const CONTAINER_MEMORY_MAX_MIB = 1_048_576;
/** Largest CPU limit of a container, in percent of one CPU: 256 CPUs. */
export const CONTAINER_CPU_MAX_PERCENT = 25_600;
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
/** Bytes of the statuses of a device on average, header and index included: a few deployments of a few containers. */
export const DEPLOYMENT_STATUS_AVERAGE_BYTES = 8 * KIB;

// ---- Podman ----

/** Timeout for a short Podman request, in ms: it may wait on a lock held by another client. */
export const PODMAN_REQUEST_TIMEOUT_MS = 30 * SECOND_MS;
/** Timeout for an image pull, in ms: 500 MB at 1 Mbit/s takes over an hour, and Podman restarts interrupted layers. */
export const PODMAN_PULL_TIMEOUT_MS = 120 * MINUTE_MS;
/**
 * Maximum size of one answer of Podman, in bytes: a list of {@link DEVICE_CONTAINERS_MAX} containers with the labels of
 * their images.
 */
export const PODMAN_ANSWER_MAX_BYTES = 8 * MIB;
/** Maximum size of the registry credentials file, in bytes. */
export const REGISTRY_AUTH_MAX_BYTES = 64 * KIB;
/** Maximum size of one line of the progress of a pull, in bytes. */
export const PODMAN_PULL_LINE_MAX_BYTES = 64 * KIB;
/** Interval between checks of the containers when nothing has changed, in ms: each one starts Podman's service. */
export const WORKLOAD_RESYNC_MS: number = MINUTE_MS;
/** Delay before checking containers after a change, in ms: most broken ones exit by then. */
export const WORKLOAD_SETTLE_MS = 5 * SECOND_MS;
/**
 * How long a new container must run before its predecessor is removed, in ms. A drain waits for this in addition to the
 * longest container stop.
 */
export const CONTAINER_PROVEN_MS = 5 * SECOND_MS;
/** Interval between checks of a new container that has yet to prove itself, in ms. */
export const CONTAINER_LOOK_MS: number = SECOND_MS;
/**
 * Number of early tries to replace a serving container with the same new one. Each failure costs seconds of downtime,
 * so there are only enough to get past a transient fault.
 */
export const REPLACE_TRIES_MAX = 3;
/** Interval between the early replacement tries, in ms. */
export const REPLACE_RETRY_MS = 60 * MINUTE_MS;
/** Interval between later replacement tries, in ms: the agent never gives up. */
export const REPLACE_RETRY_LATE_MS = 24 * 60 * MINUTE_MS;
/** How long a container must run after an unexpected restart to count as healthy again, in ms. */
export const RESTART_STABLE_MS = 3 * MINUTE_MS;
/** Initial delay before retrying a failed container, in ms. */
export const WORKLOAD_RETRY_MIN_MS = 2 * SECOND_MS;
/** Maximum delay before retrying a failed container, in ms. */
export const WORKLOAD_RETRY_MAX_MS = 5 * MINUTE_MS;
/** Maximum size of a container's log file, in bytes: a few days of output from a quiet program. */
export const CONTAINER_LOG_MAX_BYTES = 10 * MIB;
/** Smallest configurable container log size, in bytes: enough for an error and its stack trace. */
export const CONTAINER_LOG_MIN_BYTES = 64 * KIB;
/** Number of unused images pulled by the agent that are kept for rollback. */
export const UNUSED_IMAGES_KEPT = 2;
/** Fetched images that the agent remembers. */
export const FETCHED_IMAGES_MAX = 1_024;
/** Maximum length of a container's key or digests in `workloads.json`, in characters. */
export const PLACE_TEXT_MAX_CHARS = 1_024;
/**
 * Maximum size of `workloads.json`, in bytes: as many images and refused containers as there may be, with their longest
 * texts.
 */
export const KEPT_WORKLOADS_MAX_BYTES = 4 * MIB;

// ---- Operator ----

/** Characters of a device's error that the operator keeps, so that a fleet-wide failure cannot exhaust its memory. */
export const DEPLOYMENT_ERROR_KEPT_MAX_CHARS = 256;
/** How long one read of a deployment is reused for the changes of all devices, in ms. */
export const DEPLOYMENT_REREAD_MS: number = SECOND_MS;
