/**
 * The JetStream key-value buckets and their keys.
 *
 * @module
 */
import {
  ATTEMPT_MAX_BYTES,
  BUCKET_BASE_BYTES,
  BUCKET_HEADERS_MAX_BYTES,
  BUCKET_LARGEST_TO_AVERAGE,
  DEPLOYMENT_STATUS_AVERAGE_BYTES,
  DEPLOYMENT_STATUS_MAX_BYTES,
  DESIRED_STATE_MAX_BYTES,
  DEVICE_DOCUMENT_MAX_BYTES,
  DEVICE_GROUPS_AVERAGE_BYTES,
  DEVICE_GROUPS_MAX_BYTES,
  RESOURCE_AVERAGE_BYTES,
  RESOURCE_MAX_BYTES,
  ROLLOUT_DEVICE_BYTES,
  ROLLOUT_MAX_BYTES,
  STATUS_MAX_BYTES,
  SYSTEM_ATTEMPT_DEVICE_BYTES,
  SYSTEM_ATTEMPT_MAX_BYTES,
  SYSTEM_INTENT_MAX_AGE_S,
  SYSTEM_STATUS_DEVICE_BYTES,
  SYSTEM_STATUS_MAX_AGE_S,
  SYSTEM_STATUS_MAX_BYTES,
  TASK_HISTORY_DEVICE_BYTES,
  TASK_HISTORY_MAX_AGE_S,
  TASK_HISTORY_MAX_BYTES,
  TASK_PLAN_DEVICE_BYTES,
  TASK_PLAN_MAX_AGE_S,
  TASK_PLAN_MAX_BYTES,
} from "./core/limits.ts";
import { GENERATION_TOKEN } from "./deployments/fleet_deployment.ts";
import { PACKAGE_LIST_MAX_BYTES } from "./devices/package_list.ts";

/** Names of the buckets. */
export const BUCKETS = {
  desiredState: "desired-state",
  deploymentStatus: "deployment-status",
  deviceInfo: "device-info",
  deviceHeartbeat: "device-heartbeat",
  upgradeIntent: "agent-upgrade-intent",
  upgradeStatus: "agent-upgrade-status",
  /** Rollout records, such as each release's canaries; no device may read or write them. */
  releaseRollout: "release-rollout",
  systemUpgradeIntent: "system-upgrade-intent",
  systemUpgradeStatus: "system-upgrade-status",
  /** The fixed list of target devices of each task run; no device may read or write them. */
  taskPlan: "task-plan",
  /** Records of task runs that have ended; no device may read or write them. */
  taskHistory: "task-history",
  /** Device groups from an external identity system; no device may read or write them. */
  deviceGroups: "device-groups",
  /** The fleet's resources, unless they are stored in Kubernetes. */
  resources: "fleet-resources",
  /** Secrets and registry logins as administrators set them; no device may read or write them. */
  secrets: "fleet-secrets",
  /** The secrets that each device's deployments need. */
  deviceSecrets: "device-secrets",
  /** Join tokens, and the keys and revocations of devices; no device may read or write them. */
  logins: "device-logins",
  /** What administrators tell all devices, such as new server addresses. */
  settings: "device-settings",
  /** The source packages that each device has installed. */
  devicePackages: "device-packages",
  /** Who may use a team's dashboard and its API; no device may read or write them. */
  accessRules: "access-rules",
} as const;
/** A bucket's name. */
export type BucketName = (typeof BUCKETS)[keyof typeof BUCKETS];

/** A bucket's configuration. Every bucket keeps one value per key. */
export interface BucketSpec {
  /** The bucket. */
  readonly name: BucketName;
  /** Where a single server keeps the bucket. A cluster keeps every bucket on disk. */
  readonly storage: "file" | "memory";
  /** The server's size limit for one value: the largest document plus its headers. */
  readonly maxValueBytes: number;
  /** Bytes that each device adds to the bucket's size limit: its average need, header and index included. */
  readonly bytesPerDevice: number;
  /** Bytes added to the bucket's size limit, regardless of the fleet size. */
  readonly baseBytes: number;
  /** Age at which a value expires, in s; absent for never. */
  readonly maxAgeS?: number;
  /**
   * Whether the fleet can run without this bucket. On a NATS server that an earlier release configured, no login has
   * permission to use an optional bucket.
   */
  readonly optional?: boolean;
  /** Whether read-only logins are denied access to the bucket. */
  readonly confidential?: boolean;
}

/** Maximum size of a stored secret with its earlier values, in bytes. */
const SECRET_DOCUMENT_MAX_BYTES = 192 * 1_024;
/** Average size of a device's secrets, in bytes: a few passwords, or a key with its certificate. */
const SECRETS_DEVICE_BYTES = 8 * 1_024;
/** Maximum size of a join token's or a device's record, in bytes: enough for the most groups and labels. */
const LOGIN_RECORD_MAX_BYTES = 48 * 1_024;
const LOGINS_DEVICE_BYTES = 2 * 1_024;
/** Maximum size of a document in `device-settings`, in bytes: room for a few CA certificates. */
const SETTINGS_MAX_BYTES = 32 * 1_024;
/**
 * Bytes budgeted for a device's package list and its digest. A server's list takes 3 to 10 KB, and that of a kiosk with
 * a desktop about 25 KB.
 */
