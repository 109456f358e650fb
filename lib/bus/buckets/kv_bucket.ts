/**
 * Implements a key-value bucket with direct gets and plain publishes, which `devicePermissions` allows. It replaces
 * `@nats-io/kv`, whose deletions and reads do not fit our rules and permissions
 * (docs/design/dependencies.md#the-nats-packages).
 *
 * @module
 */
import type { MsgHdrs } from "@nats-io/nats-core";
import { type BucketName, BUCKETS, documentMaxBytes } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { keySubject } from "../../../contracts/subjects.ts";
import { type BusCore, parseJsonAnswer } from "../messaging/bus_core.ts";
import { API_ERROR, apiError, busError, CONFLICT_CODES, storeError } from "../bus_error.ts";
import { DeviceWatch } from "./device_watch.ts";
import { checkFilter, checkKey } from "../key.ts";
import { headers } from "../nats_core.ts";
import { OPERATION_HEADER, readNewest } from "./newest.ts";
import type { BusEntry, KvBucket, ReadAnnounced, WatchEvent, WriteResult } from "../port.ts";
import type { Position } from "../position.ts";
import type { KeyRange } from "./push_reader.ts";
import { hasNotices } from "./republish.ts";
import { readSnapshot, type SnapshotResult } from "./snapshot.ts";
import { watchKeys } from "./watch.ts";

const EXPECTED_HEADER = "Nats-Expected-Last-Subject-Sequence";
const EMPTY = new Uint8Array(0);

/** Whether a bucket's snapshots and watches leave the values out. See `KvBucket.withoutValues`. */
interface ReadOptions {
  readonly omitsValues: boolean;
  readonly readAnnounced?: ReadAnnounced | undefined;
}

export class NatsBucket implements KvBucket {
  readonly name: BucketName;
  readonly #core: BusCore;
  readonly #valueMaxBytes: number;
  readonly #readOptions: ReadOptions;

  constructor(core: BusCore, name: BucketName, readOptions: ReadOptions = { omitsValues: false }) {
    this.#readOptions = readOptions;
    this.#core = core;
    this.name = name;
    this.#valueMaxBytes = documentMaxBytes(name);
  }

  async get(key: string): Promise<BusEntry | null> {
    checkKey(key);
    const entry = await this.#readNewest(key);
    return entry === null || entry.deleted ? null : entry;
  }

