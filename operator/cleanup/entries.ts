/**
 * Lists and purges the entries of a bucket.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import type { BucketSpace, BusEntry, KvBucket } from "../../lib/bus/port.ts";

/** Bytes that the server stores beside a key and its value, roughly: framing, subject prefix and headers. */
const BUCKET_ENTRY_OVERHEAD_BYTES = 100;
/** The maximum number of concurrent purges: enough to hide network latency, but too few to delay other requests. */
const SWEEP_CONCURRENCY = 8;

/**
 * A key's metadata and size, without its value. A reference to the value would prevent a whole network buffer from
 * being freed.
 */
export type ListedEntry = Omit<BusEntry, "value"> & { readonly sizeBytes: number };

/**
 * Calls `onEntry` for each matching key in a NATS bucket, oldest first. Deleted keys are included.
 *
 * @returns the newest revision
 */
export async function listEntries(
  bucket: KvBucket,
  filter: string,
  onEntry: (entry: ListedEntry) => void,
): Promise<number> {
  const { lastRevision } = await bucket.snapshot(filter, ({ deleted, key, receivedAtMs, revision, value }) => {
    const sizeBytes = key.length + value.length + BUCKET_ENTRY_OVERHEAD_BYTES;
    onEntry({ deleted, key, receivedAtMs, revision, sizeBytes });
  }, 1);
  return lastRevision;
}

/**
 * Purges the entries, except those that were written again since they were listed.
 *
 * @returns the number purged
 */
export async function purgeEntries(
  space: BucketSpace,
  bucket: BucketName,
  entries: readonly ListedEntry[],
  isInterrupted = () => false,
): Promise<number> {
  let purged = 0;
  for (let start = 0; start < entries.length && !isInterrupted(); start += SWEEP_CONCURRENCY) {
    const batch = entries.slice(start, start + SWEEP_CONCURRENCY);
    const results = await Promise.all(batch.map((entry) => space.purge(bucket, entry)));
    purged += results.filter(Boolean).length;
  }
  return purged;
}
