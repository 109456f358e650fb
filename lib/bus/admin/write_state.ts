/**
 * Asks real servers whether they have frozen a bucket, without changing the bucket.
 *
 * @module
 */
import type { BucketName } from "../../../contracts/buckets.ts";
import { API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import { API_ERROR, apiError } from "../bus_error.ts";
import { type BusCore, parseJsonAnswer } from "../messaging/bus_core.ts";
import { isOlderVersion } from "../nats_core.ts";
import type { WriteState } from "../port.ts";

/**
 * The first version of the server that freezes a bucket after a failed write. Older servers are not asked, because a
 * purge can make them read all of the bucket's files.
 */
const FREEZING_VERSION_MIN = "2.14.0";
/** A key that no bucket should have, because `@` is not valid in a key. */
const ABSENT_KEY = "@";
/** How the server reports a stream that it has closed, because it is shutting down or deleting the stream. */
const CLOSED_REGEXP = /^(stream|store is) closed$/;
/** How long to wait for a second server's answer about a bucket, in ms. In a healthy cluster, none comes. */
const ANSWERS_WAIT_MS = 1_000;

/** The parts of an answer to `STREAM.INFO` that tell whether the answering server takes part in replication. */
interface CopyInfo {
  readonly config?: { readonly num_replicas: number };
  readonly cluster?: { readonly leader?: string };
}

/**
 * Implements `ServerFacts.writeState`.
 *
 * @throws {FleetError} `E_BUS_AUTH` if the bucket has one copy, and the login may not purge it
 */
export async function readWriteState(core: BusCore, bucket: BucketName): Promise<WriteState> {
  const version = core.serverInfo?.version;
  if (version === undefined || isOlderVersion(version, FREEZING_VERSION_MIN)) return { kind: "unknown" };
  if (!core.clustered) return await askOnlyCopy(core, bucket);
  const copies = await askReplicas(core, bucket);
  if (copies.length === 0) return { kind: "unknown" };
  if (copies.some(({ config }) => config?.num_replicas === 1)) return await askOnlyCopy(core, bucket);
  return { kind: copies.every(({ cluster }) => cluster?.leader) ? "working" : "leaderless" };
}

/**
 * Purges an absent key. A server answers no write to a frozen bucket, and its stream info shows nothing, but it answers
 * a purge with the error of the write that failed.
 */
async function askOnlyCopy(core: BusCore, bucket: BucketName): Promise<WriteState> {
  const what = `check bucket ${bucket}`;
  const subject = `${API_PREFIX}.STREAM.PURGE.${streamName(bucket)}`;
  const data = JSON.stringify({ filter: keySubject(bucket, ABSENT_KEY) });
  const { error } = parseJsonAnswer(await core.request({ subject, what, data }), what);
  if (error === undefined) return { kind: "working" };
  const { description: cause = "", err_code: code } = error;
  if (code === API_ERROR.streamFailed && !CLOSED_REGEXP.test(cause)) return { kind: "frozen", cause };
  throw apiError(error, what);
}

/**
 * Collects the servers' answers about a bucket. Normally only the leader answers, but so does each replica that knows no
 * leader, before or after it. A replica stays in that state if it froze as the leader, or if the others have frozen.
 */
async function askReplicas(core: BusCore, bucket: BucketName): Promise<CopyInfo[]> {
  const what = `check the copies of bucket ${bucket}`;
  const subject = `${API_PREFIX}.STREAM.INFO.${streamName(bucket)}`;
  const until = { strategy: "count", maxMessages: 2, maxWait: ANSWERS_WAIT_MS } as const;
  const messages = await core.call(
    what,
    async () => Array.fromAsync(await core.connection.requestMany(subject, "", until)),
  );
  const answers = messages.map((message) => parseJsonAnswer(message, what));
  return answers.filter(({ error }) => error === undefined) as CopyInfo[];
}
