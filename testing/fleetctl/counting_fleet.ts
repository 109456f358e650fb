/**
 * Counts what a client downloads from the buckets.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import { busFleet } from "../../fleet/access/bus_fleet.ts";
import { openStore } from "../../fleet/access/open_store.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import type { BusEntry, KvBucket } from "../../lib/bus/port.ts";
import type { MemoryBus } from "../fakes/memory_bus.ts";

export interface Download {
  readonly bucket: BucketName;
  readonly key: string;
}

/** Opens a fleet whose downloads are counted. It takes over the bus. */
export async function countingFleet(bus: MemoryBus, nowMs: () => number) {
  const downloads: Download[] = [];
  const bind = bus.bucket.bind(bus);
  bus.bucket = async (name) => countDownloads(await bind(name), downloads);
  const store = await openStore({ bus, space: bus.space });
  const fleet: FleetAccess = { ...busFleet(bus, store, nowMs, bus.space), close: () => Promise.resolve() };
  return { fleet, downloads };
}

/** Makes a bucket add each entry that a get or a snapshot delivers to `downloads`. */
export function countDownloads(bucket: KvBucket, downloads: Download[]): KvBucket {
  const [get, snapshot] = [bucket.get.bind(bucket), bucket.snapshot.bind(bucket)];
  const count = ({ key }: BusEntry) => downloads.push({ bucket: bucket.name, key });
  bucket.get = async (key) => {
    const entry = await get(key);
    if (entry !== null) count(entry);
    return entry;
  };
  bucket.snapshot = (filter, onEntry, from) => snapshot(filter, (entry) => (count(entry), onEntry(entry)), from);
  return bucket;
}
