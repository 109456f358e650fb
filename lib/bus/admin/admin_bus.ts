/**
 * Manages buckets with `@nats-io/jetstream`. The agent never imports this file, so it does not carry the package.
 *
 * @module
 */
import {
  JetStreamApiCodes,
  JetStreamApiError,
  jetstreamManager,
  type StreamAPI,
  type StreamConfig,
} from "@nats-io/jetstream";
import { bucketMaxBytes, type BucketName, BUCKETS, type BucketSpec } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { keySubject, streamName } from "../../../contracts/subjects.ts";
import { NatsBucketSpace } from "./bucket_space.ts";
import { apiError, busError, ServerStorageError } from "../bus_error.ts";
import { connectBus } from "../client/connect.ts";
import { NatsBus } from "../client/nats_bus.ts";
import type { BusOptions } from "../nats_settings.ts";
import type { BucketSpace, BusAdmin, RestoreHold, ServerFacts } from "../port.ts";
import { republishSettings } from "../buckets/republish.ts";
import { heartbeatStorage } from "./heartbeat_storage.ts";
import { readRestoreHold } from "./restore_hold.ts";
import { NatsServerFacts } from "./server_facts.ts";

/**
 * How full a bucket must be to count as crowded, in percent. A crowded bucket is cleaned up at once, and its remaining
 * space takes the writes that arrive meanwhile.
 */
export const BUCKET_CROWDED_PERCENT = 75;

type Setting = keyof StreamConfig;

/** Settings that the server refuses to change, or whose change would lose data. */
const FIXED_SETTINGS: ReadonlySet<Setting> = new Set(["storage", "retention", "max_consumers", "deny_delete"]);

/** Connects to NATS like {@link connectBus}, and returns a bus that can also manage buckets. */
export async function connectAdminBus(options: BusOptions): Promise<AdminBus> {
  return new AdminBus(await connectBus(options));
}

/** Adds bucket management to a bus, on the same connection. */
export class AdminBus extends NatsBus implements BusAdmin {
  readonly unavailable = new Set<BucketName>();
  readonly space: BucketSpace = new NatsBucketSpace(this.core, this.unavailable);
  readonly servers: ServerFacts = new NatsServerFacts(this.core, this.unavailable);

  constructor(bus: NatsBus) {
    super(bus.core);
  }

  restoreHold(): Promise<RestoreHold> {
    return readRestoreHold(this.core).catch((error) =>
      isFleetError(error, "E_BUS_AUTH") ? "none" : Promise.reject(error)
    );
  }

  /**
   * Creates or updates the buckets. It compares every bucket before changing any, so a conflict in one leaves all of
   * them untouched.
   */
  async ensureBuckets(specs: readonly BucketSpec[], fleetSize: number, replicas: number): Promise<void> {
    const { connection, options: { bounds } } = this.core;
    const { streams } = await jetstreamManager(connection, { checkAPI: false, timeout: bounds.requestTimeoutMs });
    const changes: { spec: BucketSpec; isNew?: true; what: string; send: () => Promise<unknown> }[] = [];
    for (const spec of specs) {
      const want = bucketStreamConfig(spec, fleetSize, replicas);
      const read = () => streams.info(want.name).catch(nullIfMissing);
      const info = await this.#call(`read the configuration of bucket ${spec.name}`, read).catch((error) => {
        if (!spec.optional || !isFleetError(error, "E_BUS_AUTH")) throw error;
        this.unavailable.add(spec.name);
      });
      if (info === undefined) continue;
      if (info === null) {
        changes.push({ spec, isNew: true, what: `create bucket ${spec.name}`, send: () => streams.add(want) });
        continue;
      }
      this.unavailable.delete(spec.name);
      const have = info.config;
      // Leave the heartbeat bucket in memory or on disk, wherever it is now. Both work, and moving it means replacing
      // it, which only an administrator may do.
      if (spec.name === BUCKETS.deviceHeartbeat) want.storage = have.storage;
      // Do not shrink a bucket that would be nearly full at the smaller size, because the server would drop the oldest
      // values to fit. The margin is for writes that are under way.
      const maxBytes = bucketMaxBytes(spec, fleetSize);
      if (100 * info.state.bytes >= BUCKET_CROWDED_PERCENT * maxBytes) {
        want.max_bytes = have.max_bytes < 0 ? have.max_bytes : Math.max(have.max_bytes, maxBytes);
      }
      const { changed, fixed: [conflict] } = compareStreamConfig(have, want);
      if (conflict !== undefined) {
        const message = `Cannot use bucket ${spec.name}: its ${conflict} is ${JSON.stringify(have[conflict])} ` +
          `and cannot be changed to ${JSON.stringify(want[conflict])}`;
        throw busError("E_BUS_BUCKET_CONFLICT", message);
      }
      const what = `update bucket ${spec.name} (${changed.join(", ")})`;
      if (changed.length === 0) continue;
      const update = { spec, what, send: () => this.#update(streams, want) };
      // Shrink buckets before the other changes, because a new bucket may need the space that this frees.
      if (maxBytes < have.max_bytes) changes.unshift(update);
      else changes.push(update);
    }
    for (const { isNew, spec, what, send } of changes) {
      try {
        await this.#call(what, send);
        this.unavailable.delete(spec.name);
      } catch (error) {
        if (!(error instanceof ServerStorageError) || error.isDiskFull) throw error;
        if (!spec.optional) {
          throw busError("E_BUS_FULL", `${error.message}; ${spaceAdvice(specs, fleetSize, replicas)}`);
        }
        // The server has no room for this optional bucket. If it already exists, it stays in use at its present size,
        // and `fleetctl status` says when it fills up.
        if (isNew) this.unavailable.add(spec.name);
      }
    }
  }

  /**
   * Updates a stream's configuration. The configuration may have a consumer limit that signals to agents that the
   * stream announces its writes (see `republish.ts`). Another client's consumer can make the server refuse that limit.
   * The update is then repeated without it, and agents up to 0.5.0 merely go on using consumers.
   */
  async #update(streams: StreamAPI, want: Partial<StreamConfig> & { name: string }): Promise<void> {
    try {
      await streams.update(want.name, want);
    } catch (error) {
      if (!(error instanceof JetStreamApiError) || !error.message.includes("violates consumers")) throw error;
      this.core.emit({ kind: "error", message: `Cannot mark ${want.name} as republishing: ${error.message}` });
      const { consumer_limits: _mark, ...unmarked } = want;
      await streams.update(want.name, unmarked);
    }
  }

  #call<T>(what: string, send: () => Promise<T>): Promise<T> {
    const rethrow = (error: Error): never => {
      // If the account has no JetStream, the NATS package wraps the server's refusal in another error, so check the
      // cause too.
      const refusal = [error, error.cause].find((each) => each instanceof JetStreamApiError);
      throw refusal === undefined ? error : apiError(refusal.apiError(), what);
    };
    return this.core.call(what, () => send().catch(rethrow));
  }
}

