/**
 * Decides whether a resource's `allowedGroups` and `targetSelector` match a stored device.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { place, type PlacementRule, type PlacementSubject } from "../../contracts/resources/placement.ts";

/**
 * Returns the groups that a device belongs to. A retired device belongs to none, although it keeps `spec.groups` so
 * that it can be reinstated.
 */
export function grantedGroups({ spec }: Pick<Device, "spec">): readonly string[] {
  return spec.retired === undefined ? spec.groups : [];
}

/** Whether a Device is still as `fleet-operator` creates it for a new device: no groups, and an unedited spec. */
export function isAsRegistered({ metadata, spec }: Device): boolean {
  return metadata.generation === 1 && spec.groups.length === 0 && spec.retired === undefined;
}

/**
 * Returns the groups and labels that selectors are matched against. A device whose changes are on hold still matches,
 * and gets the change later.
 */
export function placementSubject(device: Device): PlacementSubject {
  return { groups: grantedGroups(device), labels: device.metadata.labels ?? {} };
}

/**
 * Whether a resource's groups and selector target a device.
 *
 * @param groups The device's groups, if they come from elsewhere than its spec
 */
export function isPlacedOn(
  { spec }: { readonly spec: PlacementRule },
  device: Device,
  groups: readonly string[] = grantedGroups(device),
): boolean {
  return place(spec, { groups, labels: device.metadata.labels ?? {} }).placed;
}

/**
 * Whether two rules have the same `allowedGroups` and `matchLabels`. For `matchExpressions`, only the field's presence
 * is compared, and not its content.
 */
export function isSamePlacement(a: PlacementRule, b: PlacementRule): boolean {
  return summaryOf(a) === summaryOf(b);
}

/**
 * Hashes a rule's groups, its `matchLabels`, and whether it has `matchExpressions`. These are exactly the parts that
 * {@link isSamePlacement} compares.
 */
export function placementDigest(rule: PlacementRule): string {
  return sha256Hex(summaryOf(rule));
}

function summaryOf({ allowedGroups, targetSelector: { matchExpressions, matchLabels = {} } }: PlacementRule): string {
  return JSON.stringify([allowedGroups.toSorted(), Object.entries(matchLabels).sort(), matchExpressions === undefined]);
}
