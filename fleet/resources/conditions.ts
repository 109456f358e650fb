/**
 * Kubernetes-style conditions of resources.
 *
 * @module
 */
import { bounded } from "../../contracts/core/formats.ts";
import type { PlacementRule } from "../../contracts/resources/placement.ts";
import type { Condition, ResourceKind } from "../../contracts/resources/resource.ts";
import { HOLD_REASONS } from "../../contracts/rollouts/rollout_record.ts";
import { TASK_RUN_REASONS } from "../../contracts/tasks/task_run.ts";

/** Every condition type that the operator writes, with its reasons. A test checks the manual against this list. */
export const CONDITION_REASONS = {
  Accepted: ["Accepted", "MatchExpressionsUnsupported", "InvalidSchedule", "InvalidSpec"],
  Ready: [
    "AllCurrent",
    "AllReady",
    "NotAllCurrent",
    "NotAllReady",
    "Soaking",
    "Dying",
    "Held",
    "Placing",
    "NoTargets",
    "RemovalPending",
    "NotAccepted",
  ],
  Progressing: [
    "Upgrading",
    "Soaking",
    "Waiting",
    "Pending",
    "Placing",
    "Paused",
    "Held",
    "NothingLeft",
    "NotAccepted",
  ],
  Held: [...HOLD_REASONS, "NotHeld"],
  Degraded: ["DevicesFailed", "DevicesIneligible", "NoFailures"],
  Complete: [...TASK_RUN_REASONS, "WaitingForUpdaters", "Releasing"],
  Reconciling: ["RunActive", "PriorityTie", "OfflineTargetsLeft"],
  Stalled: [
    "NotAccepted",
    "InvalidWorkload",
    "RemovalPending",
    "Held",
    "DevicesFailed",
    "DevicesIneligible",
    "RunFailed",
  ],
  Conflict: ["PriorityTie", "NoConflict"],
  DocumentsReadable: ["Malformed"],
  GroupsKnown: ["GroupSourceFailed"],
  UniqueId: ["SharedId"],
  /**
   * `UpgradeDeferred` takes its reason from the agent's heartbeat. No reasons are listed, because a newer agent can add
   * more.
   */
  UpgradeDeferred: [],
  LoginInClear: ["NoTls"],
  AgentReplaced: ["Starting"],
  AgentDamaged: ["FileDamaged"],
  OnHold: ["InSpec", "OnDevice"],
} as const;

/** The type of a resource's condition, such as `Ready` or `Stalled`. */
export type ConditionType = keyof typeof CONDITION_REASONS;

/** The conditions that each kind can have. */
export const CONDITIONS_OF_KIND: Readonly<Record<ResourceKind, readonly ConditionType[]>> = {
  Device: [
    "Accepted",
    "Stalled",
    "Conflict",
    "DocumentsReadable",
    "GroupsKnown",
    "UniqueId",
    "UpgradeDeferred",
    "LoginInClear",
    "AgentReplaced",
    "AgentDamaged",
    "OnHold",
  ],
  AgentRelease: ["Accepted", "Ready", "Progressing", "Held", "Degraded", "Reconciling", "Stalled", "Conflict"],
  FleetDeployment: ["Accepted", "Ready", "Progressing", "Held", "Degraded", "Reconciling", "Stalled"],
  TaskRun: ["Accepted", "Complete", "Reconciling", "Stalled"],
  TaskSchedule: ["Accepted", "Stalled"],
};

/** A condition without its timestamp. The compiler checks `reason` against {@link CONDITION_REASONS}. */
export type ConditionInput = {
  [T in ConditionType]: {
    readonly type: T;
    readonly status: Condition["status"];
    readonly reason: T extends "UpgradeDeferred" ? string : (typeof CONDITION_REASONS)[T][number];
    readonly message: string;
  };
}[ConditionType];

