/**
 * Decides when an edit of a deployment's targets takes effect on the devices that it leaves out.
 *
 * One wrong letter in a group or label matches no device. So an edit that takes containers off devices and looks like
 * such a typo waits for an hour, unless somebody confirms it, and a spec that is not accepted never takes effect.
 * Meanwhile the devices of the earlier placement *retain* their containers. The status stores that placement and the
 * deadline, so that any operator can carry on.
 *
 * The wait has an end, because a spec must come true without a person's help.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { labelsMatch, place, type PlacementRule, type PlacementSubject } from "../../contracts/resources/placement.ts";
import type { AppliedPlacement, RetainedDevices } from "../../contracts/deployments/removal.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { conditionOf, isRefusal } from "../resources/conditions.ts";
import { isSamePlacement, placementDigest } from "../resources/placement.ts";

/** How long a suspicious removal waits, in ms: enough to alert somebody, and for a revert to pass a pipeline. */
export const REMOVAL_DELAY_MS = 3_600_000;

export interface RemovalVerdict {
  /**
   * The groups and selector that currently decide which devices run the deployment. Undefined if none are recorded, as
   * when the spec was last applied by an older operator version and has been edited since.
   */
  readonly placement: AppliedPlacement | undefined;
  readonly retained?: RetainedDevices | undefined;
  /**
   * Why the spec's own placement is not in force. `undecided` means that some devices' groups are yet to be looked up.
   */
  readonly reason?: "notAccepted" | "unconfirmed" | "undecided";
}

export interface RemovalFacts {
  /** The placement that was in force before. See {@link recordedPlacement}. */
  readonly earlier: AppliedPlacement | undefined;
  /** The delayed removal that this operator has begun, if the status does not show it yet. */
  readonly unwritten?: RetainedDevices | undefined;
  readonly nowMs: number;
  readonly hasSeenAllDevices: boolean;
  /**
   * Whether any device matches a rule. This and `countRunning` scan the fleet, and are called only while the spec
   * differs from the earlier placement.
   */
  readonly hasTarget: (rule: PlacementRule) => boolean;
  readonly countRunning: (isCounted: (subject: PlacementSubject) => boolean) => number;
}

export function decideRemoval(deployment: FleetDeployment, facts: RemovalFacts): RemovalVerdict {
  const { metadata, spec, status } = deployment;
  const { earlier: placement, hasSeenAllDevices, nowMs } = facts;
  const { generation } = resourceIdentity(metadata);
  const count = (reason: "notAccepted" | "unconfirmed") =>
    facts.countRunning((subject) => retains({ placement, reason }, subject) && !place(spec, subject).placed);
  if (!isAccepted(spec)) {
    const devices = hasSeenAllDevices ? count("notAccepted") : status?.retained?.devices ?? 0;
    return { placement, reason: "notAccepted", retained: devices > 0 ? { devices, generation } : undefined };
  }
  const inForce = { placement: placementOf(deployment) };
  if (placement !== undefined && isSamePlacement(ruleOf(placement), spec)) return inForce;
  if (isConfirmed(deployment, placement)) return inForce;
  // Keep the removal time that the status already has. If the operator has refused the spec as unreadable since then,
  // the delay starts over.
  const waiting = status && !isRefusal(status) && status.retained?.removeAt ? status.retained : undefined;
  const removeAtMs = waiting?.removeAt ? Date.parse(waiting.removeAt) : nowMs + REMOVAL_DELAY_MS;
  // Once a removal has been delayed, it stays delayed while the spec's groups and selector are unchanged, even if the
  // edit no longer looks like a typo. Devices get a new group or label one by one, and the first that matches must not
  // trigger the removal from all the others. Pausing the deployment or editing another field does not end the delay.
  const digest = placementDigest(spec);
  const hasSameTargets = (facts.unwritten ?? waiting)?.placementDigest === digest;
  if (nowMs >= removeAtMs) return inForce;
  if (!hasSameTargets && !looksLikeTypo(spec, facts)) return inForce;
  if (!hasSeenAllDevices) return { placement, reason: "undecided", retained: waiting };
  const devices = count("unconfirmed");
  if (devices === 0) return inForce;
  const removeAt = new Date(removeAtMs).toISOString();
  return { placement, reason: "unconfirmed", retained: { devices, generation, removeAt, placementDigest: digest } };
}

