/**
 * Keeps the NATS buckets from filling up, by purging the old markers that deleted keys leave behind. In a nearly full
 * bucket, it also purges data of devices that exceed their share of the space.
 *
 * Each purge names a key and a revision, so it never removes a later write. Several processes can safely sweep at once.
 *
 * @module
 */
import type { BucketName, BucketSpec } from "../../contracts/buckets.ts";
import { accepts } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { deviceId } from "../../contracts/core/formats.ts";
import { pause } from "../../lib/async.ts";
import { BUCKET_CROWDED_PERCENT } from "../../lib/bus/admin/admin_bus.ts";
import type { BucketSpace, BucketUsage } from "../../lib/bus/port.ts";
import { type DeploymentCache, splitKey } from "../cache/deployment_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { PACING } from "../runtime/work_queue.ts";
import { type ListedEntry, listEntries, purgeEntries } from "./entries.ts";
import { expireDeletions, MARKER_MIN_AGE_MS, type Retention, retentions } from "./retention.ts";

/** Interval between checks of how full the buckets are, in ms. Each costs one request per bucket. */
const BUCKET_CHECK_INTERVAL_MS = 60_000;
/**
 * The interval between routine sweeps, in ms. It is long because a sweep reads the whole bucket. A nearly full bucket
 * is swept sooner.
 */
export const SWEEP_INTERVAL_MS = 6 * 3_600_000;
/**
 * The maximum number of entries that one sweep collects for purging. That many take about 25 MiB of memory. The next
 * check of the buckets continues with the rest.
 */
export const SWEEP_ENTRIES_MAX = 100_000;
/**
 * In a nearly full bucket, a sweep purges data of the devices that use too much space, largest first. It handles at
 * most this many devices, because listing each device's keys costs a few requests.
 */
const SWEEP_DEVICES_MAX = 1_000;
/**
 * If a sweep leaves a bucket nearly full, the next sweep is delayed. The delay ends early when the bucket's usage grows
 * by this many percentage points.
 */
const SWEEP_GROWTH_PERCENT = 5;
/**
 * A crowded bucket that keeps its delete markers has room again at this usage, in percent. It is a little below the
 * mark for a crowded bucket, so that the next few deletions do not cause another read of the whole bucket.
 */
export const BUCKET_ROOMY_PERCENT = 70;
/** More than any delete marker takes in a bucket, in bytes, with the longest key and all headers. */
const MARKER_MAX_BYTES = 1_024;

export interface SweeperContext
  extends Pick<OperatorContext, "bucket" | "clock" | "fleet" | "log" | "space" | "store" | "time" | "unavailable"> {
  readonly specs: readonly BucketSpec[];
  readonly deployments: DeploymentCache;
  /** Whether this process has up-to-date caches and knows the NATS server's time. Nothing is purged otherwise. */
  readonly isCurrent: () => boolean;
}

/**
 * When to sweep a bucket again. `atMs` is on the monotonic clock. `percent` is how full the last sweep left the bucket.
 */
interface Retry {
  readonly atMs: number;
  readonly pauseMs: number;
  readonly percent: number;
}

/** Schedules sweeps, which purge unneeded data from the NATS buckets. */
export class Sweeper {
  /** Every bucket's size at the last check, including those that are never swept. */
  readonly usage = new Map<BucketName, BucketUsage>();
  readonly #context: SweeperContext;
  /** Buckets whose routine sweep has not finished. */
  readonly #due = new Set<BucketName>();
  /**
   * When to retry each bucket that a sweep left nearly full, or was not permitted to purge. Sweeping it at every check
   * would cost much and free nothing.
   */
  readonly #retries = new Map<BucketName, Retry>();
  #routineAtMs: number;

