/**
 * Keeps the agent's copy of its desired state up to date. A NATS watch only signals that something has changed. The
 * agent then lists all its keys again (a "snapshot"). The watch and the listing carry no values: the {@link EntryCache}
 * supplies those, and downloads the ones that it lacks.
 *
 * @module
 */
import { desiredStateFilter, generationKey } from "../../../contracts/buckets.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { DESIRED_ENTRIES_MAX } from "../../../contracts/core/limits.ts";
import type { DesiredWrite } from "../../../contracts/devices/server_rewind.ts";
import { Backoff, WakeUp } from "../../../lib/async.ts";
import { bucketSource } from "../../../lib/bus/bucket_source.ts";
import { NOTICE_READS_MAX } from "../../../lib/bus/buckets/notice_follower.ts";
import { busError } from "../../../lib/bus/bus_error.ts";
import type { BusEntry, KvBucket } from "../../../lib/bus/port.ts";
import { isSameWrite } from "../../../lib/bus/position.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { Informer } from "../../../lib/informer.ts";
import type { Logger } from "../../../lib/log.ts";
import { LOOP_IDLE_MS, NATS_RETRY } from "../../config.ts";
import type { Blockers } from "../../reporting/heartbeat.ts";
import type { OrderGuard } from "../../reporting/rewind_guard.ts";
import {
  applySnapshot,
  type DesiredChange,
  type DesiredSnapshot,
  type DesiredState,
  NO_DESIRED_STATE,
  readEntries,
  readSnapshot,
} from "../desired_state.ts";
import { EntryCache, type EntryFolder } from "./entry_cache.ts";

/** The device reports a problem after this many failed downloads of its desired state in a row. Fewer are normal. */
const FAILED_DOWNLOADS_REPORTED = 3;
/**
 * The maximum number of times that one snapshot lists the keys. It lists them again whenever a key changes before its
 * value is downloaded. At this limit the snapshot fails, and is retried after a pause.
 */
const LISTINGS_MAX = 3;

interface DesiredStateOptions {
  readonly deviceId: string;
  readonly bucket: KvBucket;
  /** The folder that caches the downloaded entries of the desired state. */
  readonly folder: EntryFolder;
  readonly blockers: Blockers;
  readonly guard: OrderGuard;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onProgress: () => void;
  /** Called each time that the agent has read and accepted the whole desired state. */
  readonly onChange?: () => void;
}

/** Identifies a write. The time is included because revisions start over when a bucket is recreated. */
function stampOf({ revision, receivedAtMs }: BusEntry): string {
  return `${revision}@${receivedAtMs}`;
}

/** Identifies the content of a device's entries, without the generation document. */
function entryDigests(deviceId: string, values: readonly BusEntry[]): string[] {
  return values.filter(({ key }) => key !== generationKey(deviceId)).map(({ value }) => sha256Hex(value)).sort();
}

function newestWrite(values: readonly BusEntry[]): DesiredWrite | undefined {
  const newest = values.toSorted((a, b) => a.revision - b.revision).at(-1);
  return newest && { revision: newest.revision, receivedAtMs: newest.receivedAtMs };
}

export class DesiredStateFollower {
  readonly #options: DesiredStateOptions;
  #current: DesiredState = NO_DESIRED_STATE;
  #dirty = false;
  #isTaking = false;
  /**
   * The last snapshot's highest revision, and a map from each key to the `revision@timestamp` of its latest write.
   * Watch events are compared with that map to decide whether a new snapshot is needed. Null before the first snapshot.
   */
  #taken: { readonly lastRevision: number; readonly stamps: ReadonlyMap<string, string> } | null = null;
  /** The highest revision that the NATS watch has announced but no snapshot has included yet; 0 for none. */
  #awaitedRevision = 0;
  #informer: Informer<BusEntry> | undefined;
  #failedDownloads = 0;
  readonly #wakeUp: WakeUp;
  readonly #cache: EntryCache;
  /**
   * A view of the desired-state bucket that lists and watches keys without downloading their values, where supported.
   */
  readonly #keys: KvBucket;

  constructor(options: DesiredStateOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
    const { bucket, folder, log } = options;
    this.#cache = new EntryCache({ ...folder, log, download: (key) => this.#download(key) });
    this.#keys = bucket.withoutValues?.((key, announced) => this.#cache.read(key, announced)) ?? bucket;
  }

