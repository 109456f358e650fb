/**
 * `TaskRun`: a finite job on a frozen set of devices, with an immutable spec. Also its plan and its history record.
 *
 * A planner writes chunks under its own nonce, then creates the manifest. The plan is frozen once the manifest exists.
 * Chunks under any other nonce come from an operator that lost the race, and are ignored.
 *
 * @module
 */
import { decodeError, type Decoder, flag, integer, list, object, oneOf, optional, refined } from "../core/codec.ts";
import { detail, deviceId, instant, reason, resourceName, sha256Hex, shortText, uuid } from "../core/formats.ts";
import { type FailureReason, failureReasons, progressCurve, type ProgressPoint } from "../history/history_records.ts";
import {
  FLEET_SIZE_MAX,
  TASK_DEADLINE_MAX_S,
  TASK_DEADLINE_MIN_S,
  TASK_LEFT_OUT_DOCUMENTS_MAX,
  TASK_PLAN_CHUNK_DEVICES_MAX,
  TASK_PLAN_CHUNKS_MAX,
} from "../core/limits.ts";
import { allowedGroups, type TargetSelector, targetSelector } from "../resources/placement.ts";
import { type Condition, conditions, observedGeneration, type StoredResource } from "../resources/resource.ts";
import { described, withRules } from "../core/schema.ts";

/** The label that makes a device a canary in every run that targets it. */
export const CANARY_LABEL = "canary";
/** The annotation that says who has started a task. */
export const STARTED_BY_ANNOTATION = "fleet.nationtech.io/started-by";
/** How many failed devices a task's history record names. */
export const FAILED_DEVICES_NAMED_MAX = 20;
/** Value of {@link CANARY_LABEL}. */
export const CANARY_VALUE = "true";

/**
 * The rule that a task run's spec cannot be changed. It covers the whole spec, so that members can be neither added nor
 * removed. The CRD and the embedded store both enforce it.
 */
export const TASK_RUN_IMMUTABLE = {
  rule: "self.spec == oldSelf.spec",
  message: "spec: cannot be changed once the run is created, create another TaskRun",
} as const;

/**
 * Decodes the `systemUpgradeV1` or `rebootV1` of a spec, which must be an empty object. The policy is compiled into the
 * updater, so an option here would appear to be accepted but have no effect.
 */
function requireNoMembers(value: unknown, path: string, workload: string): Readonly<Record<never, never>> {
  object({})(value, path);
  const [name] = Object.keys(value as object);
  if (name === undefined) return {};
  const at = path === "" ? name : `${path}.${name}`;
  throw decodeError(
    /^[\w-]{1,64}$/.test(name) ? at : path,
    `is not allowed: ${workload} is exactly {}, because the policy is built into the updater`,
  );
}

// Unknown fields must be preserved, or the API server drops them before it checks `maxProperties`.
const EMPTY = { type: "object", maxProperties: 0, "x-kubernetes-preserve-unknown-fields": true } as const;
const ONE_WORKLOAD = "must have exactly one of systemUpgradeV1 and rebootV1";

const specShape = object({
  allowedGroups,
  targetSelector,
  deadlineSeconds: described(
    "Every device must succeed within this many seconds of the task's creation.",
    integer(TASK_DEADLINE_MIN_S, TASK_DEADLINE_MAX_S),
  ),
  systemUpgradeV1: described(
    "Upgrades all apt packages, and reboots if needed. Always {}: the policy is built into the updater.",
    optional((value, path) => requireNoMembers(value, path, "systemUpgradeV1")),
    EMPTY,
  ),
  rebootV1: described(
    "Reboots each device once, unless it has booted since the task was created. Always {}.",
    optional((value, path) => requireNoMembers(value, path, "rebootV1")),
    EMPTY,
  ),
});

/**
 * Decodes the spec of a system upgrade or a reboot. It ignores unknown fields; `validateManifest` finds typos.
 *
 * Pass the `spec` of a `TaskRun`, not the whole resource. The NATS store keeps that resource in the bucket
 * `fleet-resources`, under `taskrun.<name>`.
 */
