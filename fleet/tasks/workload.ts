/**
 * Defines {@link TaskWorkload}, the interface that each type of task (system upgrade or reboot) implements. The code
 * that plans, runs and records tasks is generic, and uses only this interface.
 *
 * @module
 */
import { type BucketName, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { DOCUMENT_PROBLEM_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { LeftOutReason, TaskPlanManifest, TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import type { BusEntry } from "../../lib/bus/port.ts";

// All task types use the same NATS key format for requests and statuses as system upgrades: `<device>.<run>`.
export { splitSystemUpgradeKey as splitAttemptKey, systemUpgradeKey as attemptKey } from "../../contracts/buckets.ts";

export interface AttemptKey {
  readonly deviceId: string;
  readonly runId: string;
}

interface EndedAttempt {
  readonly isLate: boolean;
  /** How long the task took on the device, by the device's clock. */
  readonly durationMs?: number;
}

/** The progress or outcome of a task on one device, derived from the status that the device reported. */
export type TaskResult =
  /** The device's status is malformed, or belongs to another device or run. */
  | { readonly kind: "ignored"; readonly problem: string }
  /** The device is working on the task, so its request must not be deleted from NATS yet. */
  | { readonly kind: "accepted"; readonly isRebooting?: boolean }
  | EndedAttempt & { readonly kind: "succeeded" }
  | EndedAttempt & {
    readonly kind: "failed";
    readonly reason?: string | undefined;
    readonly error: string;
    /**
     * Set if the device upgraded and is back online, but skipped apt sources that are gone, deny access or cannot be
     * trusted. This kind of failure on a canary does not stop the other devices from upgrading.
     */
    readonly isPartial?: true;
  };

/** The side effects that a task, such as a system upgrade, has had on one device. Even a failed task can have some. */
export interface TaskEffects {
  /** The device's Linux boot id at the time when it finished the task. */
  readonly bootId?: string | undefined;
  /** True once the upgrade has begun to change packages, or has begun to reboot the device into changed packages. */
  readonly hasChangedPackages?: boolean;
  /** True if the upgrade's only failure was that it had to skip some apt sources. */
  readonly hasOnlySkippedSources?: boolean;
  /**
   * True if the upgrade failed only because its settings did not arrive or are undecided, or because the device has
   * undone packages, and if the device's agent has been ready since.
   */
  readonly isBackAfterSafeFailure?: boolean;
  /**
   * The version of the settings that the device has undone, if other devices may still get it. Set only if the upgrade
   * has not failed for that reason, because root holds the package.
   */
  readonly heldSettings?: string | undefined;
  /** True if the upgrade has passed and reports no hold on the settings. An agent of 0.4.0 drops that report. */
  readonly hasPassedWithoutHold?: boolean;
  /** Whether the device has no apt source at all. */
  readonly lacksSources?: boolean;
  /** How many packages apt kept back. Phased updates, which apt delays on purpose, are not counted. */
  readonly keptPackages?: number;
}

/** The words that user-facing messages use for one type of task, such as an upgrade or a reboot. */
interface WorkloadWords {
  readonly summary: string;
  /** The type of task as a noun, such as "upgrade" in "The upgrade failed". */
  readonly noun: string;
  /** The past participle, as in "no device was upgraded". */
  readonly done: string;
  /** The verb, as in "all devices reboot". */
  readonly action: string;
  /** The text that tells users why a device cannot run this type of task. */
  readonly incapable: string;
}

export interface TaskWorkload<Status = unknown> {
  /** The field of a TaskRun's spec that selects this type of task. */
  readonly specMember: keyof TaskRunSpec;
  /**
   * The capability that a device's updater must advertise to receive this type of task. It is also stored as
   * `operation` in the task's plan.
   */
  readonly capability: string;
  /** The reason to report for a device that is left out because its updater does not support this type of task. */
  readonly incapable: LeftOutReason;
  /** Set if the caller must read the device's current Linux boot id, and pass it to {@link attempt}. */
  readonly needsBootId?: true;
  readonly words: WorkloadWords;
  /**
   * The NATS bucket through which devices receive task requests. Upgrades and reboots use the same bucket, so a device
   * needs only one watch. A request's `operation` field says which of the two it is.
   */
  readonly intentBucket: BucketName;
  readonly statusBucket: BucketName;
  /** How long NATS keeps a request in `intentBucket` before it expires, in ms. */
  readonly intentMaxAgeMs: number;
  readonly status: Decoder<Status>;
  /**
   * Builds the request that tells one device to run the task. It must be deterministic, so that all operator instances
   * write a request with the same digest.
   */
  attempt(manifest: TaskPlanManifest, deviceId: string, bootId?: string): unknown;
  judge(status: Status, key: AttemptKey, isLate: boolean): TaskResult;
  effects(status: Status): TaskEffects;
}

/**
 * Decodes the task status that a device wrote to NATS, and derives the task's progress or outcome from it.
 *
 * @param lateFromMs A result that the broker received at or after this time is late
 */
export function readResult(workload: TaskWorkload, entry: BusEntry, key: AttemptKey, lateFromMs: number): TaskResult {
  return readAttempt(workload, entry, key, lateFromMs).result;
}

/** The result and the side effects of a task on one device, as the device last reported them. */
export interface ReportedAttempt {
  readonly result: TaskResult;
  readonly effects: TaskEffects;
}

/**
 * Decodes the task status that a device wrote to NATS. Returns the task's result, as {@link readResult} does, and also
 * its side effects on the device.
 */
export function readAttempt(
  workload: TaskWorkload,
  entry: BusEntry,
  key: AttemptKey,
  lateFromMs: number,
): ReportedAttempt {
  try {
    const status = decodeBytes(workload.status, entry.value, documentMaxBytes(workload.statusBucket));
    return { result: workload.judge(status, key, entry.receivedAtMs >= lateFromMs), effects: workload.effects(status) };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { result: { kind: "ignored", problem: bounded(error.message, DOCUMENT_PROBLEM_MAX_CHARS) }, effects: {} };
  }
}