const PACKAGES_DEVICE_BYTES = 32 * 1_024;
/** Maximum size of an access rule, in bytes. */
const ACCESS_RULE_MAX_BYTES = 16 * 1_024;
/** Room for a rule for every second device, in bytes, as when each shop's manager has one. */
const ACCESS_RULES_DEVICE_BYTES = 256;

function spec(
  name: BucketName,
  storage: BucketSpec["storage"],
  documentMaxBytes: number,
  bytesPerDevice: number = documentMaxBytes / BUCKET_LARGEST_TO_AVERAGE,
): BucketSpec {
  return {
    name,
    storage,
    maxValueBytes: documentMaxBytes + BUCKET_HEADERS_MAX_BYTES,
    bytesPerDevice,
    baseBytes: BUCKET_BASE_BYTES,
  };
}

function withMaxAge(bucket: BucketSpec, maxAgeS: number): BucketSpec {
  return { ...bucket, maxAgeS };
}

function markConfidential(bucket: BucketSpec): BucketSpec {
  return { ...bucket, optional: true, confidential: true };
}

/** All buckets. */
export const BUCKET_SPECS: readonly BucketSpec[] = [
  spec(BUCKETS.desiredState, "file", DESIRED_STATE_MAX_BYTES),
  spec(BUCKETS.deploymentStatus, "file", DEPLOYMENT_STATUS_MAX_BYTES, DEPLOYMENT_STATUS_AVERAGE_BYTES),
  spec(BUCKETS.deviceInfo, "file", DEVICE_DOCUMENT_MAX_BYTES),
  // In memory: heartbeats are useless after a broker restart, and would wear out its disk.
  spec(BUCKETS.deviceHeartbeat, "memory", DEVICE_DOCUMENT_MAX_BYTES),
  spec(BUCKETS.upgradeIntent, "file", ATTEMPT_MAX_BYTES),
  spec(BUCKETS.upgradeStatus, "file", STATUS_MAX_BYTES),
  spec(BUCKETS.releaseRollout, "file", ROLLOUT_MAX_BYTES, ROLLOUT_DEVICE_BYTES),
  withMaxAge(
    spec(BUCKETS.systemUpgradeIntent, "file", SYSTEM_ATTEMPT_MAX_BYTES, SYSTEM_ATTEMPT_DEVICE_BYTES),
    SYSTEM_INTENT_MAX_AGE_S,
  ),
  withMaxAge(
    spec(BUCKETS.systemUpgradeStatus, "file", SYSTEM_STATUS_MAX_BYTES, SYSTEM_STATUS_DEVICE_BYTES),
    SYSTEM_STATUS_MAX_AGE_S,
  ),
  withMaxAge(spec(BUCKETS.taskPlan, "file", TASK_PLAN_MAX_BYTES, TASK_PLAN_DEVICE_BYTES), TASK_PLAN_MAX_AGE_S),
  withMaxAge(
    spec(BUCKETS.taskHistory, "file", TASK_HISTORY_MAX_BYTES, TASK_HISTORY_DEVICE_BYTES),
    TASK_HISTORY_MAX_AGE_S,
  ),
  // Always created, so that it can be filled before an operator is configured to use it.
  spec(BUCKETS.deviceGroups, "file", DEVICE_GROUPS_MAX_BYTES, DEVICE_GROUPS_AVERAGE_BYTES),
  spec(BUCKETS.resources, "file", RESOURCE_MAX_BYTES, RESOURCE_AVERAGE_BYTES),
  markConfidential(spec(BUCKETS.secrets, "file", SECRET_DOCUMENT_MAX_BYTES, SECRETS_DEVICE_BYTES)),
  markConfidential(spec(BUCKETS.deviceSecrets, "file", SECRET_DOCUMENT_MAX_BYTES, SECRETS_DEVICE_BYTES)),
  markConfidential(spec(BUCKETS.logins, "file", LOGIN_RECORD_MAX_BYTES, LOGINS_DEVICE_BYTES)),
  { ...spec(BUCKETS.settings, "file", SETTINGS_MAX_BYTES, 0), optional: true },
  { ...spec(BUCKETS.devicePackages, "file", PACKAGE_LIST_MAX_BYTES, PACKAGES_DEVICE_BYTES), optional: true },
  { ...spec(BUCKETS.accessRules, "file", ACCESS_RULE_MAX_BYTES, ACCESS_RULES_DEVICE_BYTES), optional: true },
];

/**
 * The `max_bytes` of a bucket.
 *
 * @param bucket The bucket
 * @param fleetSize Number of devices that the fleet may have
 */
