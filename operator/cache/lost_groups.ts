/**
 * Tells a device whose groups were lost from one that was taken out of its groups. Only the second may lose containers.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { isAsRegistered } from "../../fleet/resources/placement.ts";
import type { DeploymentCache } from "./deployment_cache.ts";
import type { FleetCache } from "./fleet_cache.ts";
import { deviceSpecGroups, type GroupSource } from "./group_source.ts";

/**
 * Checks that a device's groups have not been lost. A device that has deployments once had groups, and deleting those
 * groups would have left a marker.
 *
 * @throws {FleetError} if the bucket of groups has neither a document nor a marker for such a device
 */
export function requireGroupsNotLost(groups: GroupSource, cache: DeploymentCache, { metadata, spec }: Device): void {
  const id = metadata.name;
  if (spec.retired !== undefined || !groups.isMissing(id)) return;
  const { entries, generation } = cache.desiredState(id);
  const hasLostEntries = generation === null && cache.reports(id).size > 0;
  if (entries.size === 0 && !hasLostEntries) return;
  const problem = "it is missing, although nobody deleted it; write it again, or delete it";
  throw new FleetError(`Cannot read ${BUCKETS.deviceGroups}/${id}: ${problem}`, {
    code: "E_GROUPS_LOST",
    failureClass: "environment",
  });
}

/** Whether a Device lacks groups only because the operator has created it, for the first time or after a loss. */
export function awaitsGroups(groups: GroupSource, fleet: Pick<FleetCache, "device" | "lost">, device: Device): boolean {
  if (groups !== deviceSpecGroups) return false;
  const { metadata, spec } = device;
  if (spec.groups.length > 0 || spec.retired !== undefined) return false;
  if (fleet.device(metadata.name)?.followsDeletion) return false;
  // A device that is known to be lost still awaits its groups after an unrelated edit, such as a maintenance hold.
  return isAsRegistered(device) || fleet.lost.has(metadata.name);
}
