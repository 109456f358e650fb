/**
 * Records when `fleetctl nats resume` last ended a restore hold, for the rules of `fleet/deployments/recovery.ts`.
 *
 * @module
 */
import type { KvBucket } from "../../lib/bus/port.ts";

/** The key in `task-history`. It contains a dot, because a key without one is read as the record of a task run. */
const RESUME_KEY = "restore.resumed";

export async function recordResume(history: KvBucket): Promise<void> {
  await history.put(RESUME_KEY, new TextEncoder().encode("{}"));
}

/** Returns the broker's time of the last resume, or undefined if the history has none. */
export async function readResumeTimeMs(history: KvBucket): Promise<number | undefined> {
  return (await history.get(RESUME_KEY))?.receivedAtMs;
}
