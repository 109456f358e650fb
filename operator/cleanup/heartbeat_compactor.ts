/**
 * Keeps the heartbeat bucket quick to list.
 *
 * To list an in-memory bucket, NATS looks up every revision between the oldest and the newest entry. Each lookup takes
 * about 20 ns and blocks the bucket, and 1,000 devices send a billion heartbeats a year. If one device stays switched
 * off, its last heartbeat remains the oldest entry, and listings get slower and slower. So the operator compacts the
 * bucket: it copies old heartbeats to separate keys, and purges the originals.
 *
 * Buckets on disk need none of this: they get far fewer writes, and the server skips their empty blocks.
 *
 * While no operator runs, a bucket can come to span too many revisions for a compaction: with 100,000 devices, in about
 * six hours. The operator then rebuilds it: it reads each key, empties the bucket, and writes the copies. A rebuild has
 * two risks:
 *
 * - If the operator is killed between the last two steps, the heartbeats are lost, as in a restart of the server.
 * - In a cluster, the servers look up every revision once more if a heartbeat arrives just as the bucket is emptied.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { copyKey, copyValue, mustOutlastCompaction, originalOf } from "../../fleet/access/heartbeat_copies.ts";
import { forEachConcurrently, pause } from "../../lib/async.ts";
import type { BucketExtent, BucketSpace, BusEntry, KvBucket } from "../../lib/bus/port.ts";
import type { OperatorContext } from "../controller/context.ts";
import { PACING } from "../runtime/work_queue.ts";

const BUCKET = BUCKETS.deviceHeartbeat;

/** Interval between checks, in ms. Each costs two requests. */
const CHECK_INTERVAL_MS = 60_000;
/**
 * How long to wait after NATS denies permission, in ms. Without this long pause, an operator that lacks the purge
 * permission would read the whole bucket in vain every minute.
 */
const REFUSED_PAUSE_MS = 3_600_000;
/**
 * The bucket can span this many revisions per entry before it needs compacting. A device sends this many heartbeats in
 * about two hours, so the limit amounts to about two hours of the fleet's heartbeats.
 */
const SPAN_PER_ENTRY = 250;
/**
 * The bucket is never compacted while its oldest and newest entry are at most this many revisions apart. That distance
 * adds only about 5 ms to a listing.
 */
const SPAN_MIN = 250_000;
/**
 * If the bucket exceeds {@link spanLimit} by more than this many revisions, it is rebuilt: emptied and refilled. A
 * normal compaction would block such a bucket for seconds or minutes.
 */
export const REBUILD_EXCESS = 50_000_000;
/** The maximum number of concurrent requests: enough to hide network latency, but too few to delay other work. */
const CONCURRENCY = 16;
/** The error codes of temporary NATS outages. */
const OUTAGES: ReadonlySet<string> = new Set([
  "E_BUS_UNREACHABLE",
  "E_BUS_TIMEOUT",
  "E_BUS_UNKNOWN_OUTCOME",
  "E_BUS_NO_LEADER",
  "E_BUS_SNAPSHOT_INCOMPLETE",
]);

/** The most revisions that may lie between the oldest and the newest entry before the bucket is compacted. */
export function spanLimit(entries: number): number {
  return Math.max(SPAN_MIN, SPAN_PER_ENTRY * entries);
}

function excessOf({ entries, firstRevision, lastRevision }: BucketExtent): number {
  return lastRevision - firstRevision - spanLimit(entries);
}

/**
 * One step of a compaction. `entry` is the old entry to purge. `original` is the value that it holds, which is copied
 * before the purge. `original` is undefined if the value need not be kept.
 */
interface Move {
  readonly entry: BusEntry;
  readonly original: BusEntry | undefined;
}

/**
 * Plans the removal of all entries up to `untilRevision`. Each device's latest heartbeat is kept as a copy, and so is
 * the latest record of a jump in the server's clock.
 *
 * @param entries Values and delete markers
 */
function planMoves(entries: Iterable<BusEntry>, untilRevision: number): Move[] {
  const newest = new Map<string, Move & { readonly original: BusEntry }>();
  const outdated: BusEntry[] = [];
  for (const entry of entries) {
    const original = mustOutlastCompaction(entry.key) ? originalOf(entry) : null;
    const rival = original && newest.get(original.key);
    if (original === null || (rival && rival.original.revision > original.revision)) {
      outdated.push(entry);
      continue;
    }
    if (rival) outdated.push(rival.entry);
    newest.set(original.key, { entry, original });
  }
  return [
    ...outdated.map((entry) => ({ entry, original: undefined })),
    ...newest.values().map(({ entry, original }) => ({ entry, original: original.deleted ? undefined : original })),
  ].filter(({ entry }) => entry.revision <= untilRevision);
}

/**
 * Compacts the heartbeat bucket by copying old heartbeats and purging the originals. Several operator processes can do
 * this at once: their copies are identical, and a purge never removes a newer heartbeat.
 */
