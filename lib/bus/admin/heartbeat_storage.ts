/**
 * Where the heartbeat bucket is kept. A single server keeps it in memory, because that server syncs every write. A
 * cluster keeps it on disk: since nats-server 2.12, replicas that a restart has emptied elect a leader only if all
 * servers vote, so two of three would not be enough.
 *
 * @module
 */
import { BUCKETS, type BucketSpec } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { API_PREFIX, streamName } from "../../../contracts/subjects.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import { replicasIn, type StreamInfo } from "./server_facts.ts";

type Storage = BucketSpec["storage"];

const STREAM = streamName(BUCKETS.deviceHeartbeat);

export function heartbeatStorage(replicas: number): Storage {
  return replicas > 1 ? "file" : "memory";
}

/**
 * Moves the heartbeat bucket to memory or to disk. A server cannot convert a bucket, so this replaces it with an empty
 * one. To operators and agents, that looks like the restart of a single server.
 *
 * @returns false if the bucket already uses `storage`
 */
export async function moveHeartbeats(core: Pick<BusCore, "apiCall">, storage: Storage): Promise<boolean> {
  const call = (verb: string, body: object | null) =>
    core.apiCall(`${API_PREFIX}.STREAM.${verb}.${STREAM}`, body, "move the heartbeats");
  const info = await call("INFO", null);
  const config = info.config as { readonly storage: Storage; readonly num_replicas: number };
  if (config.storage === storage) return false;
  // Require all servers to work. With one of three down, the cluster would delete the bucket, and then refuse to create
  // its three replicas.
  const working = 1 +
    replicasIn(info as StreamInfo).filter(({ isCurrent, isOffline }) => isCurrent && !isOffline).length;
  if (working < config.num_replicas) {
    const problem = `all ${config.num_replicas} servers must be running and current`;
    throw new FleetError(`Cannot move the heartbeats: ${problem}`, { code: "E_STATE" });
  }
  await call("DELETE", null);
  try {
    await call("CREATE", { ...config, storage });
  } catch (error) {
    // The servers may have no room in the new storage. Recreate the bucket as it was, because no operator works without
    // it.
    await call("CREATE", config).catch(() => {});
    throw error;
  }
  return true;
}