function storageOf({ name, storage }: BucketSpec, replicas: number): BucketSpec["storage"] {
  return name === BUCKETS.deviceHeartbeat ? heartbeatStorage(replicas) : storage;
}

function spaceAdvice(specs: readonly BucketSpec[], fleetSize: number, replicas: number): string {
  const [disk, memory] = ["file", "memory"].map((kind) => {
    const bytes = specs.reduce(
      (sum, spec) => sum + (storageOf(spec, replicas) === kind ? bucketMaxBytes(spec, fleetSize) : 0),
      0,
    );
    return Math.ceil(bytes / 2 ** 20);
  });
  return `the buckets reserve ${disk} MiB of disk and ${memory} MiB of memory per replica: ` +
    "raise JetStream's limits, or lower fleetSize";
}

function nullIfMissing(error: unknown): null {
  if (error instanceof JetStreamApiError && error.code === JetStreamApiCodes.StreamNotFound) return null;
  throw error;
}

/**
 * The configuration of the stream behind a bucket. `@nats-io/kv` cannot create the stream: that package always allows
 * roll-ups, with which one header on a device's write would erase the whole bucket, and it does not set `deny_delete`.
 */
export function bucketStreamConfig(
  spec: BucketSpec,
  fleetSize: number,
  replicas: number,
): Partial<StreamConfig> & { name: string } {
  return {
    name: streamName(spec.name),
    subjects: [keySubject(spec.name, ">")],
    retention: "limits",
    storage: storageOf(spec, replicas),
    num_replicas: replicas,
    max_msgs_per_subject: 1,
    max_bytes: bucketMaxBytes(spec, fleetSize),
    max_msg_size: spec.maxValueBytes,
    max_msgs: -1,
    // In ns; 0 means no expiry.
    max_age: (spec.maxAgeS ?? 0) * 1e9,
    // Leave the number of consumers at the server's default limit. It cannot be raised here: nats-server 2.10 refuses
    // to change this setting, and version 0.1.0 of the operator refuses a bucket in which it differs.
    max_consumers: -1,
    // A full bucket refuses new writes. With `old`, it would silently drop other devices' documents instead.
    discard: "new",
    allow_direct: true,
    allow_rollup_hdrs: false,
    deny_delete: true,
    ...republishSettings(spec.name),
  };
}

/**
 * Lists the stream settings that differ between `have` and `want`. An update can alter those in `changed`, but not
 * those in `fixed`.
 */
export function compareStreamConfig(
  have: Partial<StreamConfig>,
  want: Partial<StreamConfig>,
): { readonly changed: Setting[]; readonly fixed: Setting[] } {
  // The server omits settings that are false or 0.
  const differs = (name: Setting) => JSON.stringify(have[name] || null) !== JSON.stringify(want[name] || null);
  const different = (Object.keys(want) as Setting[]).filter(differs);
  return {
    changed: different.filter((name) => !FIXED_SETTINGS.has(name)),
    fixed: different.filter((name) => FIXED_SETTINGS.has(name)),
  };
}