export const taskRunSpec: Decoder<TaskRunSpec> = withRules(
  refined(specShape, (spec, path) => {
    if ((spec.systemUpgradeV1 === undefined) === (spec.rebootV1 === undefined)) throw decodeError(path, ONE_WORKLOAD);
    return spec;
  }),
  { rule: "has(self.systemUpgradeV1) != has(self.rebootV1)", message: ONE_WORKLOAD },
);
/** The spec of a task run. It has exactly one of `systemUpgradeV1` and `rebootV1`. */
export type TaskRunSpec = {
  readonly allowedGroups: string[];
  readonly targetSelector: TargetSelector;
  readonly deadlineSeconds: number;
  readonly systemUpgradeV1?: Readonly<Record<never, never>>;
  readonly rebootV1?: Readonly<Record<never, never>>;
};

/** Phases of a run. */
export const TASK_RUN_PHASES = ["Planning", "Running", "Complete", "Failed"] as const;
/** One of {@link TASK_RUN_PHASES}. */
export type TaskRunPhase = (typeof TASK_RUN_PHASES)[number];

/** Every reason that a task run's status can give for its phase. */
export const TASK_RUN_REASONS = [
  // Planning.
  "WaitingForGroups",
  "PlanNotWritten",
  // Running.
  "CanariesReleased",
  "AllReleased",
  // Complete.
  "AllSucceeded",
  // Failed.
  "NoTargets",
  "CanaryIncapable",
  "TooManyTargets",
  "TargetRevoked",
  "CanaryFailed",
  "CanaryTimedOut",
  "DevicesFailed",
  "DeadlineExceeded",
  "PlanLost",
] as const;
/** One of {@link TASK_RUN_REASONS}. */
export type TaskRunReason = (typeof TASK_RUN_REASONS)[number];

/**
 * Whether a phase is terminal.
 *
 * @param phase A phase
 */
export function isTerminalRun(phase: TaskRunPhase): boolean {
  return phase === "Complete" || phase === "Failed";
}

/** Decodes the status of a run: counts and one bounded error, never a list of devices. */
export const taskRunStatus: Decoder<TaskRunStatus> = object({
  phase: described("How far the task has come. Complete and Failed are final.", oneOf(TASK_RUN_PHASES)),
  reason: described("Why it is in this phase.", optional(oneOf(TASK_RUN_REASONS))),
  targets: described("Devices of the frozen plan, canaries included.", integer(0)),
  canaries: described("Targets that go first.", integer(0)),
  released: described("Targets that were told to start.", integer(0)),
  succeeded: described("Targets that succeeded, and sent a heartbeat before the deadline.", integer(0)),
  failed: described("Targets that failed. After a timeout this includes late and missing ones.", integer(0)),
  incapable: described("Matching devices that were left out, for example for an old updater.", integer(0)),
  startedAt: described("When the plan was frozen.", optional(instant)),
  expiresAt: described("The deadline.", optional(instant)),
  completedAt: described("When the task ended.", optional(instant)),
  lastError: described("Latest error, with the device's id if it concerns one.", optional(detail)),
  awaitedDeployment: described(
    "A deployment that was healthy on a canary before the task, and has not been healthy since the canary finished.",
    optional(object({
      name: described("The name of the deployment.", resourceName),
      device: described("The canary.", deviceId),
    })),
  ),
  unprovenCanary: described(
    "A canary whose packages began to change, and which has not shown that it works. It stops the task's schedule.",
    optional(deviceId),
  ),
  refusedCopy: described("Whether the task was not started because it is a copy of an earlier one.", optional(flag)),
  conditions: optional(conditions),
  observedGeneration,
});
/** The status of a run. */
export type TaskRunStatus = {
  readonly phase: TaskRunPhase;
  readonly reason?: TaskRunReason;
  readonly targets: number;
  readonly canaries: number;
  readonly released: number;
  readonly succeeded: number;
  readonly failed: number;
  readonly incapable: number;
  readonly startedAt?: string;
  readonly expiresAt?: string;
  readonly completedAt?: string;
  readonly lastError?: string;
  readonly awaitedDeployment?: { readonly name: string; readonly device: string };
  readonly unprovenCanary?: string;
  readonly refusedCopy?: boolean;
  readonly conditions?: Condition[];
  readonly observedGeneration?: number;
};

/** A stored run. */
export type TaskRun = StoredResource<"TaskRun", TaskRunSpec, TaskRunStatus>;

/** Schema version of plans and history records. */
export const TASK_PLAN_SCHEMA = 1;