/**
 * Whether the spec has no targets, or adds a group without devices. A misspelled label leaves no target, because a
 * target needs every label. A misspelled group may leave some, because a target needs only one group.
 */
function looksLikeTypo(spec: PlacementRule, { earlier, hasTarget }: RemovalFacts): boolean {
  if (!hasTarget(spec)) return true;
  return addedGroups(spec, earlier).some((group) => !hasTarget({ allowedGroups: [group], targetSelector: {} }));
}

/** The groups that the edits since the earlier placement have added. If that is unknown, any group may be new. */
export function addedGroups({ allowedGroups }: PlacementRule, earlier: AppliedPlacement | undefined): string[] {
  return allowedGroups.filter((group) => !earlier?.allowedGroups.includes(group));
}

/**
 * Whether a device that the spec does not target keeps the deployment, if it has it. A retired device has no groups.
 */
export function retains({ placement, reason }: RemovalVerdict, { groups, labels }: PlacementSubject): boolean {
  if (reason === undefined) return false;
  if (placement === undefined) return groups.length > 0;
  if (!placement.allowedGroups.some((group) => groups.includes(group))) return false;
  return reason === "notAccepted" || labelsMatch(placement, labels);
}

/** The placement that was last in force, as far as the resource tells. */
export function recordedPlacement(deployment: FleetDeployment): AppliedPlacement | undefined {
  const { metadata: { generation }, spec, status } = deployment;
  if (status?.placement !== undefined) return status.placement;
  // Older operator versions do not write `status.placement`. If such an operator has finished applying this spec to the
  // devices, the groups and selector in the spec are the ones in force.
  const isInForce = wasPlaced(deployment) && status?.retained === undefined;
  return isAccepted(spec) && (generation === 1 || isInForce) ? placementOf(deployment) : undefined;
}

/** Whether the status says that this generation has been placed on its devices. */
export function wasPlaced({ metadata, status }: FleetDeployment): boolean {
  if (status?.observedGeneration !== metadata.generation || isRefusal(status)) return false;
  return conditionOf({ status }, "Ready")?.reason !== "Placing";
}

export function isAccepted({ targetSelector }: PlacementRule): boolean {
  return targetSelector.matchExpressions === undefined;
}

export function placementOf({ metadata, spec }: Pick<FleetDeployment, "metadata" | "spec">): AppliedPlacement {
  const { allowedGroups, targetSelector: { matchLabels } } = spec;
  return defined({ allowedGroups, matchLabels, generation: resourceIdentity(metadata).generation });
}

export function ruleOf({ allowedGroups, matchLabels }: AppliedPlacement) {
  return { allowedGroups, targetSelector: defined({ matchLabels }) };
}

/** The value of `spec.acknowledgedHold` that confirms the edit of a generation. */
export function removalId(generation: number): string {
  return `removal-${generation}`;
}

/**
 * Whether `spec.acknowledgedHold` confirms the removal. A confirmation stays in the spec, so it counts only if it names
 * an edit since the earlier placement. Otherwise it would confirm the next edit too.
 */
export function isConfirmed({ metadata, spec }: FleetDeployment, earlier: AppliedPlacement | undefined): boolean {
  const confirmed = Number(/^removal-(\d+)$/.exec(spec.acknowledgedHold ?? "")?.[1]);
  return confirmed > (earlier?.generation ?? 0) && confirmed <= resourceIdentity(metadata).generation;
}

/** The removal that waits, according to the status. */
export function pendingRemoval(
  { status }: Pick<FleetDeployment, "status">,
): RetainedDevices & { readonly removeAt: string } | undefined {
  const { removeAt } = status?.retained ?? {};
  return status?.retained && removeAt !== undefined && !isRefusal(status)
    ? { ...status.retained, removeAt }
    : undefined;
}
