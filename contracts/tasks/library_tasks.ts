/**
 * The library's types and decoders for the documents that contain a task run's spec. The library promises that every
 * `TaskRunSpec` has `systemUpgradeV1`. So its decoders refuse a reboot task, and no program mistakes one for a system
 * upgrade. The decoders whose names start with `any` accept both kinds of task.
 *
 * The product's own types of the same names are in `task_run.ts` and `task_schedule.ts`. They cover reboots too, and
 * are derived from the decoders. The library's types are written out instead, so that their documentation lists each
 * member, and no edit elsewhere can change them.
 *
 * @module
 */
import { type Decoder, object, refined, structureOf } from "../core/codec.ts";
import type { FailureReason, ProgressPoint } from "../history/history_records.ts";
import type { TargetSelector } from "../resources/placement.ts";
import type { StoredResource } from "../resources/resource.ts";
import { taskAttempt } from "../updater/reboot.ts";
import type { SystemUpgradeAttempt } from "../updater/system_upgrade.ts";
import {
  emptyPolicy,
  type TASK_HISTORY_REASONS,
  taskHistoryRecord as anyHistoryRecord,
  taskPlanManifest as anyPlanManifest,
  type TaskRunPhase,
  taskRunSpec as anyRunSpec,
  type TaskRunStatus,
} from "./task_run.ts";
import { type Recurrence, taskScheduleSpec as anyScheduleSpec, type TaskScheduleStatus } from "./task_schedule.ts";

/** The decoders of an object's members. `tests/architecture/public_types_test.ts` compares them with the types below. */
function membersOf<T>(decoder: Decoder<T>): { readonly [Name in keyof T]-?: Decoder<Exclude<T[Name], undefined>> } {
  const structure = structureOf(decoder);
  if (structure?.kind !== "object") throw new TypeError("The decoder is not that of an object");
  return structure.members as ReturnType<typeof membersOf<T>>;
}

const { allowedGroups, deadlineSeconds, targetSelector } = membersOf(anyRunSpec);

/** Decodes the spec of a system upgrade's run. It ignores unknown fields; `validateManifest` finds typos. */
export const taskRunSpec: Decoder<TaskRunSpec> = object({
  allowedGroups,
  targetSelector,
  deadlineSeconds,
  systemUpgradeV1: emptyPolicy,
});
/** The spec of a run that upgrades the system. */
export type TaskRunSpec = {
  readonly allowedGroups: string[];
  readonly targetSelector: TargetSelector;
  readonly deadlineSeconds: number;
  readonly systemUpgradeV1: Readonly<Record<never, never>>;
};

/** A stored run that upgrades the system. */
export type TaskRun = StoredResource<"TaskRun", TaskRunSpec, TaskRunStatus>;

/** Decodes the members of a system upgrade's manifest, without cross-field checks. */
export const taskPlanManifestShape: Decoder<TaskPlanManifest> = object({
  ...membersOf(anyPlanManifest),
  spec: taskRunSpec,
});
/** Decodes the manifest of a system upgrade's plan. */
export const taskPlanManifest: Decoder<TaskPlanManifest> = refined(taskPlanManifestShape, (manifest, path) => {
  anyPlanManifest(manifest, path);
  return manifest;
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

/** Decodes the history record of a system upgrade that has ended or was deleted. */
export const taskHistoryRecord: Decoder<TaskHistoryRecord> = object({
  ...membersOf(anyHistoryRecord),
  spec: taskRunSpec,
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
};

/** Decodes the spec of a schedule of system upgrades. It ignores unknown fields; `validateManifest` finds typos. */
export const taskScheduleSpec: Decoder<TaskScheduleSpec> = object({
  ...membersOf(anyScheduleSpec),
  template: taskRunSpec,
});
/** The spec of a schedule. */
export type TaskScheduleSpec = {
  readonly schedule: Recurrence;
  readonly template: TaskRunSpec;
  readonly suspend?: boolean;
  readonly runRequestedAt?: string;
  readonly acknowledgedTask?: string;
};

/** A stored schedule of system upgrades. */
export type TaskSchedule = StoredResource<"TaskSchedule", TaskScheduleSpec, TaskScheduleStatus>;

/**
 * Decodes the spec of a system upgrade or a reboot. It ignores unknown fields; `validateManifest` finds typos.
 *
 * Pass the `spec` of a `TaskRun`, not the whole resource. The NATS store keeps that resource in the bucket
 * `fleet-resources`, under `taskrun.<name>`.
 */
export const anyTaskRunSpec: Decoder<AnyTaskRunSpec> = anyRunSpec;
/** The spec of a run of any kind. It has exactly one of `systemUpgradeV1` and `rebootV1`. */
export type AnyTaskRunSpec = {
  readonly allowedGroups: string[];
  readonly targetSelector: TargetSelector;
  readonly deadlineSeconds: number;
  readonly systemUpgradeV1?: Readonly<Record<never, never>>;
  readonly rebootV1?: Readonly<Record<never, never>>;
};

/**
 * Decodes the manifest of the plan of a system upgrade or a reboot.
 *
 * The manifest is in the bucket `task-plan`, under the task's `metadata.uid`. Keys with a dot hold other documents,
 * such as the plan's chunks, which `taskPlanChunk` decodes for both kinds of task.
 */
export const anyTaskPlanManifest: Decoder<Omit<TaskPlanManifest, "spec"> & { readonly spec: AnyTaskRunSpec }> =
  anyPlanManifest;

/**
 * Decodes the history record of a system upgrade or a reboot.
 *
 * The record is in the bucket `task-history`, under the task's `metadata.uid`. That bucket also holds many other
 * documents, so skip every key that is not a UUID.
 */
export const anyTaskHistoryRecord: Decoder<Omit<TaskHistoryRecord, "spec"> & { readonly spec: AnyTaskRunSpec }> =
  anyHistoryRecord;

/**
 * Decodes the spec of a schedule of system upgrades or reboots. It ignores unknown fields.
 *
 * Pass the `spec` of a `TaskSchedule`, not the whole resource. The NATS store keeps that resource in the bucket
 * `fleet-resources`, under `taskschedule.<name>`.
 */
export const anyTaskScheduleSpec: Decoder<Omit<TaskScheduleSpec, "template"> & { readonly template: AnyTaskRunSpec }> =
  anyScheduleSpec;

/**
 * Decodes a task's order to one device. A reboot has the `operation` `RebootV1`, and its `bootId` names the boot that it
 * ends. `systemUpgradeStatus` decodes the device's answer to both kinds of order.
 *
 * The order is in the bucket `system-upgrade-intent`, under `<device>.<runId>`, where `runId` is the task's
 * `metadata.uid`. Skip the keys `<device>.metered`, which hold a `MeteringOrder`.
 */
export const anyTaskAttempt: Decoder<SystemUpgradeAttempt & { readonly bootId?: string }> = taskAttempt;
