/**
 * `TaskRun`: a finite job on a frozen set of devices (`Fleet tasks`). Its spec never changes once it is created.
 *
 * @module
 */
import { type Decoded, decodeError, type Decoder, integer, list, object, oneOf, optional, refined } from "./codec.ts";
import { detail, deviceId, instant, reason, resourceName, sha256Hex, shortText, uuid } from "./formats.ts";
import {
  FLEET_SIZE_MAX,
  TASK_DEADLINE_MAX_S,
  TASK_DEADLINE_MIN_S,
  TASK_LEFT_OUT_DOCUMENTS_MAX,
  TASK_PLAN_CHUNK_DEVICES_MAX,
  TASK_PLAN_CHUNKS_MAX,
} from "./limits.ts";
import { allowedGroups, targetSelector } from "./placement.ts";
import { conditions, type StoredResource } from "./resource.ts";

/** Label of a device that makes it a canary of every run that it is a target of (`Fleet tasks`, Canary release). */
export const CANARY_LABEL = "canary";
/** Value of {@link CANARY_LABEL}. */
export const CANARY_VALUE = "true";

/**
 * The rule that keeps a spec as it is: the CRD has it as CEL on the whole object, so that members can be neither added
 * nor removed, and the embedded store keeps the same (DESIGN 3).
 */
export const TASK_RUN_IMMUTABLE = {
  rule: "self.spec == oldSelf.spec",
  message: "spec: cannot be changed once the run is created, create another TaskRun",
} as const;

/**
 * Decodes an object without members. It is strict wherever it is read: what apt and dpkg do is compiled into the updater,
 * and nothing may seem to be taken that is not (`Fleet tasks`, TaskRun).
 */
export const emptyPolicy: Decoder<Readonly<Record<never, never>>> = (
  value: unknown,
  path: string,
): Readonly<Record<never, never>> => {
  object({})(value, path);
  const [name] = Object.keys(value as object);
  if (name === undefined) return {};
  const at = path === "" ? name : `${path}.${name}`;
  throw decodeError(
    /^[\w-]{1,64}$/.test(name) ? at : path,
    "must not be there: systemUpgradeV1 is exactly {}, its policy is the updater's",
  );
};

/** Decodes the spec of a run. */
export const taskRunSpec = object({
  allowedGroups,
  targetSelector,
  /** From the creation of the run to the time by which every device must have succeeded, in s. */
  deadlineSeconds: integer(TASK_DEADLINE_MIN_S, TASK_DEADLINE_MAX_S),
  systemUpgradeV1: emptyPolicy,
});
/** The spec of a run. */
export type TaskRunSpec = Decoded<typeof taskRunSpec>;

/** Phases of a run (`Fleet tasks`, TaskRun). */
export const TASK_RUN_PHASES = ["Planning", "Running", "Complete", "Failed"] as const;
/** One of {@link TASK_RUN_PHASES}. */
export type TaskRunPhase = (typeof TASK_RUN_PHASES)[number];

/** Reasons of a run's phase; the list is closed. */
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
 * Whether a run in this phase never advances any more.
 *
 * @param phase A phase
 */
export function isTerminalRun(phase: TaskRunPhase): boolean {
  return phase === "Complete" || phase === "Failed";
}

/** Decodes the status of a run: counts and one bounded error, never a list of devices. */
export const taskRunStatus = object({
  phase: oneOf(TASK_RUN_PHASES),
  reason: optional(oneOf(TASK_RUN_REASONS)),
  /** Devices of the frozen plan, canaries included. */
  targets: integer(0),
  canaries: integer(0),
  /** Targets that have got their intent. */
  released: integer(0),
  /** Targets that succeeded, and sent a heartbeat before the deadline. */
  succeeded: integer(0),
  /** Targets that failed; once the run has ended for its deadline, those that were late or missing too. */
  failed: integer(0),
  /** Devices that matched and are no targets, since their updater cannot do it. */
  incapable: integer(0),
  /** When the plan was frozen. */
  startedAt: optional(instant),
  /** The deadline. */
  expiresAt: optional(instant),
  completedAt: optional(instant),
  /** Latest error, with the device's id where it is of one. */
  lastError: optional(detail),
  conditions: optional(conditions),
  observedGeneration: optional(integer(0)),
});
/** The status of a run. */
export type TaskRunStatus = Decoded<typeof taskRunStatus>;

/** A stored run. */
export type TaskRun = StoredResource<"TaskRun", TaskRunSpec, TaskRunStatus>;

/** Schema version of the documents of this file. */
export const TASK_PLAN_SCHEMA = 1;