  get current(): DesiredState {
    return this.#current;
  }

  /** Makes the NATS watch list the desired state's keys again. Call this when the server has lost data. */
  invalidate(): void {
    this.#informer?.relist();
  }

  /**
   * Reads the whole desired state once. Invalid content is reported, and the current desired state stays. It does not
   * throw in that case, because a bad workload must never keep the agent from completing its startup (READY).
   *
   * @returns what changed, or undefined if the content is invalid or the server has gone back
   * @throws {FleetError} `E_BUS_*` if the snapshot is incomplete
   */
  async take(): Promise<DesiredChange | undefined> {
    const { blockers, deviceId, guard, log } = this.#options;
    const admission = await guard.admit();
    if (admission === null) {
      if (this.#current === NO_DESIRED_STATE) await this.#recall(guard.acceptedEntries);
      return undefined;
    }
    const values = await this.#readEntries();
    await admission.accept({ entries: entryDigests(deviceId, values), newest: newestWrite(values) });
    try {
      const snapshot = readSnapshot(deviceId, values);
      const change = applySnapshot(this.#current, snapshot);
      this.#current = change.desiredState;
      this.#report(snapshot, change);
      this.#options.onChange?.();
      return change;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      blockers.set("desired-state", errorText(error));
      log.state("desired-state", "cannot apply the desired state", { error: errorText(error) }, "error");
      return undefined;
    }
  }

  /**
   * Takes the entries that the agent had accepted before its restart from the cache. The device then reports what it
   * runs, which the preview of `fleetctl nats resume` needs. The cache may lack some, so the agent removes nothing.
   */
  async #recall(digests: readonly string[]): Promise<void> {
    const values = await this.#cache.valuesWith(digests);
    if (this.#current !== NO_DESIRED_STATE) return;
    this.#current = { ...NO_DESIRED_STATE, entries: readEntries(values) };
    this.#options.onChange?.();
  }

  /**
   * Lists the keys of the device's desired state, and downloads their values. If a key changes in between, it starts
   * over, so that the result is consistent. Values are cached, so starting over does not download them all again.
   */
  async #readEntries(): Promise<BusEntry[]> {
    for (let listings = 0; listings < LISTINGS_MAX; listings++) {
      const { downloads } = this.#cache;
      const { lastRevision, listed } = await this.#list();
      const entries = await this.#withValues(listed.values(), downloads);
      if (entries === null) continue;
      await this.#cache.keepOnly(new Set(listed.keys()), lastRevision);
      this.#taken = { lastRevision, stamps: new Map(entries.map((entry) => [entry.key, stampOf(entry)])) };
      return entries;
    }
    throw busError("E_BUS_SNAPSHOT_INCOMPLETE", "Cannot read the desired state: it keeps changing, or a server lags");
  }

  /**
   * Lists the device's keys. Once the list exceeds the limit for one device, further keys are dropped, so that a broken
   * bucket cannot exhaust memory.
   */
  async #list(): Promise<{ listed: Map<string, BusEntry>; lastRevision: number }> {
    const { deviceId, onProgress } = this.#options;
    const listed = new Map<string, BusEntry>();
    const { lastRevision } = await this.#keys.snapshot(desiredStateFilter(deviceId), (entry) => {
      // Report progress for each key, so that the watchdog does not mistake a slow link for a hung agent.
      onProgress();
      if (entry.deleted) listed.delete(entry.key);
      else if (listed.has(entry.key) || listed.size < DESIRED_ENTRIES_MAX + 2) listed.set(entry.key, entry);
    });
    return { listed, lastRevision };
  }

  /**
   * Fetches the value of each listed key, from the cache or from NATS.
   *
   * @returns null if a key has changed since it was listed
   */
  async #withValues(listed: Iterable<BusEntry>, downloadsBefore: number): Promise<BusEntry[] | null> {
    const entries: BusEntry[] = [];
    for (const write of listed) {
      const entry = write.value.length > 0 ? write : await this.#cache.read(write.key, write, downloadsBefore);
      if (entry === null || !isSameWrite(entry, write)) return null;
      entries.push(entry);
      this.#options.onProgress();
    }
    return entries;
  }

  async #download(key: string): Promise<BusEntry | null> {
    const { blockers, bucket } = this.#options;
    try {
      const entry = await (bucket.last?.(key) ?? bucket.get(key));
      this.#failedDownloads = 0;
      return entry;
    } catch (error) {
      if (++this.#failedDownloads >= FAILED_DOWNLOADS_REPORTED) {
        blockers.set("desired-state", `a download keeps failing: ${errorText(error)}`);
        // Schedule a read of the whole desired state, because only a successful read clears the problem reported above.
        this.takeAgain();
      }
      throw error;
    }
  }

  /** Makes the loop read the whole desired state again, even if the watch has seen no change. */
  takeAgain(): void {
    this.#dirty = true;
    this.#wakeUp.wake();
  }

  async run(signal: AbortSignal): Promise<void> {
    const { bucket, clock, deviceId, log } = this.#options;
    // Snapshots are costly, because the NATS server creates a consumer for each. So take a new one only if a key
    // differs from the last snapshot, or if a snapshot in progress might have missed the event.
    const changedIf = (differs: boolean) => {
      if (differs || this.#isTaking) this.takeAgain();
    };
    const source = bucketSource(bucket.name, () => this.#keys, desiredStateFilter(deviceId));
    const informer = this.#informer = new Informer(source, {
      cachedKeys: () => new Set(this.#taken?.stamps.keys()),
      onPut: (entry) => {
        const differs = this.#taken?.stamps.get(entry.key) !== stampOf(entry);
        if (differs) this.#awaitedRevision = Math.max(this.#awaitedRevision, entry.revision);
        changedIf(differs);
      },
      onDelete: (key) => changedIf(this.#taken?.stamps.has(key) === true),
      onCurrent: () => changedIf(this.#taken === null),
    }, { retry: NATS_RETRY, clock, log });
    await Promise.all([informer.run(signal), this.#takeOnChange(signal)]);
  }

  async #takeOnChange(signal: AbortSignal): Promise<void> {
    const { clock, log, onProgress } = this.#options;
    const backoff = new Backoff(clock, NATS_RETRY);
    let staleSnapshots = 0;
    while (!signal.aborted) {
      onProgress();
      if (!this.#dirty) {
        // The wait has a timeout only so that an idle loop keeps telling the watchdog that it is alive.
        await this.#wakeUp.pause(LOOP_IDLE_MS, signal);
        continue;
      }
      this.#dirty = false;
      try {
        this.#isTaking = true;
        await this.take().finally(() => this.#isTaking = false);
        if (this.#dirty) continue;
        // NATS announced a newer revision than this read returned, so a replica may be lagging. Read again, but only a
        // few times: if the bucket was recreated, that revision may never appear.
        if ((this.#taken?.lastRevision ?? 0) < this.#awaitedRevision && ++staleSnapshots < NOTICE_READS_MAX) {
          this.#dirty = true;
          await this.#wakeUp.pause(backoff.nextMs(), signal);
        } else {
          this.#awaitedRevision = staleSnapshots = 0;
          backoff.reset();
        }
      } catch (error) {
        if (!isFleetError(error)) throw error;
        this.#dirty = true;
        log.state("desired-state", "cannot read the desired state", { error: errorText(error) }, "warn");
        await backoff.pause(signal);
      }
    }
  }

  #report(
    { unreadable }: DesiredSnapshot,
    { added, changed, desiredState, incomplete, kept, removed }: DesiredChange,
  ): void {
    const { blockers, log } = this.#options;
    const [[token, error] = []] = unreadable;
    const problems = [
      ...(kept.length > 0 && incomplete !== undefined ? [`removing nothing because ${incomplete}`] : []),
      ...(token === undefined ? [] : [`${unreadable.size} entries are unreadable, including ${token}: ${error}`]),
    ];
    blockers.set("desired-state", problems.length === 0 ? null : problems.join("; "));
    const counts = { entries: desiredState.entries.size, unreadable: unreadable.size };
    log.state("desired-state", "desired state loaded", { ...counts, generation: desiredState.generation, incomplete });
    if (added.length + changed.length + removed.length + kept.length === 0) return;
    const numbers = { added: added.length, changed: changed.length, removed: removed.length, kept: kept.length };
    log.state("desired-change", "desired state changed", { ...counts, ...numbers, incomplete });
  }
}
