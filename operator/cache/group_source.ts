/**
 * Looks up a device's groups, either in its Device resource or in a NATS bucket. This is security-sensitive: whoever
 * can edit the groups controls which devices get which release.
 *
 * @module
 */
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { readDeviceGroups } from "../../contracts/devices/device.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { deviceId as deviceIdFormat } from "../../contracts/core/formats.ts";
import { grantedGroups } from "../../fleet/resources/placement.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { onAbort, pause } from "../../lib/async.ts";
import type { Bus, BusEntry, WatchEvent } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import { Interner, MalformedLog, tryDecode } from "../runtime/documents.ts";
import { bindOnce } from "../runtime/recent_reads.ts";
import { PACING } from "../runtime/work_queue.ts";

/**
 * How long group lookups wait for the cache to load after a start or an outage, in ms. Reconciling a device blocks
 * meanwhile.
 */
const GROUPS_CATCH_UP_MS = 10_000;

/** Looks up the groups of devices. */
export interface GroupAnswers {
  /**
   * Returns a device's groups. A failed lookup throws, because an empty list would remove the device from its release.
   *
   * @throws {FleetError} `transient` if the source is unavailable, `permanent` if its data is malformed. In both cases
   *   the caller leaves the device unchanged and retries
   */
  groupsOf(device: Device): Promise<readonly string[]>;
}

/** A source of groups. `groupsOf` answers from a cache, which costs no request but may lag. */
export interface GroupSource extends GroupAnswers {
  /**
   * Reads the groups afresh, bypassing the cache. Use it before an irreversible action, so that a device that has just
   * left a group is not treated as a member.
   *
   * @param deviceIds The devices that will be looked up. Default the whole fleet
   * @throws {FleetError} as {@link GroupAnswers.groupsOf}
   */
  read(deviceIds?: readonly string[]): Promise<GroupAnswers>;
  /**
   * True if the cache knows nothing about the device, not even that its groups were deleted. `groupsOf` returns an
   * empty list for such a device.
   */
  isMissing(deviceId: string): boolean;
  /** Keeps the cache current until the signal aborts. Until it has synced, `groupsOf` waits or fails. */
  run(signal: AbortSignal): Promise<void>;
  /**
   * Calls `listener` when a device's groups might have changed. Edits to the Device resource itself are not reported.
   *
   * @returns a function that unsubscribes
   */
  onChange(listener: (deviceId: string) => void): () => void;
}

/** The default source: `Device.spec.groups`. */
export const deviceSpecGroups: GroupSource = {
  groupsOf: (device) => Promise.resolve(grantedGroups(device)),
  // There is nothing more to read: the groups are part of the Device resource, which the caller has just read.
  read() {
    return Promise.resolve(this);
  },
  isMissing: () => false,
  run: () => Promise.resolve(),
  // No listener is needed: a change of groups edits the Device resource, which the operator already watches.
  onChange: () => () => {},
};

interface BucketGroupSourceOptions {
  readonly bus: Pick<Bus, "bucket" | "onStatus">;
  readonly log: Logger;
  readonly clock?: Clock;
  /** The expected number of devices, which determines the size of the caches. */
  readonly fleetSize?: number;
  /** Longest wait for the bucket to be read, in ms. Default {@link GROUPS_CATCH_UP_MS}. */
  readonly catchUpMs?: number;
}

/** Groups of a device, or why they cannot be read. */
type GroupsEntry = readonly string[] | { readonly problem: string };

/**
 * Reads each device's groups from the `device-groups` bucket, which an external system writes. A lookup fails instead
 * of guessing if the cache is out of sync or the device's document is malformed.
 */
export class BucketGroupSource implements GroupSource {
  readonly #options: BucketGroupSourceOptions;
  readonly #clock: Clock;
  readonly #bucket: Bus["bucket"];
  /** The groups of each device. A device whose key was deleted from the bucket has an empty list. */
  readonly #cached = new Map<string, GroupsEntry>();
  readonly #informer: Informer<BusEntry>;
  readonly #malformed: MalformedLog;
  readonly #interner: Interner;
  readonly #listeners = new Set<(deviceId: string) => void>();
  /**
   * The ids of devices whose groups changed or could not be looked up. The listeners get these ids once the cache is in
   * sync.
   */
  readonly #due = new Set<string>();
  /** The newest revision of the bucket that the NATS watch has delivered. */
  #watchedRevision = 0;
  #waitUntilMs = 0;
  /** Aborted to wake the waiting group lookups, once the cache has loaded or the operator is stopping. */
  #waiting = new AbortController();

