/**
 * What a run does on a device. Planning, canaries, release and history are the same for every workload, and reach it only
 * through {@link TaskWorkload}.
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

// Every workload keys its intents and statuses the way system upgrades do: `<device>.<run>`.
export { splitSystemUpgradeKey as splitAttemptKey, systemUpgradeKey as attemptKey } from "../../contracts/buckets.ts";

export interface AttemptKey {
  readonly deviceId: string;
  readonly runId: string;
}

interface EndedAttempt {
  readonly isLate: boolean;
  /** How long the attempt took, by the device's clock. */
  readonly durationMs?: number;
}

/** What a device's status means for its run. */
export type TaskResult =
  /** The status is malformed or belongs to another attempt. */
  | { readonly kind: "ignored"; readonly problem: string }
  /** The device is working on the attempt, so its intent must stay. */
  | { readonly kind: "accepted"; readonly isRebooting?: boolean }
  | EndedAttempt & { readonly kind: "succeeded" }
  | EndedAttempt & {
    readonly kind: "failed";
    readonly reason?: string | undefined;
    readonly error: string;
    /** The device has completed a partial upgrade and is back online, so as a canary it does not stop the run. */
    readonly isPartial?: true;
  };

/** What an attempt has done to its device so far, whatever its result. */
export interface TaskEffects {
  /** The boot in which the device finished. */
  readonly bootId?: string | undefined;
  /** Whether packages have begun to change, or the device has begun to boot into changed ones. */
  readonly hasChangedPackages?: boolean;
  /** Whether the attempt has failed for no other reason than that it skipped apt sources. */
  readonly hasOnlySkippedSources?: boolean;
  /** Whether the device has no apt source at all. */
  readonly lacksSources?: boolean;
  /** How many packages apt kept back, not counting phased updates. */
  readonly keptPackages?: number;
}

/** How previews, descriptions and advice speak of a workload. */
interface WorkloadWords {
  readonly summary: string;
  /** The workload as a noun, as in "The upgrade failed". */
  readonly noun: string;
  /** The past participle, as in "no device was upgraded". */
  readonly done: string;
  /** The verb, as in "all devices reboot". */
  readonly action: string;
  /** Explains to users why a device lacks the workload's capability. */
  readonly incapable: string;
}

export interface TaskWorkload<Status = unknown> {
  /** The member of a run's spec that selects this workload. */
  readonly specMember: keyof TaskRunSpec;
  /** What an updater must report for its device to be a target. Also the plan's `operation`. */
  readonly capability: string;
  /** Why a device without the capability is left out. */
  readonly incapable: LeftOutReason;
  /** Whether the workload's intent names the device's present boot. */
  readonly needsBootId?: true;
  readonly words: WorkloadWords;
  /**
   * The bucket of the intents. Workloads share their buckets, so a device needs only one watch. The intent's
   * `operation` tells them apart.
   */
  readonly intentBucket: BucketName;
  readonly statusBucket: BucketName;
  /** The intent bucket's maximum age. */
  readonly intentMaxAgeMs: number;
  readonly status: Decoder<Status>;
  /**
   * Builds a device's intent. The result depends only on the arguments, so that every operator writes a document with
   * the same digest.
   */
  attempt(manifest: TaskPlanManifest, deviceId: string, bootId?: string): unknown;
  judge(status: Status, key: AttemptKey, isLate: boolean): TaskResult;
  effects(status: Status): TaskEffects;
}

/**
 * Decodes and judges an entry of the status bucket.
 *
 * @param lateFromMs A result that the broker received at or after this time is late
 */
export function readResult(workload: TaskWorkload, entry: BusEntry, key: AttemptKey, lateFromMs: number): TaskResult {
  return readAttempt(workload, entry, key, lateFromMs).result;
}

/** An attempt, as its device last reported it. */
export interface ReportedAttempt {
  readonly result: TaskResult;
  readonly effects: TaskEffects;
}

/** Like {@link readResult}, but also says what the attempt has done to its device. */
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