export function bucketMaxBytes(bucket: BucketSpec, fleetSize: number): number {
  return bucket.baseBytes + bucket.bytesPerDevice * fleetSize;
}

/**
 * Maximum size of a document in a bucket, in bytes: the server's limit for a value, minus room for headers.
 *
 * @param name The bucket
 */
export function documentMaxBytes(name: BucketName): number {
  const bucket = BUCKET_SPECS.find((candidate) => candidate.name === name);
  return (bucket?.maxValueBytes ?? 0) - BUCKET_HEADERS_MAX_BYTES;
}

/** Key of the fleet's server addresses in `device-settings`. */
export const SERVER_MOVE_KEY = "servers";

/**
 * A device's key in the buckets that hold one document per device: its info, heartbeat, upgrade order (intent), upgrade
 * status and groups.
 *
 * @param deviceId A validated device id
 */
export function deviceKey(deviceId: string): string {
  return deviceId;
}

/**
 * Key of a device's list in `device-packages`. The list's digest is under {@link deviceKey}.
 *
 * @param deviceId A validated device id
 */
export function packageListKey(deviceId: string): string {
  return `${deviceId}.list`;
}

/**
 * Key filter for all of a device's entries in `desired-state`.
 *
 * @param deviceId A validated device id
 */
export function desiredStateFilter(deviceId: string): string {
  return `${deviceId}.>`;
}

/**
 * Key in `desired-state` of the document that says how many entries a device has (its generation).
 *
 * @param deviceId A validated device id
 */
export function generationKey(deviceId: string): string {
  return `${deviceId}.${GENERATION_TOKEN}`;
}

/**
 * Key of a device's entry in `desired-state`.
 *
 * @param deviceId A validated device id
 * @param deploymentId UID of the deployment
 */
export function desiredEntryKey(deviceId: string, deploymentId: string): string {
  return `${deviceId}.${deploymentId}`;
}

/**
 * Key filter for all of a device's entries in `deployment-status`.
 *
 * @param deviceId A validated device id
 */
export function deploymentStatusFilter(deviceId: string): string {
  return `${deviceId}.*`;
}

/**
 * Key of a device's status of one deployment.
 *
 * @param deviceId A validated device id
 * @param deploymentId UID of the deployment
 */
export function deploymentStatusKey(deviceId: string, deploymentId: string): string {
  return `${deviceId}.${deploymentId}`;
}

/**
 * Key filter for all of a device's entries in `system-upgrade-intent` or `system-upgrade-status`.
 *
 * @param deviceId A validated device id
 */
export function systemUpgradeFilter(deviceId: string): string {
  return `${deviceId}.*`;
}

/**
 * Key of a device's part in a task run: of its order (the attempt) in `system-upgrade-intent`, and of its status in
 * `system-upgrade-status`.
 *
 * @param deviceId A validated device id
 * @param runId UID of the task run, which is also the attempt's id
 */
export function systemUpgradeKey(deviceId: string, runId: string): string {
  return `${deviceId}.${runId}`;
}

/**
 * Key of a device's `MeteringOrder` in `system-upgrade-intent`. It has `metered` in place of a task run's UID, so it
 * cannot collide with a run's key.
 *
 * @param deviceId A validated device id
 */
export function meteringKey(deviceId: string): string {
  return `${deviceId}.metered`;
}

/**
 * Key filter for all of a task run's entries in `system-upgrade-intent` or `system-upgrade-status`.
 *
 * @param runId UID of the task run
 */
export function runFilter(runId: string): string {
  return `*.${runId}`;
}

/**
 * Splits a key into a device id and a task run's UID. Returns null unless the key has exactly two tokens.
 *
 * @param key A key of `system-upgrade-intent` or `system-upgrade-status`
 */
export function splitSystemUpgradeKey(key: string): { readonly deviceId: string; readonly runId: string } | null {
  const [deviceId = "", runId = "", ...rest] = key.split(".");
  return deviceId === "" || runId === "" || rest.length > 0 ? null : { deviceId, runId };
}

/**
 * Key of a task run's manifest in `task-plan`, and of its record in `task-history`. The key is created once and never
 * reused.
 *
 * @param runId UID of the task run
 */
export function runKey(runId: string): string {
  return runId;
}

/**
 * Key in `task-plan` of one chunk of a task run's list of target devices.
 *
 * @param runId UID of the run
 * @param nonce Random id that is new each time the run is planned
 * @param index Zero-based
 */
export function planChunkKey(runId: string, nonce: string, index: number): string {
  return `${runId}.${nonce}.${index}`;
}

/**
 * Key in `task-plan` of a list of the devices that were left out of a task run.
 *
 * @param runId UID of the task run
 * @param nonce Random id that is new each time the run is planned. Null for the first list of a run that failed during
 *   planning, because such a run has no manifest to record the nonce
 * @param index Counts from 0
 */
export function leftOutKey(runId: string, nonce: string | null, index: number): string {
  return nonce === null ? `${runId}.left-out` : `${runId}.${nonce}.left-out.${index}`;
}
