/**
 * Reads the intents of a run, removed ones included: a removed one says that its device was released.
 *
 * @module
 */
import { runFilter } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/errors.ts";
import { SNAPSHOT_STALL_TIMEOUT_MS } from "../../contracts/limits.ts";
import type { KvBucket } from "../../lib/bus/port.ts";

/**
 * Reads them by their keys. A snapshot leaves removed ones out, so that this is the beginning of a watch.
 *
 * @param bucket The bucket of intents
 * @param runId UID of the run
 * @param stallMs Longest time without progress. Default that of a snapshot
 * @throws {FleetError} `E_BUS_SNAPSHOT_INCOMPLETE` when it makes no progress
 */
export async function readIntents(
  bucket: Pick<KvBucket, "name" | "watch">,
  runId: string,
  stallMs: number = SNAPSHOT_STALL_TIMEOUT_MS,
): Promise<ReadonlyMap<string, "stands" | "removed">> {
  const intents = new Map<string, "stands" | "removed">();
  const stalled = new AbortController();
  let isMoving = true;
  // A watch waits for a lost server for ever; a person does not.
  const looking = setInterval(() => {
    if (!isMoving) stalled.abort();
    isMoving = false;
  }, stallMs);
  try {
    for await (const event of bucket.watch(runFilter(runId), stalled.signal)) {
      isMoving = true;
      if (event.kind === "current") return intents;
      if (event.kind === "restarted") intents.clear();
      else intents.set(event.entry.key, event.entry.deleted ? "removed" : "stands");
    }
  } finally {
    clearInterval(looking);
  }
  throw new FleetError(`Cannot read ${bucket.name}: no progress within ${stallMs} ms`, {
    code: "E_BUS_SNAPSHOT_INCOMPLETE",
    retry: "transient",
    failureClass: "environment",
  });
}
