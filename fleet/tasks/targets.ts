/**
 * Which devices a run is frozen on (`Fleet tasks`, Placement): authorized, selected, and with an updater that can do it.
 *
 * @module
 */
import { place } from "../../contracts/placement.ts";
import { CANARY_LABEL, CANARY_VALUE, type LeftOutReason, type TaskRunSpec } from "../../contracts/task_run.ts";
import { workloadOf } from "./registry.ts";
import type { TaskWorkload } from "./workload.ts";

/** Why it is not known what an updater can do. Nobody may take that for an updater that cannot. */
export type UnknownUpdater = Exclude<LeftOutReason, "UpdaterTooOld" | "SharedId">;

/** What planning looks at, of one device. */
export interface TargetCandidate {
  readonly id: string;
  /** Groups that authorize it now. */
  readonly groups: readonly string[];
  /** Labels of the device, `device-id` included. */
  readonly labels: Readonly<Record<string, string>>;
  /** What its updater said that it can do, or why that is not known. */
  readonly capabilities: readonly string[] | UnknownUpdater;
  /** Whether two machines answer as the device: both would take the intent. Default no */
  readonly hasSharedId?: boolean;
}

/** What a run is to a device. */
export type TargetRole =
  /** Released first. */
  | "canary"
  | "other"
  /** It matched, and is left out. */
  | LeftOutReason
  /** It did not match. */
  | "unplaced";

/** A device that matched, and is no target. */
export interface LeftOutDevice {
  readonly id: string;
  readonly isCanary: boolean;
  /** One of `LEFT_OUT_REASONS`, or one of a newer operator. */
  readonly reason: string;
}

/** Targets of a run, each list in order of id, so that every planner makes the same of the same fleet. */
export interface RunTargets {
  readonly canaries: readonly string[];
  readonly others: readonly string[];
  readonly leftOut: readonly LeftOutDevice[];
}

/**
 * What is known of what a device's updater can do.
 *
 * @param reported What the device's info says of it; an agent that has just started has not asked its updater yet
 * @param kept What the device's status keeps of it
 * @param hasInfo Whether there is an info that can be read
 */
export function knownCapabilities(
  reported: readonly string[] | undefined,
  kept: readonly string[] | undefined,
  hasInfo: boolean,
): TargetCandidate["capabilities"] {
  return reported ?? kept ?? (hasInfo ? "UpdaterUnavailable" : "NoDeviceInfo");
}

/**
 * Whether an updater can upgrade the system.
 *
 * @param capabilities What is known of it
 */
export function isCapable(workload: TaskWorkload, capabilities: TargetCandidate["capabilities"]): boolean {
  return typeof capabilities !== "string" && capabilities.includes(workload.capability);
}

/**
 * What a run is to one device.
 *
 * @param spec Who may be placed
 * @param device The device
 */
export function targetRole(spec: TaskRunSpec, device: TargetCandidate): TargetRole {
  const { capabilities } = device;
  if (!place(spec, device).placed) return "unplaced";
  if (device.hasSharedId === true) return "SharedId";
  if (typeof capabilities === "string") return capabilities;
  if (!isCapable(workloadOf(spec), capabilities)) return "UpdaterTooOld";
  return isCanary(device) ? "canary" : "other";
}

function isCanary({ labels }: TargetCandidate): boolean {
  return Object.hasOwn(labels, CANARY_LABEL) && labels[CANARY_LABEL] === CANARY_VALUE;
}

/** Gathers the targets of a run, device by device, so that a fleet need not be held twice. */
export class TargetCollector {
  readonly #spec: TaskRunSpec;
  readonly #canaries: string[] = [];
  readonly #others: string[] = [];
  readonly #leftOut: LeftOutDevice[] = [];

  /** @param spec Who may be placed */
  constructor(spec: TaskRunSpec) {
    this.#spec = spec;
  }

  /** Takes a device. */
  add(device: TargetCandidate): void {
    const role = targetRole(this.#spec, device);
    if (role === "canary") this.#canaries.push(device.id);
    else if (role === "other") this.#others.push(device.id);
    else if (role !== "unplaced") this.#leftOut.push({ id: device.id, isCanary: isCanary(device), reason: role });
  }

  /** The targets so far. */
  targets(): RunTargets {
    return {
      canaries: this.#canaries.sort(),
      others: this.#others.sort(),
      leftOut: this.#leftOut.sort((a, b) => a.id < b.id ? -1 : 1),
    };
  }
}

/** How a target stands in its run. */
export const TASK_TARGET_STATES = [
  /** It was never released. */
  "waiting",
  /** It was released and has not said anything; its intent was taken back, or is gone for its age. */
  "withdrawn",
  /** It has its intent, and has not said anything of it. */
  "unanswered",
  /** It has accepted the attempt. */
  "running",
  "succeeded",
  "failed",
  /** It ended when the run was over, or at its deadline or after it: no count of the run has its result. */
  "late",
] as const;
/** One of {@link TASK_TARGET_STATES}. */
export type TaskTargetState = (typeof TASK_TARGET_STATES)[number];

/** What stands in the buckets of one target. */
export interface TaskTargetFacts<Status = unknown> {
  readonly deviceId: string;
  readonly runId: string;
  readonly hasIntent: boolean;
  /** Whether it has ever got an intent, as far as anybody knows. */
  readonly wasReleased: boolean;
  /** What it says, and when the broker received it, in ms; null for nothing that can be read. */
  readonly status: { readonly value: Status; readonly receivedAtMs: number } | null;
}

/**
 * The state of a target.
 *
 * @param facts What stands in the buckets
 * @param lateFromMs From then on a result is late, in ms
 */
export function taskTargetState<Status>(
  workload: TaskWorkload<Status>,
  facts: TaskTargetFacts<Status>,
  lateFromMs: number,
): TaskTargetState {
  const { deviceId, hasIntent, runId, status, wasReleased } = facts;
  const result = status && workload.judge(status.value, { deviceId, runId }, status.receivedAtMs >= lateFromMs);
  if (result === null || result.kind === "ignored") {
    if (hasIntent) return "unanswered";
    return wasReleased ? "withdrawn" : "waiting";
  }
  if (result.kind === "accepted") return "running";
  return result.isLate ? "late" : result.kind;
}
