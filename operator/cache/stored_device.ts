/**
 * Checks a cached device against the store, before a write that depends on it.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { type FleetCache, isSameSpec } from "./fleet_cache.ts";
import type { GroupSource } from "./group_source.ts";

interface DeviceStores {
  readonly store: Pick<ResourceStore, "get">;
  readonly fleet: Pick<FleetCache, "device" | "deviceWatch">;
  readonly groups: Pick<GroupSource, "read">;
}

/**
 * Returns a Device as it is stored now. It comes from the cache if the cache has caught up with the store, and is read
 * from the store otherwise. Concurrent calls share one check of whether the cache has caught up.
 */
export async function readDevice({ fleet, store }: DeviceStores, id: string): Promise<Device | null> {
  const watched = await fleet.deviceWatch.catchUp() ? fleet.device(id)?.watched : null;
  return watched ?? await store.get("Device", id);
}

/**
 * Whether the cached `device` and `groups` still match what is stored. If the cache lags or no longer gets updates, it
 * can show a group that the device has lost. So the cache alone must never authorize a write.
 *
 * @throws {FleetError} if the device or its groups cannot be read
 */
export async function deviceMatchesStore(
  stores: DeviceStores,
  id: string,
  device: Device | null,
  groups: readonly string[] | null,
): Promise<boolean> {
  const stored = await readDevice(stores, id);
  if (!isSameSpec(device, stored)) return false;
  if (stored === null || groups === null) return true;
  const answers = await stores.groups.read([id]);
  return (await answers.groupsOf(stored)).join() === groups.join();
}
