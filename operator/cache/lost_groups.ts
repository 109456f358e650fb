/**
 * Distinguishes two reasons why a device has no groups: the data was lost, or a user removed the groups. A data loss
 * must not make the device remove its containers.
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
 * Checks that a device's list of groups has not been lost from NATS. A device with deployments must once have had such
 * a list, and NATS keeps a tombstone if someone deletes it on purpose.
 *
 * @throws {FleetError} if the device has deployments, but NATS has neither the list nor a tombstone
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

/**
 * Whether a device is still waiting to be put in groups. `fleet-operator` creates a Device resource without groups,
 * both for a new device and after a data loss. So an empty list does not always mean that a user removed the groups.
 */
export function awaitsGroups(groups: GroupSource, fleet: Pick<FleetCache, "device" | "lost">, device: Device): boolean {
  if (groups !== deviceSpecGroups) return false;
  const { metadata, spec } = device;
  if (spec.groups.length > 0 || spec.retired !== undefined) return false;
  if (fleet.device(metadata.name)?.followsDeletion) return false;
  // Normally, any edit of the Device's spec ends the wait. But a device whose groups are known to be lost
  // (`fleet.lost`) keeps waiting, even if a user edits some other part of its spec.
  return isAsRegistered(device) || fleet.lost.has(metadata.name);
}