/** Decodes a chunk of a task run's plan, which lists some of the plan's devices by wave. */
export const taskPlanChunk: Decoder<TaskPlanChunk> = object({
  schema: integer(1),
  runId: uuid,
  nonce: uuid,
  index: integer(0, TASK_PLAN_CHUNKS_MAX - 1),
  canaries: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
  others: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
});
/** A chunk of a plan. */
export type TaskPlanChunk = {
  readonly schema: number;
  /** UID of the run. */
  readonly runId: string;
  /** Nonce of the planner that wrote it. */
  readonly nonce: string;
  /** The chunk's position, from 0. */
  readonly index: number;
  /** Devices that are released first. */
  readonly canaries: string[];
  /** All other devices. */
  readonly others: string[];
};

/**
 * Decodes a list of the canaries on which one deployment was healthy when a task run was planned. Together, these lists
 * are the plan's *baseline*. Their keys in the bucket `task-plan` are `<runId>.<nonce>.baseline.<index>`, for each index
 * from 0 to below the manifest's `baselineParts`.
 */
export const deploymentBaseline: Decoder<DeploymentBaseline> = object({
  deploymentId: uuid,
  name: resourceName,
  canaries: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
});
/** The canaries on which one deployment was healthy when a task run was planned. */
export type DeploymentBaseline = {
  /** The deployment's UID. */
  readonly deploymentId: string;
  /** The deployment's name. */
  readonly name: string;
  /** The ids of the canaries. */
  readonly canaries: string[];
};

/** Key in `task-plan` of one {@link DeploymentBaseline}. */
export function baselineKey(runId: string, nonce: string, index: number): string {
  return `${runId}.${nonce}.baseline.${index}`;
}

/** Decodes the members of the manifest of a task run's plan, without cross-field checks. */
const taskPlanManifestShape: Decoder<TaskPlanManifest> = object({
  schema: integer(1),
  runId: uuid,
  name: resourceName,
  spec: taskRunSpec,
  runCreatedAt: instant,
  nonce: uuid,
  operation: shortText,
  targets: integer(1, FLEET_SIZE_MAX),
  canaries: integer(0, FLEET_SIZE_MAX),
  incapable: integer(0),
  chunks: list(sha256Hex, TASK_PLAN_CHUNKS_MAX, 1),
  baselineParts: optional(integer(1)),
  createdAt: instant,
  expiresAt: instant,
});
/** The manifest of a task run's plan: a summary of the plan, with the digests of the chunks that list its devices. */
export type TaskPlanManifest = {
  readonly schema: number;
  /** UID of the run. */
  readonly runId: string;
  /** The run's name, spec and creation time, copied for its history record in case it is deleted. */
  readonly name: string;
  readonly spec: TaskRunSpec;
  readonly runCreatedAt: string;
  /** Identifies this plan's chunks. Chunks from other attempts to plan the same run are ignored, and expire. */
  readonly nonce: string;
  readonly operation: string;
  /** How many devices the plan has, canaries included. */
  readonly targets: number;
  readonly canaries: number;
  /** How many matching devices were left out. */
  readonly incapable: number;
  /** SHA-256 over the bytes of each chunk, in order. */
  readonly chunks: string[];
  /** How many documents list the deployments that were healthy on the canaries. Absent if there are none. */
  readonly baselineParts?: number;
  /** When the plan was made, by the broker's clock. */
  readonly createdAt: string;
  /** The run's creation time plus its deadline, copied into every device's attempt. */
  readonly expiresAt: string;
};

/**
 * Decodes the manifest of the plan of a system upgrade or a reboot.
 *
 * The manifest is in the bucket `task-plan`, under the task's `metadata.uid`. Keys with a dot hold other documents,
 * such as the plan's chunks, which {@link taskPlanChunk} decodes.
 */
export const taskPlanManifest: Decoder<TaskPlanManifest> = refined(taskPlanManifestShape, (manifest, path) => {
  if (manifest.canaries > manifest.targets) {
    const at = path === "" ? "canaries" : `${path}.canaries`;
    throw decodeError(at, `is ${manifest.canaries}, at most ${manifest.targets}, the number of targets`);
  }
  return manifest;
});