  constructor(context: SweeperContext) {
    this.#context = context;
    this.#routineAtMs = context.clock.monotonicMs() + SWEEP_INTERVAL_MS;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock, isCurrent } = this.#context;
    while (!signal.aborted) {
      const pauseMs = isCurrent() ? BUCKET_CHECK_INTERVAL_MS : PACING.retry.minMs;
      await Promise.all([this.#measure(), this.check(signal)]);
      await pause(clock, pauseMs, signal);
    }
  }

  /**
   * Sweeps the buckets that are nearly full or due for a routine sweep, one at a time. A failed sweep is logged, and a
   * later check retries it.
   */
  async check(signal: AbortSignal): Promise<void> {
    const { clock, deployments, isCurrent, log, space } = this.#context;
    if (!isCurrent()) return;
    const rules = retentions(this.#context, deployments);
    if (clock.monotonicMs() >= this.#routineAtMs) {
      this.#routineAtMs = clock.monotonicMs() + SWEEP_INTERVAL_MS;
      expireDeletions(this.#context, deployments);
      for (const { bucket, keepsMarkers } of rules) if (!keepsMarkers) this.#due.add(bucket);
    }
    if (space === undefined) return;
    for (const rule of rules) {
      const { bucket } = rule;
      if (this.#context.unavailable?.has(bucket)) continue;
      const sweep = new Sweep(this.#context, space, rule, signal);
      if (sweep.isInterrupted) return;
      try {
        await this.#checkBucket(bucket, sweep);
      } catch (error) {
        if (!isFleetError(error)) throw error;
        log.state(`sweep ${bucket}`, "cannot sweep a bucket", { bucket, error: errorText(error) }, "warn");
        if (error.code !== "E_BUS_AUTH") continue;
        // NATS denied permission. Retry much later, because each try reads the whole bucket and would fail again.
        this.#due.delete(bucket);
        const pauseMs = MARKER_MIN_AGE_MS;
        this.#retries.set(bucket, { atMs: clock.monotonicMs() + pauseMs, pauseMs, percent: 100 });
      }
    }
  }

  async #measure(): Promise<void> {
    const { isCurrent, space, specs } = this.#context;
    if (space === undefined || !isCurrent()) return;
    await Promise.all(specs.map(({ name }) =>
      // A failure is not logged here, because `ConnectionKeeper` makes the same request and logs it.
      space.usage(name).then((usage) => this.usage.set(name, usage), () => this.usage.delete(name))
    ));
  }

  async #checkBucket(bucket: BucketName, sweep: Sweep): Promise<void> {
    const { clock, log } = this.#context;
    let percent = await sweep.usedPercent();
    const retry = this.#retries.get(bucket);
    const isPaused = retry !== undefined && clock.monotonicMs() < retry.atMs &&
      percent < retry.percent + SWEEP_GROWTH_PERCENT;
    if (percent > 0 && (this.#due.has(bucket) || (percent >= BUCKET_CROWDED_PERCENT && !isPaused))) {
      const { hasMore, purged } = await sweep.run(percent >= BUCKET_CROWDED_PERCENT);
      if (purged > 0) log.info("bucket swept", { bucket, purged });
      if (sweep.isInterrupted) return;
      if (hasMore) this.#due.add(bucket);
      else this.#due.delete(bucket);
      percent = await sweep.usedPercent();
      const pauseMs = purged > 0 || retry === undefined
        ? MARKER_MIN_AGE_MS
        : Math.min(2 * retry.pauseMs, SWEEP_INTERVAL_MS);
      this.#retries.set(bucket, { atMs: clock.monotonicMs() + pauseMs, pauseMs, percent });
    }
    if (percent >= BUCKET_CROWDED_PERCENT) {
      return log.state(`sweep ${bucket}`, "a bucket is nearly full: raise fleetSize", { bucket }, "warn");
    }
    this.#retries.delete(bucket);
    log.state(`sweep ${bucket}`, "a bucket has room", { bucket }, "debug");
  }
}

/** One sweep of one bucket. */
class Sweep {
  readonly #context: SweeperContext;
  readonly #space: BucketSpace;
  readonly #rule: Retention;
  readonly #signal: AbortSignal;
  readonly #watchedSinceMs: number | null;

  constructor(context: SweeperContext, space: BucketSpace, rule: Retention, signal: AbortSignal) {
    this.#context = context;
    this.#space = space;
    this.#rule = rule;
    this.#signal = signal;
    this.#watchedSinceMs = context.time.watchedSinceMs;
  }

  /**
   * Whether the sweep must stop. Even a short NATS outage stops it, because an entry that the sweep found unused could
   * have come into use during the outage.
   */
  get isInterrupted(): boolean {
    const { isCurrent, time } = this.#context;
    return this.#signal.aborted || !isCurrent() || time.watchedSinceMs !== this.#watchedSinceMs;
  }

  async usedPercent(): Promise<number> {
    const { maxBytes, usedBytes } = await this.#space.usage(this.#rule.bucket);
    return 100 * usedBytes / maxBytes;
  }

  async run(isCrowded: boolean): Promise<{ purged: number; hasMore: boolean }> {
    if (this.#rule.makeRoom !== undefined) return { purged: await this.#rule.makeRoom(), hasMore: false };
    const { filter = ">", keepsNewest, markersPerDevice, neededMarkers, neededOfDevice } = this.#rule;
    const keepsMarkers = this.#rule.keepsMarkers ?? (isCrowded && markersPerDevice !== undefined);
    const isSurplus = keepsMarkers || markersPerDevice === undefined
      ? () => true
      : await this.#surplusMarkers(filter, markersPerDevice);
    const untilMs = this.#context.time.nowMs() - MARKER_MIN_AGE_MS;
    const isNeeded = await neededMarkers?.();
    const markers: ListedEntry[] = [];
    const bytesByDevice = new Map<string, number>();
    const lastRevision = await this.#list(filter, (entry) => {
      if (entry.deleted && isSurplus(entry.key) && entry.receivedAtMs <= untilMs && !isNeeded?.(entry.key)) {
        if (markers.length < SWEEP_ENTRIES_MAX) markers.push(entry);
      } else if (isCrowded && neededOfDevice !== undefined) {
        const [id] = splitKey(entry.key);
        bytesByDevice.set(id, (bytesByDevice.get(id) ?? 0) + entry.sizeBytes);
      }
    });
    const unneeded = markers.filter(({ revision }) => !keepsNewest || revision < lastRevision);
    const purged = keepsMarkers ? await this.#purgeUntilRoomy(unneeded) : await this.#purge(unneeded);
    // The list of delete markers hit its limit, so more might remain. Leave live data alone until they are purged too,
    // because that could free enough space.
    if (markers.length === SWEEP_ENTRIES_MAX) {
      return { purged, hasMore: !keepsMarkers || await this.#excessBytes() > 0 };
    }
    return { purged: purged + await this.#trimLargest(bytesByDevice), hasMore: false };
  }

  /**
   * Counts each device's delete markers, which takes far less memory than holding them all.
   *
   * @returns a function to call once with the key of each marker, oldest first. It tells whether the device has at least
   * `keptCount` newer markers
   */
  async #surplusMarkers(filter: string, keptCount: number): Promise<(key: string) => boolean> {
    const counts = new Map<string, number>();
    const add = (key: string, change: number) => {
      const [id] = splitKey(key);
      const count = (counts.get(id) ?? 0) + change;
      counts.set(id, count);
      return count;
    };
    await this.#list(filter, ({ deleted, key }) => deleted && add(key, 1));
    return (key) => add(key, -1) >= keptCount;
  }

  /**
   * Purges the oldest of the markers, until the bucket has room. It measures the bucket again and again, because only
   * the server knows the size of a marker, and another operator may be purging too.
   */
  async #purgeUntilRoomy(oldestFirst: readonly ListedEntry[]): Promise<number> {
    let purged = 0;
    let start = 0;
    while (start < oldestFirst.length && !this.isInterrupted) {
      const count = Math.ceil(await this.#excessBytes() / MARKER_MAX_BYTES);
      if (count <= 0) break;
      purged += await this.#purge(oldestFirst.slice(start, start + count));
      start += count;
    }
    return purged;
  }

  /** How many bytes the bucket must lose to have room. Zero or less if it has room. */
  async #excessBytes(): Promise<number> {
    const { maxBytes, usedBytes } = await this.#space.usage(this.#rule.bucket);
    return usedBytes - maxBytes * BUCKET_ROOMY_PERCENT / 100;
  }

  async #trimLargest(bytesByDevice: ReadonlyMap<string, number>): Promise<number> {
    const budgetBytes = this.#context.specs.find(({ name }) => name === this.#rule.bucket)?.bytesPerDevice ?? Infinity;
    const over = [...bytesByDevice].filter(([id, sizeBytes]) => sizeBytes > budgetBytes && accepts(deviceId, id));
    let purged = 0;
    for (const [id] of over.sort(([, a], [, b]) => b - a).slice(0, SWEEP_DEVICES_MAX)) {
      if (this.isInterrupted || await this.usedPercent() < BUCKET_CROWDED_PERCENT) break;
      purged += await this.#trim(id, budgetBytes);
    }
    return purged;
  }

  /** Purges a device's oldest entries until the rest fit into `budgetBytes`. Entries that are still needed are kept. */
  async #trim(id: string, budgetBytes: number): Promise<number> {
    const { bucket, neededOfDevice } = this.#rule;
    const entries = new Map<string, ListedEntry>();
    await this.#list(`${id}.*`, (entry) => {
      entries.delete(entry.key);
      if (entries.size < SWEEP_ENTRIES_MAX) entries.set(entry.key, entry);
    });
    // Find out which keys are needed only after listing them. In the opposite order, a deployment or task could be
    // created in between, and the device's report about it would be purged as unneeded.
    const isNeeded = await neededOfDevice?.(id) ?? (() => true);
    let sizeBytes = entries.values().reduce((sum, entry) => sum + entry.sizeBytes, 0);
    const excess: ListedEntry[] = [];
    for (const entry of entries.values()) {
      if (sizeBytes <= budgetBytes) break;
      if (isNeeded(entry.key)) continue;
      excess.push(entry);
      sizeBytes -= entry.sizeBytes;
    }
    const purged = await this.#purge(excess);
    if (purged > 0) this.#context.log.warn("a device exceeded its budget", { bucket, device: id, budgetBytes, purged });
    return purged;
  }

  async #list(filter: string, onEntry: (entry: ListedEntry) => void): Promise<number> {
    return await listEntries(await this.#context.bucket(this.#rule.bucket), filter, onEntry);
  }

  #purge(entries: readonly ListedEntry[]): Promise<number> {
    return purgeEntries(this.#space, this.#rule.bucket, entries, () => this.isInterrupted);
  }
}
