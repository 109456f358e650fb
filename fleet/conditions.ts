/**
 * Kubernetes-style conditions of resources.
 *
 * @module
 */
import { bounded } from "../contracts/formats.ts";
import type { PlacementRule } from "../contracts/placement.ts";
import type { Condition } from "../contracts/resource.ts";
import { HOLD_REASONS } from "../contracts/rollout.ts";
import { TASK_RUN_REASONS } from "../contracts/task_run.ts";

/** Every condition type that the operator writes, with its reasons. The wire reference is tested against this list. */
export const CONDITION_REASONS = {
  Accepted: ["Accepted", "MatchExpressionsUnsupported", "InvalidSchedule"],
  Ready: ["AllCurrent", "AllReady", "NotAllCurrent", "NotAllReady", "Placing", "NoTargets"],
  Progressing: ["Upgrading", "Waiting", "Pending", "Placing", "Paused", "Held", "NothingLeft"],
  Held: [...HOLD_REASONS, "NotHeld"],
  Degraded: ["DevicesFailed", "DevicesIneligible", "NoFailures"],
  Complete: [...TASK_RUN_REASONS, "WaitingForUpdaters", "Releasing"],
  Conflict: ["PriorityTie", "NoConflict"],
  DocumentsReadable: ["Malformed"],
  GroupsKnown: ["GroupSourceFailed"],
  UniqueId: ["SharedId"],
  /** Has no reasons of the operator's: it repeats the one in the heartbeat, which a newer agent may have added. */
  UpgradeDeferred: [],
  LoginInClear: ["NoTls"],
  OnHold: ["InSpec", "OnDevice"],
} as const;

/** A key of {@link CONDITION_REASONS}. */
export type ConditionType = keyof typeof CONDITION_REASONS;

/** A condition before it is timestamped. Only a reason listed for its type compiles. */
export type ConditionInput = {
  [T in ConditionType]: {
    readonly type: T;
    readonly status: Condition["status"];
    readonly reason: T extends "UpgradeDeferred" ? string : (typeof CONDITION_REASONS)[T][number];
    readonly message: string;
  };
}[ConditionType];

/** Replaces the conditions with the stated ones. Each keeps its transition time until its status changes. */
export function nextConditions(
  previous: readonly Condition[] | undefined,
  stated: readonly ConditionInput[],
  nowMs: number,
  generation: number,
): Condition[] {
  return stated.map(({ type, status, reason, message }) => {
    const before = previous?.find((condition) => condition.type === type);
    const lastTransitionTime = before?.status === status ? before.lastTransitionTime : new Date(nowMs).toISOString();
    return { type, status, reason, message: bounded(message), lastTransitionTime, observedGeneration: generation };
  });
}

/** Whether the operator supports a resource's selector. `what` names the kind in the message. */
export function acceptedCondition(
  { targetSelector }: Pick<PlacementRule, "targetSelector">,
  what: string,
): ConditionInput {
  if (targetSelector.matchExpressions === undefined) {
    return { type: "Accepted", status: "True", reason: "Accepted", message: "the spec is understood" };
  }
  return {
    type: "Accepted",
    status: "False",
    reason: "MatchExpressionsUnsupported",
    message: `targetSelector.matchExpressions is not supported: the ${what} is placed on no device`,
  };
}
