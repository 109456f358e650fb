/**
 * Messages that warn the user that an edit to a deployment will soon remove its containers from devices.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { RetainedDevices } from "../../contracts/deployments/removal.ts";
import { type ConditionInput, stalledCondition } from "../resources/conditions.ts";
import type { Advice } from "../display/blocks.ts";
import { counted, someNames } from "../display/format.ts";
import { commandStep, rolloutAction } from "../display/suggestions.ts";
import { addedGroups, pendingRemoval, removalId } from "./removal.ts";

/**
 * Says in one sentence how many devices will remove the containers, and when.
 *
 * @param targets The number of targets that the deployment has now
 */
export function removalProblem({ devices, removeAt }: RetainedDevices, targets: number | undefined): string {
  const edit = targets ? "An edit changed its targets" : "An edit left it without targets";
  return `${edit}, so ${counted(devices, "device")} will remove its containers at ${removeAt}`;
}

/**
 * Explains why an edit to a deployment's groups or labels looks like a typo. The message says "matched", in the past
 * tense, because matching devices might have joined after the edit.
 */
export function removalCause({ spec, status }: FleetDeployment): string {
  const labels = Object.entries(spec.targetSelector.matchLabels ?? {})
    .filter(([key, value]) => status?.placement?.matchLabels?.[key] !== value)
    .map(([key, value]) => `${key}=${value}`);
  const added = [...addedGroups(spec, status?.placement), ...labels];
  const names = added.length > 0 ? someNames(added) : "its allowedGroups and targetSelector";
  const cause = status?.targets
    ? "The edit named a group or label that matched no device"
    : "No device matched its groups and labels";
  return `${cause}; check the spelling of ${names}`;
}

/**
 * Returns a `Stalled` condition if an edit is about to remove the deployment from devices. Helm and Flux treat that
 * condition as a failure, and can be configured to undo the edit.
 */
export function removalConditions(retained: RetainedDevices | undefined, targets: number): ConditionInput[] {
  if (retained?.removeAt === undefined) return [];
  const choice = `revert the edit, or set spec.acknowledgedHold to ${
    removalId(retained.generation)
  } to remove them now`;
  return [stalledCondition("RemovalPending", `${removalProblem(retained, targets)}; ${choice}`)];
}

export function removalAdvice(deployment: FleetDeployment): Advice[] {
  const removal = pendingRemoval(deployment);
  if (removal === undefined) return [];
  const { name } = deployment.metadata;
  return [{
    code: "RemovalPending",
    problem: removalProblem(removal, deployment.status?.targets),
    steps: [
      commandStep("to keep them running, revert the edit, or run", rolloutAction("deployment", "undo", name)),
      commandStep("if you meant it, remove them now", rolloutAction("deployment", "proceed", name)),
    ],
  }];
}