  constructor(options: BucketGroupSourceOptions) {
    this.#options = options;
    const { bus, clock = systemClock, fleetSize, log } = options;
    this.#clock = clock;
    this.#bucket = bindOnce(bus);
    this.#malformed = new MalformedLog(log, fleetSize, clock);
    this.#interner = new Interner(fleetSize);
    this.#informer = new Informer({ name: BUCKETS.deviceGroups, open: this.#watch.bind(this) }, {
      cachedKeys: () => new Set(this.#cached.keys()),
      onPut: (entry) => {
        const id = this.#malformed.decodeKey(BUCKETS.deviceGroups, entry.key, deviceIdFormat);
        if (id !== undefined) this.#put(id, this.#read(entry));
      },
      onDelete: (key, how) => {
        const id = this.#malformed.decodeKey(BUCKETS.deviceGroups, key, deviceIdFormat);
        if (id !== undefined) this.#put(id, how === "deleted" ? [] : undefined);
      },
      onCurrent: () => {
        this.#waiting.abort();
        this.#notify();
      },
    }, { ...PACING, clock, log });
  }

  async groupsOf(device: Device): Promise<readonly string[]> {
    const id = device.metadata.name;
    if (!this.#informer.isCurrent) await this.#wait();
    if (!this.#informer.isCurrent) {
      this.#due.add(id);
      throw notReadError(`Cannot determine the groups of ${id}: the bucket ${BUCKETS.deviceGroups} is not synced`);
    }
    return groupsIn(this.#cached, device);
  }

  async read(deviceIds?: readonly string[]): Promise<GroupAnswers> {
    const bucket = await this.#bucket(BUCKETS.deviceGroups);
    const cached = new Map<string, GroupsEntry>();
    if (deviceIds === undefined) {
      const watchedRevision = this.#watchedRevision;
      const { lastRevision } = await bucket.snapshot("*", (entry) => {
        if (entry.deleted) cached.delete(entry.key);
        else cached.set(entry.key, this.#read(entry));
      });
      if (lastRevision < watchedRevision) {
        throw notReadError("Cannot determine the groups of the fleet: a replica is behind");
      }
    } else {
      const entries = await Promise.all(deviceIds.map((id) => bucket.get(deviceKey(id))));
      for (const entry of entries) if (entry !== null) cached.set(entry.key, this.#read(entry));
    }
    return { groupsOf: (device) => Promise.resolve().then(() => groupsIn(cached, device)) };
  }

  isMissing(deviceId: string): boolean {
    return !this.#cached.has(deviceKey(deviceId));
  }

  onChange(listener: (deviceId: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async run(signal: AbortSignal): Promise<void> {
    const { bus } = this.#options;
    this.#beginWait();
    const unlisten = bus.onStatus(({ kind }) => {
      if (kind === "connected") this.#beginWait();
    });
    using _ = onAbort(signal, () => this.#waiting.abort());
    await this.#informer.run(signal);
    unlisten();
  }

  /**
   * Starts a grace period in which group lookups wait for the cache to load instead of failing. Without it, each start
   * or reconnect would put an error into every device's status.
   */
  #beginWait(): void {
    this.#waitUntilMs = this.#clock.monotonicMs() + (this.#options.catchUpMs ?? GROUPS_CATCH_UP_MS);
    if (this.#waiting.signal.aborted) this.#waiting = new AbortController();
  }

  async #wait(): Promise<void> {
    const waitMs = this.#waitUntilMs - this.#clock.monotonicMs();
    if (waitMs > 0) await pause(this.#clock, waitMs, this.#waiting.signal);
  }

  /**
   * Watches the bucket and records the latest revision seen, including deletions. {@link read} compares against that
   * revision to detect an outdated answer from a NATS replica.
   */
  async *#watch(signal: AbortSignal, onLoss: () => void): AsyncIterable<WatchEvent> {
    // Forget the last revision, because revision numbers start over if the bucket was recreated.
    this.#watchedRevision = 0;
    for await (const event of (await this.#options.bus.bucket(BUCKETS.deviceGroups)).watch("*", signal, onLoss)) {
      if (event.kind !== "current") this.#watchedRevision = event.kind === "entry" ? event.entry.revision : 0;
      yield event;
    }
  }

  #read(entry: BusEntry): GroupsEntry {
    const { value, problem } = tryDecode(() => readDeviceGroups(entry.value));
    this.#malformed.report(BUCKETS.deviceGroups, entry.key, problem);
    return problem === undefined ? this.#interner.json(value.groups) : { problem };
  }

  #put(key: string, cached: GroupsEntry | undefined): void {
    // Listing the bucket again delivers every key again, so skip the devices whose groups have not changed.
    if (sameJson(this.#cached.get(key), cached)) return;
    if (cached === undefined) this.#cached.delete(key);
    else this.#cached.set(key, cached);
    this.#due.add(key);
    if (this.#informer.isCurrent) this.#notify();
  }

  #notify(): void {
    const due = [...this.#due];
    this.#due.clear();
    for (const id of due) for (const listener of this.#listeners) listener(id);
  }
}

/** Looks up a device's groups. A device has none if it is retired, or has no key in the `device-groups` bucket. */
function groupsIn(
  cached: ReadonlyMap<string, GroupsEntry>,
  { metadata: { name: deviceId }, spec }: Device,
): readonly string[] {
  if (spec.retired !== undefined) return [];
  const groups = cached.get(deviceKey(deviceId)) ?? [];
  if (!("problem" in groups)) return groups;
  throw new FleetError(`Cannot read ${BUCKETS.deviceGroups}/${deviceId}: ${groups.problem}`, {
    code: "E_GROUPS_MALFORMED",
    failureClass: "policy",
  });
}

function notReadError(message: string): FleetError {
  return new FleetError(message, { code: "E_GROUPS_NOT_READ", retry: "transient", failureClass: "environment" });
}