  async last(filter?: string): Promise<BusEntry | null> {
    if (filter !== undefined) checkFilter(filter);
    return await readNewest(this.#core, this.name, filter);
  }

  async put(key: string, value: Uint8Array): Promise<number> {
    const result = await this.#write(key, value, null, false);
    if (result.ok && this.name === BUCKETS.deviceHeartbeat) this.#core.pace.onHeartbeat(result.revision);
    if (result.ok) return result.revision;
    throw busError("E_BUS_REJECTED", `Cannot write ${this.name}/${key}: conflict on an unconditional write`);
  }

  async create(key: string, value: Uint8Array): Promise<WriteResult> {
    const result = await this.#write(key, value, 0, false);
    if (result.ok) return result;
    const newest = await this.#readNewest(key);
    if (newest !== null) {
      if (!newest.deleted) return { ok: false };
      const replaced = await this.#write(key, value, newest.revision, false);
      if (replaced.ok) return replaced;
    }
    // Try again to create the key as a new one, because its delete marker may have been purged meanwhile.
    return await this.#write(key, value, 0, false);
  }

  async update(key: string, value: Uint8Array, revision: number): Promise<WriteResult> {
    return await this.#write(key, value, revision, false);
  }

  async delete(key: string, revision?: number): Promise<WriteResult> {
    return await this.#write(key, EMPTY, revision ?? null, true);
  }

  async snapshot(filter: string, onEntry: (entry: BusEntry) => void, from = 0): Promise<SnapshotResult> {
    checkFilter(filter);
    return await readSnapshot(this.#core, { ...this.#keyRange(filter), from }, onEntry);
  }

  watch(filter: string, signal: AbortSignal, onLoss?: () => void): AsyncIterable<WatchEvent> {
    checkFilter(filter);
    const keys = this.#keyRange(filter);
    if (!hasNotices(this.name, filter, this.#core.options.deviceId)) return watchKeys(this.#core, keys, signal, onLoss);
    const { readAnnounced } = this.#readOptions;
    const read = (key: string, announced?: Position) =>
      announced && readAnnounced ? readAnnounced(key, announced) : this.#readNewest(key);
    return new DeviceWatch(this.#core, { ...keys, read }).events(signal, onLoss);
  }

  withoutValues(readAnnounced?: ReadAnnounced): KvBucket {
    return new NatsBucket(this.#core, this.name, { omitsValues: true, readAnnounced });
  }

  since(sinceMs: number): Pick<KvBucket, "snapshot"> {
    return {
      snapshot: async (filter, onEntry, from = 0) => {
        checkFilter(filter);
        return await readSnapshot(this.#core, { ...this.#keyRange(filter), from, sinceMs }, onEntry);
      },
    };
  }

  #keyRange(filter: string): KeyRange {
    return { bucket: this.name, filter, omitsValues: this.#readOptions.omitsValues };
  }

  /**
   * Reads the newest value or deletion of a key. If `key` is a filter, it reads the newest entry among the matching
   * keys, and the result's `key` is the filter.
   */
  async #readNewest(key: string): Promise<BusEntry | null> {
    const newest = await readNewest(this.#core, this.name, key);
    return newest === null ? null : { ...newest, key };
  }

  async #write(key: string, value: Uint8Array, expected: number | null, isDeletion: boolean): Promise<WriteResult> {
    checkKey(key);
    const what = `write ${this.name}/${key}`;
    if (value.length > this.#valueMaxBytes) {
      const message = `Cannot ${what}: ${value.length} bytes, the limit is ${this.#valueMaxBytes}`;
      throw busError("E_BUS_TOO_LARGE", message);
    }
    const message = await this.#core.request({
      subject: keySubject(this.name, key),
      what,
      data: value,
      headers: writeHeaders(expected, isDeletion),
      isWrite: true,
    }).catch(async (error) => {
      if (!isFleetError(error, "E_BUS_NO_BUCKET") || !await this.#isLeaderless(key)) throw error;
      throw busError("E_BUS_NO_LEADER", `Cannot ${what}: the bucket has no leader`, error);
    });
    const { error, seq } = parseJsonAnswer(message, what);
    if (CONFLICT_CODES.has(error?.err_code)) return { ok: false };
    if (error?.err_code === API_ERROR.storeFailed) throw storeError(this.name, error.description);
    if (error) throw apiError(error, what);
    if (typeof seq !== "number") throw busError("E_BUS_REJECTED", `Cannot ${what}: the answer has no revision`);
    return { ok: true, revision: seq };
  }

  /**
   * Whether the bucket exists but has no leader. Only a leader listens for writes, so in a cluster a write that nobody
   * receives does not prove the bucket gone.
   */
  async #isLeaderless(key: string): Promise<boolean> {
    if (!this.#core.clustered) return false;
    try {
      // A replica answers at once, even during an election. If no replica answers, only the cluster can tell whether
      // the bucket exists.
      await this.#core.directGet(this.name, key).catch(() => this.#readNewest(key));
      return true;
    } catch (error) {
      return !isFleetError(error, "E_BUS_NO_BUCKET");
    }
  }
}

function writeHeaders(expected: number | null, isDeletion: boolean): MsgHdrs | undefined {
  if (expected === null && !isDeletion) return undefined;
  const fields = headers();
  if (expected !== null) fields.set(EXPECTED_HEADER, String(expected));
  if (isDeletion) fields.set(OPERATION_HEADER, "DEL");
  return fields;
}
