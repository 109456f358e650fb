/**
 * Decides when to remove a deployment from devices that an edited spec no longer targets.
 *
 * A typo in a group or label could remove the containers from every device. So if an edit looks like a typo, the
 * removal waits for an hour, or until a user confirms it. The wait is limited because a spec must take effect without
 * manual steps. A rejected spec never takes effect.
 *
 * The status stores the previous groups and selector (the *placement*) and the deadline, so that another operator
 * process can take over.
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

/**
 * How long a removal is delayed if the edit looks like a typo, in ms. That leaves time to alert somebody, and for them
 * to revert the edit through a CI pipeline.
 */
export const REMOVAL_DELAY_MS = 3_600_000;

export interface RemovalVerdict {
  /**
   * The groups and selector that currently decide which devices run the deployment. Undefined if none are recorded, as
   * when the spec was last applied by an older operator version and has been edited since.
   */
  readonly placement: AppliedPlacement | undefined;
  readonly retained?: RetainedDevices | undefined;
  /**
   * Why the spec's groups and selector have not taken effect:
   * - `notAccepted`: the selector uses `matchExpressions`, which is not supported.
   * - `unconfirmed`: the edit looked like a typo, so the removal is delayed.
   * - `undecided`: the groups of some devices are not known yet.
   */
  readonly reason?: "notAccepted" | "unconfirmed" | "undecided";
}

export interface RemovalFacts {
  /** The groups and selector that were last applied to the devices. See {@link recordedPlacement}. */
  readonly earlier: AppliedPlacement | undefined;
  /** The delayed removal that this operator has begun, if the status does not show it yet. */
  readonly unwritten?: RetainedDevices | undefined;
  readonly nowMs: number;
  readonly hasSeenAllDevices: boolean;
  /**
   * Whether any device matches the given groups and selector. This and `countRunning` are slow, because they scan the
   * fleet. So they are called only while an edit of the targets has not taken effect.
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
  // Reuse the removal time from the status. Computing it anew on each call would postpone the removal for ever. The
  // delay does start over if the status says that the spec was unreadable (`isRefusal`).
  const waiting = status && !isRefusal(status) && status.retained?.removeAt ? status.retained : undefined;
  const removeAtMs = waiting?.removeAt ? Date.parse(waiting.removeAt) : nowMs + REMOVAL_DELAY_MS;
  // Once a removal has been delayed, it stays delayed while the spec's groups and selector are unchanged, even if the
  // edit no longer looks like a typo. Suppose that a user is adding a new label to devices one by one. Labeling the
  // first device must not remove the containers from all the others. Pausing the deployment or editing another field
  // does not end the delay.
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
 * Whether the spec seems to contain a misspelled label or group. A misspelled label makes the spec match no device. A
 * misspelled group can hide behind other groups that still match, so each new group is checked for devices separately.
 */
function looksLikeTypo(spec: PlacementRule, { earlier, hasTarget }: RemovalFacts): boolean {
  if (!hasTarget(spec)) return true;
  return addedGroups(spec, earlier).some((group) => !hasTarget({ allowedGroups: [group], targetSelector: {} }));
}

/** Returns the groups that are in the spec but not in `earlier`. Without `earlier`, all groups count as added. */
export function addedGroups({ allowedGroups }: PlacementRule, earlier: AppliedPlacement | undefined): string[] {
  return allowedGroups.filter((group) => !earlier?.allowedGroups.includes(group));
}

/**
 * Whether a device keeps its containers for now, although the edited spec no longer targets it. A retired device never
 * does, because it has no groups.
 */
export function retains({ placement, reason }: RemovalVerdict, { groups, labels }: PlacementSubject): boolean {
  if (reason === undefined) return false;
  if (placement === undefined) return groups.length > 0;
  if (!placement.allowedGroups.some((group) => groups.includes(group))) return false;
  return reason === "notAccepted" || labelsMatch(placement, labels);
}

/**
 * Returns the groups and selector that were last applied to the devices. Undefined if the resource does not show them.
 */
export function recordedPlacement(deployment: FleetDeployment): AppliedPlacement | undefined {
  const { metadata: { generation }, spec, status } = deployment;
  if (status?.placement !== undefined) return status.placement;
  // Older operator versions do not write `status.placement`. If such an operator has finished applying this spec to the
  // devices, the groups and selector in the spec are the ones in force.
  const isInForce = wasPlaced(deployment) && status?.retained === undefined;
  return isAccepted(spec) && (generation === 1 || isInForce) ? placementOf(deployment) : undefined;
}

/** Whether the status says that the current spec has been *placed*, which means assigned to its target devices. */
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

/**
 * Returns the id with which a user confirms that an edit should remove containers from devices. The user puts it in
 * `spec.acknowledgedHold`.
 */
export function removalId(generation: number): string {
  return `removal-${generation}`;
}

/**
 * Whether the user has confirmed removing the deployment from the devices that it no longer targets. The user does so
 * by setting `spec.acknowledgedHold` to `removal-GENERATION`. That value stays in the spec, so it is ignored once that
 * generation has taken effect. Otherwise it would confirm future edits too.
 */
export function isConfirmed({ metadata, spec }: FleetDeployment, earlier: AppliedPlacement | undefined): boolean {
  const confirmed = Number(/^removal-(\d+)$/.exec(spec.acknowledgedHold ?? "")?.[1]);
  return confirmed > (earlier?.generation ?? 0) && confirmed <= resourceIdentity(metadata).generation;
}

/** Returns the scheduled removal of a deployment from devices that it no longer targets, if the status has one. */
export function pendingRemoval(
  { status }: Pick<FleetDeployment, "status">,
): RetainedDevices & { readonly removeAt: string } | undefined {
  const { removeAt } = status?.retained ?? {};
  return status?.retained && removeAt !== undefined && !isRefusal(status)
    ? { ...status.retained, removeAt }
    : undefined;
}
