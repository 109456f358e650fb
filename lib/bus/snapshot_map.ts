import type { BusEntry, KvBucket } from "./port.ts";

/** The newest value of every key that exists when the snapshot ends. Throws like {@link KvBucket.snapshot}. */
export async function snapshotMap(bucket: KvBucket, filter: string): Promise<Map<string, BusEntry>> {
  const entries = new Map<string, BusEntry>();
  await bucket.snapshot(filter, (entry) => {
    if (entry.deleted) entries.delete(entry.key);
    else entries.set(entry.key, entry);
  });
  return entries;
}
