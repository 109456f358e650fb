/**
 * Gives a bucket on a real server the state that years of writes leave, without sending them.
 *
 * @module
 */
import type { BucketName } from "../../../contracts/buckets.ts";
import { API_PREFIX, keySubject, streamName } from "../../../contracts/subjects.ts";
import type { AdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { waitUntil } from "../../wait_until.ts";

/** The server marks each skipped revision as deleted, which takes about half a minute for a billion. */
const MIRROR_TIMEOUT_MS = 3_600_000;
const ORIGIN = "AGED_BUCKET_ORIGIN";

/** The revisions that were written and replaced. */
export interface Age {
  /** Those before the bucket's values. They cost no time. Default none. */
  readonly before?: number;
  /** Those after the bucket's values. */
  readonly after: number;
  /** The key whose value is written once more at the end. */
  readonly lastKey: string;
}

/**
 * Recreates a bucket with its values between two runs of skipped revisions. Only a mirror can
 * skip revisions, and only nats-server 2.12 or newer can turn a mirror into an ordinary stream. Nobody else may write
 * meanwhile, and the values get new receive times.
 */
export async function ageBucket(bus: AdminBus, name: BucketName, { after, before = 0, lastKey }: Age): Promise<void> {
  const stream = streamName(name);
  const api = (verb: string, target: string, body: object | null = null) =>
    bus.core.apiCall(`${API_PREFIX}.STREAM.${verb}.${target}`, body, `age bucket ${name}`);
  const write = (key: string, data = new Uint8Array()) =>
    bus.core.request({ subject: keySubject(name, key), what: `age bucket ${name}`, data });
  const mirrored = (revision: number) => {
    // The server does not answer while it skips.
    const isThere = () => bus.space.extent(name).then(({ lastRevision }) => lastRevision >= revision, () => false);
    return waitUntil(`revision ${revision} of ${name}`, isThere, MIRROR_TIMEOUT_MS, 50);
  };
  const values = await snapshotMap(await bus.bucket(name), ">");
  const { config } = await api("INFO", stream) as { config: { subjects: string[] } };
  await api("DELETE", stream);
  await api("CREATE", ORIGIN, { ...config, name: ORIGIN, first_seq: before + 1 });
  for (const { key, value } of values.values()) await write(key, value.slice());
  await api("CREATE", stream, { ...config, subjects: [], mirror: { name: ORIGIN } });
  await mirrored(before + values.size);
  const laterRevision = before + values.size + after;
  await api("PURGE", ORIGIN, { seq: laterRevision });
  await write(lastKey, values.get(lastKey)?.value.slice());
  await mirrored(laterRevision);
  await api("DELETE", ORIGIN);
  await api("UPDATE", stream, config);
}
