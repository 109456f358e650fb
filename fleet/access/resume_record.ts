/**
 * Records when `fleetctl nats resume` last restarted fleet management after a backup was restored.
 * `fleet/deployments/recovery.ts` needs that time to work out what devices are running.
 *
 * @module
 */
import type { KvBucket } from "../../lib/bus/port.ts";

/**
 * The key of the resume record in `task-history`. It contains a dot, because a key without one is read as the record of
 * a task run.
 */
const RESUME_KEY = "restore.resumed";

export async function recordResume(history: KvBucket): Promise<void> {
  await history.put(RESUME_KEY, new TextEncoder().encode("{}"));
}

/** Returns when `fleetctl nats resume` last ran, by the NATS server's clock. Undefined if no run is recorded. */
export async function readResumeTimeMs(history: KvBucket): Promise<number | undefined> {
  return (await history.get(RESUME_KEY))?.receivedAtMs;
}
