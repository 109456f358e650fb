/**
 * Works out which devices a run targets, and the state of each target. A target is in an allowed group, matches the
 * selector and is able to run the task.
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { place } from "../../contracts/resources/placement.ts";
import type { LeftOutReason, TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import { whyLeftAlone } from "../devices/holds.ts";
import type { LeftOutDevice } from "../ports/fleet_access.ts";
import { isCanary } from "../rollout/target.ts";
import { workloadOf } from "./registry.ts";
import type { TaskWorkload } from "./workload.ts";

/** Why it is unknown which tasks a device's updater supports. This does not mean that it lacks support for one. */
type UnknownUpdater = Extract<LeftOutReason, "UpdaterUnavailable" | "NoDeviceInfo">;

export interface TargetCandidate {
  readonly id: string;
  readonly groups: readonly string[];
  /** The device's labels, including `device-id`. */
  readonly labels: Readonly<Record<string, string>>;
  readonly capabilities: readonly string[] | UnknownUpdater;
  /** Whether two machines use this device id. Both would run a task that is sent to it. */
  readonly hasSharedId?: boolean;
  readonly isOnHold?: boolean;
}

type TargetRole =
  | "canary"
  | "other"
  /** The device matches the run's groups and selector, but is left out for the given reason. */
  | LeftOutReason
  /** The device does not match the run's groups and selector. */
  | "unplaced";

/**
 * The devices that match a run. Each list is sorted by id, so that the plan does not depend on which process makes it,
 * or on the order in which that process saw the devices.
 */
export interface RunTargets {
  readonly canaries: readonly string[];
  readonly others: readonly string[];
  readonly leftOut: readonly LeftOutDevice[];
}

/**
 * Returns the capabilities of a device's updater, or the reason why they are unknown.
 *
 * @param reported What the agent reports now. An agent that has just started might not know them yet
 * @param kept The fallback: the capabilities last saved in the device's status
 */
export function knownCapabilities(
  reported: readonly string[] | undefined,
  kept: readonly string[] | undefined,
  hasInfo: boolean,
): TargetCandidate["capabilities"] {
  return reported ?? kept ?? (hasInfo ? "UpdaterUnavailable" : "NoDeviceInfo");
}

export function isCapable(workload: TaskWorkload, capabilities: TargetCandidate["capabilities"]): boolean {
  return typeof capabilities !== "string" && capabilities.includes(workload.capability);
}

export function targetRole(spec: TaskRunSpec, device: TargetCandidate): TargetRole {
  const { capabilities } = device;
  if (!place(spec, device).placed) return "unplaced";
  if (device.isOnHold === true) return "OnHold";
  if (device.hasSharedId === true) return "SharedId";
  if (typeof capabilities === "string") return capabilities;
  const workload = workloadOf(spec);
  if (!isCapable(workload, capabilities)) return workload.incapable;
  return isCanary(device) ? "canary" : "other";
}

/**
 * Returns the canaries whose absence keeps a run from starting. Any canary that was left out blocks the run, with one
 * exception: a canary on hold is skipped if another canary can take part.
 */
export function missingCanaries({ canaries, leftOut }: RunTargets): LeftOutDevice[] {
  return leftOut.filter(({ isCanary, reason }) => isCanary && (reason !== "OnHold" || canaries.length === 0));
}

/** Says why a run has no targets although devices match it. Names a cause only if it holds for all of `leftOut`. */
export function whyAllLeftOut(spec: TaskRunSpec, leftOut: readonly LeftOutDevice[]): string {
  const { capability, incapable } = workloadOf(spec);
  const areAll = (cause: LeftOutReason) => leftOut.length > 0 && leftOut.every(({ reason }) => reason === cause);
  if (areAll("OnHold")) return "every matching device was on hold";
  return areAll(incapable)
    ? `no matching device had the capability ${capability}`
    : "no matching device could take part";
}

/** Collects a run's targets one device at a time, so that the caller need not copy all devices into a list. */
export class TargetCollector {
  readonly #spec: TaskRunSpec;
  readonly #canaries: string[] = [];
  readonly #others: string[] = [];
  readonly #leftOut: LeftOutDevice[] = [];

  constructor(spec: TaskRunSpec) {
    this.#spec = spec;
  }

  add(device: TargetCandidate): void {
    const role = targetRole(this.#spec, device);
    if (role === "canary") this.#canaries.push(device.id);
    else if (role === "other") this.#others.push(device.id);
    else if (role !== "unplaced") this.#leftOut.push({ id: device.id, isCanary: isCanary(device), reason: role });
  }

  targets(): RunTargets {
    return {
      canaries: this.#canaries.sort(),
      others: this.#others.sort(),
      leftOut: this.#leftOut.sort((a, b) => a.id < b.id ? -1 : 1),
    };
  }
}

export const TASK_TARGET_STATES = [
  /** The device has not been told to start the task. */
  "waiting",
  /** The device was told to start, but the request was withdrawn or expired before the device reported anything. */
  "withdrawn",
  /** The device has been told to start the task, and has not responded. */
  "unanswered",
  /** The device has accepted the task. */
  "running",
  "succeeded",
  "failed",
  /** The device finished after the run had ended or reached its deadline, so the run's counts exclude its result. */
  "late",
] as const;
export type TaskTargetState = (typeof TASK_TARGET_STATES)[number];

interface TaskTargetFacts<Status = unknown> {
  readonly deviceId: string;
  readonly runId: string;
  readonly hasIntent: boolean;
  /** Whether the device is known to have been told to start. */
  readonly wasReleased: boolean;
  /** The device's report on the task. Null when the report is missing or malformed. */
  readonly status: { readonly value: Status; readonly receivedAtMs: number } | null;
}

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

/** Why a run cannot expect an answer from one of its targets. */
export type Absence = "offline" | "on hold" | "retired" | "deleted";

/** Why a device cannot answer a run. Undefined if the device is available. */
export function absenceOf(device: Device | null | undefined, nowMs: number): Absence | undefined {
  if (!device) return "deleted";
  const leftAlone = whyLeftAlone(device, nowMs);
  if (leftAlone === "Retired") return "retired";
  if (device.status?.liveness !== "Online") return "offline";
  return leftAlone && "on hold";
}