/**
 * Builds a resource's next conditions. It takes the caller's conditions (`stated`), and adds the conditions that Helm
 * and Flux read. Each condition keeps its `lastTransitionTime` until its status changes.
 */
export function nextConditions(
  previous: readonly Condition[] | undefined,
  stated: readonly ConditionInput[],
  nowMs: number,
  generation: number,
): Condition[] {
  return withKstatus(stated).map(({ type, status, reason, message }) => {
    const before = previous?.find((condition) => condition.type === type);
    const lastTransitionTime = before?.status === status ? before.lastTransitionTime : new Date(nowMs).toISOString();
    return { type, status, reason, message: bounded(message), lastTransitionTime, observedGeneration: generation };
  });
}

/**
 * Adds the conditions that Helm and Flux read, by the rules of kstatus. These tools fail on `Stalled`, and wait on
 * `Reconciling` or on a `Ready` that is not true. They use whichever of `Stalled` and `Reconciling` they find first, so
 * a resource never has both. `Stalled` makes the tools roll back, so it is kept for problems that need a person.
 */
function withKstatus(stated: readonly ConditionInput[]): ConditionInput[] {
  const find = (type: ConditionType) => stated.find((condition) => condition.type === type);
  const others = stated.filter(({ type }) => type !== "Stalled" && type !== "Reconciling");
  const [accepted, complete] = [find("Accepted"), find("Complete")];
  if (accepted?.status === "False") return [...others, stalledCondition("NotAccepted", accepted.message)];
  if (complete?.status === "False") {
    return [...others, stalledCondition("RunFailed", `${complete.reason}: ${complete.message}`)];
  }
  if (complete?.status === "Unknown") {
    return [...others, { type: "Reconciling", status: "True", reason: "RunActive", message: "the task has not ended" }];
  }
  const verdict = find("Stalled") ?? find("Reconciling");
  return verdict === undefined ? others : [...others, verdict];
}

/** Builds a `Stalled` condition, which says that the resource will not become ready unless somebody acts. */
export function stalledCondition(
  reason: (typeof CONDITION_REASONS)["Stalled"][number],
  message: string,
): ConditionInput {
  return { type: "Stalled", status: "True", reason, message };
}

/**
 * Builds the condition for a rollout that is finished except on devices that are offline or on hold. It
 * replaces `Ready` when `waitForOffline` is false: `Ready=False` would keep Helm and Flux waiting, and `Ready=True`
 * would be untrue.
 */
export function offlineTargetsLeft(readyMessage: string): ConditionInput {
  const message = `${readyMessage}; the others are offline or on hold`;
  return { type: "Reconciling", status: "False", reason: "OfflineTargetsLeft", message };
}

/** Whether the status says that the operator rejected the resource because it cannot decode the spec. */
export function isRefusal(status: { readonly conditions?: readonly Condition[] }): boolean {
  return status.conditions?.some(({ type, reason }) => type === "Accepted" && reason === "InvalidSpec") === true;
}

/**
 * Builds the `Accepted` condition, which is false if the selector uses the unsupported `matchExpressions`. `what` names
 * the kind in the message, such as "deployment".
 */
export function acceptedCondition(
  { targetSelector }: Pick<PlacementRule, "targetSelector">,
  what: string,
): ConditionInput {
  if (targetSelector.matchExpressions === undefined) {
    return { type: "Accepted", status: "True", reason: "Accepted", message: "the spec is understood" };
  }
  const effect = what === "deployment" ? "reaches no new device, and stays where it runs" : "is placed on no device";
  return {
    type: "Accepted",
    status: "False",
    reason: "MatchExpressionsUnsupported",
    message: `targetSelector.matchExpressions is not supported: the ${what} ${effect}`,
  };
}

export function conditionOf(
  { status }: { readonly status?: { readonly conditions?: readonly Condition[] } },
  type: string,
): Condition | undefined {
  return status?.conditions?.find((condition) => condition.type === type);
}
