/**
 * Reads the newest message under a key or a filter. In a cluster any replica answers a direct get, even one that lags,
 * so programs ask the bucket's leader instead.
 *
 * The operator and `fleetctl` always do so, because an option for each call would only be something to forget. Such
 * reads carry their values in base64, and fail during an election.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { BucketName } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import { type BusCore, parseJsonAnswer, searchSubject } from "../messaging/bus_core.ts";
import { API_ERROR, apiError, busError, NO_LEADER_CODES } from "../bus_error.ts";
import { retryAcrossFailover } from "../messaging/failover.ts";
import type { BusEntry } from "../port.ts";

/** The header that marks a message as a deletion. */
export const OPERATION_HEADER = "KV-Operation";
const EMPTY = new Uint8Array(0);

/**
 * Reads the newest value or deletion that matches `filter`, or the newest in the whole bucket without a filter. Returns
 * null if there is none.
 */
export async function readNewest(core: BusCore, bucket: BucketName, filter?: string): Promise<BusEntry | null> {
  const { bounds, deviceId } = core.options;
  // Devices do not read from the bucket's leader. Such a request names its key in the body, where permissions cannot
  // confine a device to its own keys.
  if (core.clustered && deviceId === undefined && !core.leaderReadsDenied.has(bucket)) {
    try {
      return await retryAcrossFailover(core, bounds.leaderWaitMs, (ms) => readFromLeader(core, bucket, filter, ms));
    } catch (error) {
      if (!isFleetError(error, "E_BUS_AUTH")) throw error;
      core.leaderReadsDenied.add(bucket);
      const message = `Cannot read ${bucket} from its leader, so reads may be stale: allow ${leaderSubject(bucket)}`;
      core.emit({ kind: "error", message });
    }
  }
  const found = await core.directGet(bucket, filter);
  if (found === null) return null;
  const { message: { data, headers }, revision } = found;
  const deleted = (headers?.get(OPERATION_HEADER) ?? "") !== "";
  const receivedAtMs = parseTime(headers?.get("Nats-Time-Stamp"), `read ${bucket}/${filter ?? ">"}`);
  return {
    key: keyOf(bucket, headers?.get("Nats-Subject")),
    value: deleted ? EMPTY : data,
    revision,
    receivedAtMs,
    deleted,
  };
}

function leaderSubject(bucket: BucketName): string {
  return `${API_PREFIX}.STREAM.MSG.GET.${streamName(bucket)}`;
}

async function readFromLeader(
  core: BusCore,
  bucket: BucketName,
  filter: string | undefined,
  timeoutMs: number,
): Promise<BusEntry | null> {
  const what = `read ${bucket}/${filter ?? ">"}`;
  const body = JSON.stringify({ last_by_subj: searchSubject(bucket, filter) });
  const answer = await core.request({ subject: leaderSubject(bucket), what, data: body, timeoutMs });
  const { error, message } = parseJsonAnswer(answer, what);
  if (error?.err_code === API_ERROR.messageNotFound) return null;
  if (NO_LEADER_CODES.has(error?.err_code ?? 0)) {
    throw busError("E_BUS_NO_LEADER", `Cannot ${what}: NATS server ${core.serverInfo?.server_name} reaches no leader`);
  }
  if (error) throw apiError(error, what);
  const { seq, subject, time, data = "", hdrs = "" } = (message ?? {}) as Record<string, unknown>;
  if (typeof seq !== "number" || typeof data !== "string" || typeof hdrs !== "string") {
    throw busError("E_BUS_REJECTED", `Cannot ${what}: the answer has no message`);
  }
  const deleted = Buffer.from(hdrs, "base64").includes(`\r\n${OPERATION_HEADER}:`);
  // Copy the bytes, because a small `Buffer` is a view into a shared pool, and would keep the whole pool in memory.
  const value = deleted ? EMPTY : new Uint8Array(Buffer.from(data, "base64"));
  return { key: keyOf(bucket, subject), value, revision: seq, receivedAtMs: parseTime(time, what), deleted };
}

function keyOf(bucket: BucketName, subject: unknown): string {
  return String(subject).slice(keySubject(bucket, "").length);
}

function parseTime(time: unknown, what: string): number {
  const timeMs = Date.parse(String(time));
  if (Number.isNaN(timeMs)) throw busError("E_BUS_REJECTED", `Cannot ${what}: the answer has no timestamp`);
  return timeMs;
}
