/**
 * Finds the groups that nothing in the fleet uses, which are often misspelled.
 *
 * @module
 */
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { suggestion } from "../arguments.ts";
import { groupsOf } from "./misspelled_groups.ts";

/** Returns a warning for each group that has no device, and that no deployment, release or schedule targets. */
export async function unusedGroupWarnings(groups: readonly string[], store: ResourceStore): Promise<string[]> {
  const rules = [
    ...(await store.list("FleetDeployment")).map(({ spec }) => spec),
    ...(await store.list("AgentRelease")).map(({ spec }) => spec),
    ...(await store.list("TaskSchedule")).map(({ spec }) => spec.template),
  ];
  const targeted = rules.flatMap(({ allowedGroups }) => allowedGroups);
  // If every group is targeted, none is unused. Return early, because listing a large fleet's devices is slow.
  if (groups.every((group) => targeted.includes(group))) return [];
  const used = [...new Set([...targeted, ...groupsOf(await store.list("Device"))])];
  // In a new fleet every group is unused, so a warning would be of no help.
  if (used.length === 0) return [];
  return groups.filter((group) => !used.includes(group)).map((group) =>
    `no device, deployment, release or schedule uses group ${group} yet${suggestion(group, used)}`
  );
}
