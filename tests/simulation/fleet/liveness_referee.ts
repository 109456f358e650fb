/**
 * The promises of liveness: a device that can be reached is `Online` however quiet it is, and one that is gone is found
 * out once its heartbeat is overdue.
 *
 * @module
 */
import { assert } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { STALE_AFTER_MS } from "../../../contracts/core/limits.ts";
import type { Machine } from "./machine.ts";
import type { World } from "./world.ts";

/** Enough for a heartbeat, for an operator that lags, and for its successor. */
const JUDGED_WITHIN_MS = 90_000;

/** @param watchedSinceMs Since when one operator has run, and NATS has kept the heartbeats */
export async function judgeLiveness(world: World, watchedSinceMs: number): Promise<void> {
  for (const { metadata: { name }, status } of await world.store.list("Device")) {
    const machine = world.machines.get(name) as Machine;
    // It has come or gone within this tick, and notes that at the start of the next.
    if (machine.isOnline !== machine.contact.isOnline) continue;
    const forMs = world.nowMs() - Math.max(machine.contact.sinceMs, watchedSinceMs) - JUDGED_WITHIN_MS;
    const problem = `${name} is ${status?.liveness} since ${status?.livenessSince}`;
    // Once its last heartbeat is lost, only its status tells its pace, and a restore may have put an older one there.
    const isHeard = world.broker.stream(BUCKETS.deviceHeartbeat)?.newest(name)?.deleted === false;
    const intervalMs = Math.max(machine.pace.intervalMs ?? 0, isHeard ? 0 : status?.heartbeatIntervalMs ?? 0);
    if (machine.contact.isOnline) assert(forMs < 0 || status?.liveness === "Online", problem);
    else assert(forMs < STALE_AFTER_MS + intervalMs || status?.liveness !== "Online", problem);
  }
}
