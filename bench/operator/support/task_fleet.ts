/**
 * A fleet of any size as the operator knows it, for runs: its devices are in one group, and most can upgrade their system.
 *
 * @module
 */
import { BUCKETS } from "../../../contracts/buckets.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import type { ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { FleetCache } from "../../../operator/cache/fleet_cache.ts";

const DEVICES_AT_ONCE = 256;

/** What a fleet is made of. */
export interface TaskFleetOptions {
  readonly size: number;
  /** One device in so many is a canary. Default none */
  readonly canaryEvery?: number;
  /** One device in so many cannot be upgraded. Default none */
  readonly incapableEvery?: number;
}

function isOneIn(every: number, index: number): boolean {
  return index % every === every - 1;
}

/**
 * Makes a fleet.
 *
 * @param options Its size, and who is special
 */
export function taskFleet({ canaryEvery = Infinity, incapableEvery = Infinity, size }: TaskFleetOptions): FleetCache {
  const view = new FleetCache();
  const os = { name: "Debian GNU/Linux", version: "12", kernel: "6.1.0" };
  const capable = { version: "1.0.0", capabilities: ["https", "AptFullUpgradeV1"] };
  const incapable = { version: "1.0.0", capabilities: ["https"] };
  const creationTimestamp = new Date().toISOString();
  for (let index = 0; index < size; index++) {
    const id = `device-${index}`;
    // The device before one that cannot: without a canary that can upgrade no run begins.
    const isCanary = isOneIn(canaryEvery, index + 1);
    view.putDevice({
      apiVersion: API_VERSION,
      kind: "Device",
      metadata: {
        name: id,
        labels: { "device-id": id, ...(isCanary ? { canary: "true" } : {}) },
        uid: crypto.randomUUID(),
        resourceVersion: `${index}`,
        generation: 1,
        creationTimestamp,
      },
      spec: { groups: ["edge"] },
    });
    const value = {
      agentVersion: "1.0.0",
      arch: "x86_64",
      form: "script",
      os,
      updater: isOneIn(incapableEvery, index) ? incapable : capable,
      step: "ready",
      receivedAtMs: 0,
    } as const;
    view.putDocument(BUCKETS.deviceInfo, id, { revision: index, receivedAtMs: 0, value });
  }
  return view;
}

/**
 * Makes a fleet whose devices stand in a store as well, where runs read them.
 *
 * @param store The store
 * @param options As of {@link taskFleet}
 */
export async function storedFleet(store: ResourceStore, options: TaskFleetOptions): Promise<FleetCache> {
  const fleet = taskFleet(options);
  const ids = [...fleet.deviceIds];
  let watchedVersion = 0;
  for (let from = 0; from < ids.length; from += DEVICES_AT_ONCE) {
    await Promise.all(
      ids.slice(from, from + DEVICES_AT_ONCE).map(async (name) => {
        const { labels = {} } = fleet.device(name)?.device?.metadata ?? {};
        const created = await store.create("Device", { name, labels, spec: { groups: ["edge"] } });
        if (!created.ok) throw new Error(`Cannot make device ${name}: ${created.why}`);
        fleet.putDevice(created.resource);
        watchedVersion = Math.max(watchedVersion, Number(created.resource.metadata.resourceVersion));
      }),
    );
  }
  fleet.watchedVersion = String(watchedVersion);
  return fleet;
}

/**
 * Removes the devices of such a fleet.
 *
 * @param store The store
 * @param fleet The fleet
 */
export async function removeFleet(store: ResourceStore, fleet: FleetCache): Promise<void> {
  await Promise.all([...fleet.deviceIds].map((id) => store.delete("Device", id)));
}
