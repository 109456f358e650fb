/**
 * Finds misspellings in the groups and labels that select devices.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { PlacementRule } from "../../contracts/resources/placement.ts";
import { nearestName } from "../../lib/manifest/nearest_name.ts";
import { suggestion } from "../arguments.ts";

export function groupsOf(devices: readonly Device[]): string[] {
  return [...new Set(devices.flatMap(({ spec }) => spec.groups))];
}

/**
 * Returns a warning for each group that is not `known`, but is spelled like a known group. Other unknown groups may
 * simply have no device yet.
 */
export function misspelledGroups(given: readonly string[], known: readonly string[]): string[] {
  return given.flatMap((group) => {
    const hint = known.includes(group) ? "" : suggestion(group, known);
    return hint === "" ? [] : [`no device is in group ${group}${hint}`];
  });
}

/** Returns a warning for each label in a selector whose key or value looks like a misspelling of a device's label. */
export function misspelledLabels({ targetSelector }: PlacementRule, devices: readonly Device[]): string[] {
  return Object.entries(targetSelector.matchLabels ?? {}).flatMap(([key, value]) => {
    if (devices.some(({ metadata }) => metadata.labels?.[key] === value)) return [];
    const labels = devices.flatMap(({ metadata }) => Object.entries(metadata.labels ?? {}));
    const knownKey = closest(key, labels.map(([one]) => one));
    if (knownKey === undefined) return [];
    const knownValue = closest(value, labels.filter(([one]) => one === knownKey).map(([, one]) => one));
    if (knownValue === undefined) return [];
    return [`no device has the label ${key}=${value}; did you mean ${knownKey}=${knownValue}?`];
  });
}

function closest(name: string, known: readonly string[]): string | undefined {
  return known.includes(name) ? name : nearestName(name, [...new Set(known)]);
}