/** The reasons for leaving a device out of a task run although it matches the run's groups and labels. */
export const LEFT_OUT_REASONS = [
  /** Its updater offers no system upgrades: the device lacks systemd or apt, or its ledger is unusable. */
  "CannotUpgradeSystem",
  /** What earlier operators wrote for `CannotUpgradeSystem`. */
  "UpdaterTooOld",
  /** The device did not report its updater's capabilities while planning waited for them. */
  "UpdaterUnavailable",
  /** Its device info is missing or malformed. */
  "NoDeviceInfo",
  /** Two machines use this device id, and both would carry out the task. */
  "SharedId",
  /** A person has put it on hold. */
  "OnHold",
  /** The device cannot be rebooted, because its agent or updater is too old, or it lacks systemd. */
  "CannotReboot",
] as const;
/** One of {@link LEFT_OUT_REASONS}. */
export type LeftOutReason = (typeof LEFT_OUT_REASONS)[number];

/** Decodes a list of matching devices that are not targets. Each document covers one reason. */
export const taskLeftOut: Decoder<TaskLeftOut> = object({
  schema: integer(1),
  runId: uuid,
  nonce: uuid,
  index: integer(0, TASK_LEFT_OUT_DOCUMENTS_MAX - 1),
  documents: integer(1, TASK_LEFT_OUT_DOCUMENTS_MAX),
  reason,
  canaries: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
  others: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
});
/** A list of devices that were left out of a task run. */
export type TaskLeftOut = {
  readonly schema: number;
  /** UID of the run. */
  readonly runId: string;
  /** Nonce of the planner that wrote it. */
  readonly nonce: string;
  /** The document's position, from 0. */
  readonly index: number;
  /** The number of documents with this nonce. */
  readonly documents: number;
  /** One of {@link LEFT_OUT_REASONS}, or a reason added by a newer operator. */
  readonly reason: string;
  /** Devices labelled as canaries. */
  readonly canaries: string[];
  /** All other devices. */
  readonly others: string[];
};

/** Why a run is over: its status reason, or `Deleted` if it was deleted before it ended. */
export const TASK_HISTORY_REASONS = [...TASK_RUN_REASONS, "Deleted"] as const;

/**
 * Decodes the history record of a task run that has ended or was deleted. The operator writes the record before it
 * withdraws the task from any device.
 *
 * The record is in the bucket `task-history`, under the task's `metadata.uid`. That bucket also holds many other
 * documents, so skip every key that is not a UUID.
 */
export const taskHistoryRecord: Decoder<TaskHistoryRecord> = object({
  schema: integer(1),
  runId: uuid,
  name: resourceName,
  spec: taskRunSpec,
  phase: oneOf(TASK_RUN_PHASES),
  reason: oneOf(TASK_HISTORY_REASONS),
  targets: integer(0),
  canaries: integer(0),
  released: integer(0),
  succeeded: integer(0),
  failed: integer(0),
  incapable: integer(0),
  lateSucceeded: integer(0),
  lateFailed: integer(0),
  createdAt: instant,
  startedAt: optional(instant),
  expiresAt: instant,
  completedAt: instant,
  lastError: optional(detail),
  reasons: optional(failureReasons),
  progress: optional(progressCurve),
  startedBy: optional(detail),
  failedDevices: optional(list(deviceId, FAILED_DEVICES_NAMED_MAX)),
});
/** The history record of a run. */
export type TaskHistoryRecord = {
  readonly schema: number;
  readonly runId: string;
  readonly name: string;
  readonly spec: TaskRunSpec;
  /** The phase in which it ended, or was deleted. */
  readonly phase: TaskRunPhase;
  readonly reason: (typeof TASK_HISTORY_REASONS)[number];
  readonly targets: number;
  readonly canaries: number;
  readonly released: number;
  readonly succeeded: number;
  readonly failed: number;
  readonly incapable: number;
  /** Results that arrived after the run ended, and did not affect its outcome. */
  readonly lateSucceeded: number;
  readonly lateFailed: number;
  readonly createdAt: string;
  readonly startedAt?: string;
  readonly expiresAt: string;
  /** When it ended, or was found deleted. */
  readonly completedAt: string;
  readonly lastError?: string;
  /**
   * The failures by reason. This field and `progress` are absent for a run without a plan, and in the records of older
   * operators.
   */
  readonly reasons?: FailureReason[];
  readonly progress?: ProgressPoint[];
  /** Who started the run. Absent if that is unknown. */
  readonly startedBy?: string;
  /** Up to 20 of the devices that count as failed, including those without a result in time. */
  readonly failedDevices?: string[];
};
