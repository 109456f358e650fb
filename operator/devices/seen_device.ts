/**
 * Whether a device still is what a decision about it was made on.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import type { GroupSource } from "./group_source.ts";
import type { ResourceStore } from "../../fleet/stores/port.ts";
import { isSameSpec } from "./fleet_view.ts";

/** What was seen of a device. */
export interface SeenDevice {
  /** Null for one without a resource. */
  readonly device: Device | null;
  /** Groups that authorize it. */
  readonly groups: readonly string[] | null;
}

/**
 * Whether a device stands in the store, and its groups at their source, as they were seen. A watch that lags, or whose
 * server has died, goes on telling of groups that somebody has taken away: nothing is given to a device on its word alone.
 *
 * @param stores Resources, and the source of groups
 * @param id The device
 * @param seen What the decision was made on
 * @throws {FleetError} when either cannot be read
 */
export async function isAsSeen(
  stores: { readonly store: Pick<ResourceStore, "get">; readonly groups: Pick<GroupSource, "read"> },
  id: string,
  { device, groups }: SeenDevice,
): Promise<boolean> {
  const stored = await stores.store.get("Device", id);
  if (!isSameSpec(device, stored)) return false;
  if (stored === null || groups === null) return true;
  const answers = await stores.groups.read([id]);
  return (await answers.groupsOf(stored)).join() === groups.join();
}