/** Decodes a chunk: some of the devices, each in the wave that it is in for good. */
export const taskPlanChunk = object({
  schema: integer(1),
  /** UID of the run. */
  runId: uuid,
  /** Nonce of the planner that wrote it. */
  nonce: uuid,
  /** Counts from 0. */
  index: integer(0, TASK_PLAN_CHUNKS_MAX - 1),
  /** Devices that are released first. */
  canaries: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
  /** All other devices. */
  others: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
});
/** A chunk of a plan. */
export type TaskPlanChunk = Decoded<typeof taskPlanChunk>;

/** Decodes the members of a manifest, without the rules between them. */
export const taskPlanManifestShape = object({
  schema: integer(1),
  /** UID of the run. */
  runId: uuid,
  /** The run's name, spec and creation: what is told of it when it is deleted. */
  name: resourceName,
  spec: taskRunSpec,
  runCreatedAt: instant,
  /** Whose chunks count; those of every other planner are ignored, and expire. */
  nonce: uuid,
  operation: shortText,
  /** Devices of the plan, canaries included. */
  targets: integer(1, FLEET_SIZE_MAX),
  canaries: integer(0, FLEET_SIZE_MAX),
  /** Devices that matched, and that have no updater with the capability. */
  incapable: integer(0),
  /** SHA-256 over the bytes of each chunk, in order. */
  chunks: list(sha256Hex, TASK_PLAN_CHUNKS_MAX, 1),
  /** When the plan was made, by the broker's clock. */
  createdAt: instant,
  /** Creation of the run plus its deadline; every attempt of the run has it. */
  expiresAt: instant,
});
/** The manifest of a plan. */
export type TaskPlanManifest = Decoded<typeof taskPlanManifestShape>;

/** Decodes the manifest of a plan. */
export const taskPlanManifest: Decoder<TaskPlanManifest> = refined(taskPlanManifestShape, (manifest, path) => {
  if (manifest.canaries > manifest.targets) {
    const at = path === "" ? "canaries" : `${path}.canaries`;
    throw decodeError(at, `is ${manifest.canaries}, at most ${manifest.targets}, which are all targets`);
  }
  return manifest;
});

/** Why a device that matched is no target of a run; the words are those of the `Device`'s own status. */
export const LEFT_OUT_REASONS = [
  /** Its updater does not have the capability. */
  "UpdaterTooOld",
  /** The device had not said what its updater can do, and did not within the time that planning waits for it. */
  "UpdaterUnavailable",
  /** Nothing readable was known of the device. */
  "NoDeviceInfo",
  /** Two machines answer as the device, and both would take the intent. */
  "SharedId",
] as const;
/** One of {@link LEFT_OUT_REASONS}. */
export type LeftOutReason = (typeof LEFT_OUT_REASONS)[number];

/**
 * Decodes a list of devices that matched and are no targets. Each document has devices of one reason; the first one says
 * how many there are.
 */
export const taskLeftOut = object({
  schema: integer(1),
  /** UID of the run. */
  runId: uuid,
  /** Nonce of the planner that wrote it. */
  nonce: uuid,
  /** Counts from 0. */
  index: integer(0, TASK_LEFT_OUT_DOCUMENTS_MAX - 1),
  /** Documents with this nonce. */
  documents: integer(1, TASK_LEFT_OUT_DOCUMENTS_MAX),
  /** One of {@link LEFT_OUT_REASONS}, or one of a newer operator. */
  reason,
  /** Devices that are canaries by their label. */
  canaries: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
  /** All other devices. */
  others: list(deviceId, TASK_PLAN_CHUNK_DEVICES_MAX),
});
/** A list of devices that were left out. */
export type TaskLeftOut = Decoded<typeof taskLeftOut>;

/** Why a run is over: as its status says, or `Deleted` for one that somebody deleted before it had ended. */
export const TASK_HISTORY_REASONS = [...TASK_RUN_REASONS, "Deleted"] as const;

/** Decodes what stays of a run that has ended or was deleted. */
export const taskHistoryRecord = object({
  schema: integer(1),
  runId: uuid,
  name: resourceName,
  spec: taskRunSpec,
  /** The phase in which it ended, or was deleted. */
  phase: oneOf(TASK_RUN_PHASES),
  reason: oneOf(TASK_HISTORY_REASONS),
  targets: integer(0),
  canaries: integer(0),
  released: integer(0),
  succeeded: integer(0),
  failed: integer(0),
  incapable: integer(0),
  /** Results that came after the run had ended; they changed nothing. */
  lateSucceeded: integer(0),
  lateFailed: integer(0),
  createdAt: instant,
  startedAt: optional(instant),
  expiresAt: instant,
  /** When it ended, or was found deleted. */
  completedAt: instant,
  lastError: optional(detail),
});
/** What stays of a run that is over. */
export type TaskHistoryRecord = Decoded<typeof taskHistoryRecord>;