export class HeartbeatCompactor {
  readonly #context: Pick<OperatorContext, "bucket" | "clock" | "log">;
  readonly #space: BucketSpace;
  /** Heartbeats that were removed when the bucket was emptied for a rebuild, and still have to be written back. */
  #unwritten = new Set<BusEntry>();

  constructor(context: Pick<OperatorContext, "bucket" | "clock" | "log">, space: BucketSpace) {
    this.#context = context;
    this.#space = space;
  }

  /**
   * Rebuilds the heartbeat bucket if listing it would be too slow. Retries while NATS is unavailable. Call this before
   * listing the bucket for the first time.
   */
  async recover(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        return await this.#rebuildIfNeeded();
      } catch (error) {
        if (!isFleetError(error)) throw error;
        // Only an outage is retried here. After any other error, the first periodic check retries and logs the failure.
        if (!OUTAGES.has(error.code)) return;
      }
      await pause(this.#context.clock, PACING.retry.minMs, signal);
    }
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#context;
    while (!signal.aborted) {
      let pauseMs = CHECK_INTERVAL_MS;
      try {
        await this.check(signal);
      } catch (error) {
        if (!isFleetError(error)) throw error;
        // Do not log outages or a missing bucket here. `ConnectionKeeper` logs outages and recreates the bucket.
        if (!OUTAGES.has(error.code) && error.code !== "E_BUS_NO_BUCKET") {
          log.state("compaction", "cannot compact the heartbeats", { error: errorText(error) }, "warn");
        }
        if (error.code === "E_BUS_AUTH") pauseMs = REFUSED_PAUSE_MS;
      }
      await pause(clock, pauseMs, signal);
    }
  }

  /**
   * Compacts or rebuilds the bucket if its oldest and newest revisions are too far apart. `signal` can abort a
   * compaction. It cannot abort a full rebuild, because stopping after the bucket is emptied would lose heartbeats.
   */
  async check(signal?: AbortSignal): Promise<void> {
    await this.#rebuildIfNeeded();
    const extent = await this.#space.extent(BUCKET);
    if (excessOf(extent) > 0) await this.#compact(extent.lastRevision - spanLimit(extent.entries) / 2, signal);
  }

  async #compact(untilRevision: number, signal?: AbortSignal): Promise<void> {
    const bucket = await this.#context.bucket(BUCKET);
    const entries = new Map<string, BusEntry>();
    await bucket.snapshot(">", (entry) => entries.set(entry.key, entry), 1);
    const moves = planMoves(entries.values(), untilRevision);
    await forEachConcurrently(moves, CONCURRENCY, async ({ entry, original }) => {
      if (signal?.aborted) return;
      if (original !== undefined) await writeCopy(bucket, original);
      await this.#space.purge(BUCKET, entry);
    });
    this.#context.log.debug("heartbeats compacted", { entries: moves.length });
  }

  /**
   * Rebuilds the bucket if it spans too many revisions to be compacted. Also finishes a rebuild that was interrupted.
   */
  async #rebuildIfNeeded(): Promise<void> {
    const extent = await this.#space.extent(BUCKET);
    if (excessOf(extent) > REBUILD_EXCESS) await this.#empty(extent.lastRevision);
    if (this.#unwritten.size === 0) return;
    const bucket = await this.#context.bucket(BUCKET);
    await forEachConcurrently(this.#unwritten, CONCURRENCY, async (original) => {
      await writeCopy(bucket, original);
      this.#unwritten.delete(original);
    });
    this.#context.log.info("heartbeat bucket rebuilt", { revisions: extent.lastRevision });
  }

  /**
   * Saves the latest heartbeats in memory, then empties the bucket.
   *
   * Listing the entries, or purging only the oldest heartbeat, would make NATS scan every revision, which is slow. So
   * this method reads the entries key by key instead, and empties the whole bucket.
   */
  async #empty(lastRevision: number): Promise<void> {
    const bucket = await this.#context.bucket(BUCKET);
    const entries = new Map<string, BusEntry>();
    const keys = await this.#space.keys(BUCKET);
    await forEachConcurrently(keys.filter(mustOutlastCompaction), CONCURRENCY, async (key) => {
      // Unlike `get`, `last` also returns a delete marker. Without the marker, the rebuild would not know that a
      // heartbeat was deleted, and would restore an old copy of it.
      const entry = await (bucket.last?.(key) ?? bucket.get(key));
      if (entry !== null) entries.set(key, entry);
    });
    // Add the heartbeats that arrived during the reads above. Emptying the bucket would lose them, and a device on a
    // metered link will not send another for a long time.
    await bucket.snapshot(">", (entry) => entries.set(entry.key, entry), lastRevision);
    // Stop if another operator process has emptied the bucket meanwhile. `entries` is then incomplete, and the other
    // process will write the heartbeats back.
    if (excessOf(await this.#space.extent(BUCKET)) <= REBUILD_EXCESS) return;
    this.#unwritten = new Set(planMoves(entries.values(), Infinity).flatMap(({ original }) => original ?? []));
    await this.#space.clear(BUCKET);
  }
}

async function writeCopy(bucket: KvBucket, original: BusEntry): Promise<void> {
  await bucket.put(copyKey(original.key), copyValue(original));
}
