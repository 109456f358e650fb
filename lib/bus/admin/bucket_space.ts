/**
 * Measures, enlarges and purges buckets through the stream API, which the leader answers even for a full bucket.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName } from "../../../contracts/buckets.ts";
import { API_PREFIX, keySubject, READ_ONLY_DELIVERY_PREFIX, streamName } from "../../../contracts/subjects.ts";
import { type BusCore, parseJsonAnswer } from "../messaging/bus_core.ts";
import { API_ERROR, apiError, busError } from "../bus_error.ts";
import type { BucketExtent, BucketSpace, BucketUsage, EntryVersion } from "../port.ts";

/** The share of a page of keys that the next page repeats. It makes up for 1,000 purges between two pages. */
const PAGE_OVERLAP = 0.01;

const OPTIONAL_BUCKETS = new Set(BUCKET_SPECS.filter(({ optional }) => optional).map(({ name }) => name));

export class NatsBucketSpace implements BucketSpace {
  readonly #core: BusCore;
  readonly #unavailable: ReadonlySet<BucketName>;

  /** @param unavailable Buckets that must not be queried, because the server would refuse each request and log it */
  constructor(core: BusCore, unavailable: ReadonlySet<BucketName> = new Set()) {
    this.#core = core;
    // A read-only login gets no answer at all to a request that it may not make.
    const isReadOnly = core.options.deliveryPrefix === READ_ONLY_DELIVERY_PREFIX;
    this.#unavailable = isReadOnly ? OPTIONAL_BUCKETS : unavailable;
  }

  async usage(bucket: BucketName): Promise<BucketUsage> {
    if (this.#unavailable.has(bucket)) {
      throw busError("E_BUS_NO_BUCKET", `Cannot measure bucket ${bucket}: it is not in use`);
    }
    const info = await this.#core.apiCall(apiSubject("INFO", bucket), null, `measure bucket ${bucket}`);
    const { config, state } = info as { config: { max_bytes: number }; state: { bytes: number } };
    return { usedBytes: state.bytes, maxBytes: config.max_bytes > 0 ? config.max_bytes : Infinity };
  }

  async extent(bucket: BucketName): Promise<BucketExtent> {
    const info = await this.#core.apiCall(apiSubject("INFO", bucket), null, `measure bucket ${bucket}`);
    const { state } = info as { state: { messages: number; first_seq: number; last_seq: number } };
    return { entries: state.messages, firstRevision: state.first_seq, lastRevision: state.last_seq };
  }

  async keys(bucket: BucketName): Promise<string[]> {
    const keyStart = keySubject(bucket, "").length;
    const keys = new Set<string>();
    let offset = 0;
    // Read the keys in pages, because the server answers with at most 100,000 subjects at a time.
    while (true) {
      const request = { subjects_filter: ">", offset };
      const info = await this.#core.apiCall(apiSubject("INFO", bucket), request, `list the keys of ${bucket}`);
      const { state, total = 0 } = info as { state: { subjects?: Record<string, number> }; total?: number };
      const subjects = Object.keys(state.subjects ?? {});
      for (const subject of subjects) keys.add(subject.slice(keyStart));
      if (subjects.length === 0 || offset + subjects.length >= total) return [...keys];
      // The pages overlap, because a purge between two requests moves later keys onto the page that was already read.
      offset += Math.ceil(subjects.length * (1 - PAGE_OVERLAP));
    }
  }

  async clear(bucket: BucketName): Promise<void> {
    await this.#core.apiCall(apiSubject("PURGE", bucket), null, `empty bucket ${bucket}`);
  }

  async purge(bucket: BucketName, { key, receivedAtMs, revision }: EntryVersion): Promise<boolean> {
    // The server stores a key with a wildcard literally, but would purge every key that the wildcard matches.
    if (key.split(".").some((token) => token === "*" || token === ">")) return false;
    const what = `purge ${bucket}/${key}`;
    const filter = keySubject(bucket, key);
    // First check that this revision still holds the expected entry. A recreated bucket counts revisions from 1 again,
    // so the purge below could otherwise remove new values.
    const request = { subject: apiSubject("MSG.GET", bucket), what, data: JSON.stringify({ seq: revision }) };
    const { error, message } = parseJsonAnswer(await this.#core.request(request), what);
    if (error?.err_code === API_ERROR.messageNotFound) return false;
    if (error) throw apiError(error, what);
    const { subject, time } = message as { subject: string; time: string };
    if (subject !== filter || (receivedAtMs !== undefined && Date.parse(time) !== receivedAtMs)) return false;
    // The server purges only below `seq`, which spares a value written since the read.
    const { purged } = await this.#core.apiCall(apiSubject("PURGE", bucket), { filter, seq: revision + 1 }, what);
    return Number(purged) > 0;
  }

  async enlarge(bucket: BucketName, maxBytes: number): Promise<void> {
    const what = `enlarge bucket ${bucket}`;
    const info = await this.#core.apiCall(apiSubject("INFO", bucket), null, what);
    const { config } = info as { config: { max_bytes: number } };
    // Never shrink the bucket, because the server would drop the oldest values to fit a smaller size.
    if (config.max_bytes <= 0 || config.max_bytes >= maxBytes) return;
    await this.#core.apiCall(apiSubject("UPDATE", bucket), { ...config, max_bytes: maxBytes }, what);
  }
}

function apiSubject(operation: string, bucket: BucketName): string {
  return `${API_PREFIX}.STREAM.${operation}.${streamName(bucket)}`;
}
