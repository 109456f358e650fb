/**
 * Where the groups of a device come from, as a port: groups authorize, so whoever can write them decides which devices
 * take which release (DESIGN 3).
 *
 * @module
 */
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { readDeviceGroups } from "../../contracts/device.ts";
import type { Device } from "../../contracts/device_resource.ts";
import { FleetError, isFleetError } from "../../contracts/errors.ts";
import { bounded, deviceId as deviceIdFormat } from "../../contracts/formats.ts";
import {
  DOCUMENT_PROBLEM_MAX_CHARS,
  GROUPS_CATCH_UP_MS,
  RECONCILE_RETRY_MAX_MS,
  RECONCILE_RETRY_MIN_MS,
} from "../../contracts/limits.ts";
import type { ResourceStore } from "../../fleet/stores/port.ts";
import { ReplayTracker } from "../../fleet/stores/replay_tracker.ts";
import type { Bus, BusEntry, WatchEvent } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { BucketBinder } from "../runtime/bucket_binder.ts";
import { Interner } from "../runtime/interner.ts";
import { runWatchLoop } from "../runtime/watch_loop.ts";
import { isSameSpec } from "./fleet_cache.ts";

/** Answers who authorizes a device. */
export interface GroupAnswers {
  /**
   * The groups that authorize a device. A failure is an error, never an empty answer: an empty answer takes the device
   * away from its release.
   *
   * @throws {FleetError} `transient` when it cannot be known now, `permanent` when what stands there must be mended
   * first; planning is tried again either way, and nothing is changed until then
   */
  groupsOf(device: Device): Promise<readonly string[]>;
}

/** Groups of devices. Its own answers are what was followed, which costs no request and may lag behind the source. */
export interface GroupSource extends GroupAnswers {
  /**
   * Reads the source itself, for what cannot be taken back: what was revoked before the call authorizes nobody.
   *
   * @param deviceIds The devices that will be asked for. Default the whole fleet
   * @throws {FleetError} as {@link GroupAnswers.groupsOf}
   */
  read(deviceIds?: readonly string[]): Promise<GroupAnswers>;
  /**
   * Follows the source until the signal aborts, where it must be followed; until it has been read, `groupsOf` waits or
   * fails.
   */
  run(signal: AbortSignal): Promise<void>;
  /**
   * Calls a listener with the id of each device whose groups may have changed other than by its resource.
   *
   * @returns a function that ends it
   */
  onChange(listener: (deviceId: string) => void): () => void;
}

/** `Device.spec.groups`. */
export const deviceSpecGroups: GroupSource = {
  groupsOf: (device) => Promise.resolve(device.spec.groups),
  // Who asks has just read the resource.
  read() {
    return Promise.resolve(this);
  },
  run: () => Promise.resolve(),
  // A change of the resource is seen as such.
  onChange: () => () => {},
};

/** What was seen of a device. */
export interface SeenDevice {
  /** Null for one without a resource. */
  readonly device: Device | null;
  /** Groups that authorize it. */
  readonly groups: readonly string[] | null;
}

/**
 * Whether a device stands in the store, and its groups at their source, as they were seen. A watch that lags, or whose
 * server has died, goes on telling of groups that somebody has taken away: nothing is given to a device on its word alone.
 *
 * @param stores Resources, and the source of groups
 * @param id The device
 * @param seen What the decision was made on
 * @throws {FleetError} when either cannot be read
 */
export async function isAsSeen(
  stores: { readonly store: Pick<ResourceStore, "get">; readonly groups: Pick<GroupSource, "read"> },
  id: string,
  { device, groups }: SeenDevice,
): Promise<boolean> {
  const stored = await stores.store.get("Device", id);
  if (!isSameSpec(device, stored)) return false;
  if (stored === null || groups === null) return true;
  const answers = await stores.groups.read([id]);
  return (await answers.groupsOf(stored)).join() === groups.join();
}

/** What the source works with. */
export interface BucketGroupSourceOptions {
  readonly bus: Pick<Bus, "bucket" | "onStatus">;
  readonly log: Logger;
  /** Default the system's. */
  readonly clock?: Clock;
  /** Longest wait for the bucket to be read, in ms. Default {@link GROUPS_CATCH_UP_MS}. */
  readonly catchUpMs?: number;
}

/** Groups of a device, or why they cannot be read. */
type Held = readonly string[] | { readonly problem: string };

/** The groups in the bucket. */
export class BucketGroupSource implements GroupSource {
  readonly #options: BucketGroupSourceOptions;
  readonly #clock: Clock;
  readonly #binder: BucketBinder;
  readonly #held = new Map<string, Held>();
  readonly #replay = new ReplayTracker();
  readonly #interner = new Interner();
  readonly #listeners = new Set<(deviceId: string) => void>();
  /** Devices to tell once the bucket is read: their groups have changed, or were asked for in vain. */
  readonly #due = new Set<string>();
  #isCurrent = false;
  /** The newest revision that the watch has told. */
  #toldRevision = 0;
  #waitUntilMs = 0;
  /** Aborts when waiting is over. */
  #waiting = new AbortController();

  constructor(options: BucketGroupSourceOptions) {
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
    this.#binder = new BucketBinder(options.bus);
  }

  async groupsOf(device: Device): Promise<readonly string[]> {
    const id = device.metadata.name;
    if (!this.#isCurrent) await this.#wait();
    if (!this.#isCurrent) {
      this.#due.add(id);
      throw notRead(`Cannot tell the groups of ${id}: the bucket ${BUCKETS.deviceGroups} is not read now`);
    }
    return groupsIn(this.#held, id);
  }

  async read(deviceIds?: readonly string[]): Promise<GroupAnswers> {
    const bucket = await this.#binder.bucket(BUCKETS.deviceGroups);
    const held = new Map<string, Held>();
    if (deviceIds === undefined) {
      const toldRevision = this.#toldRevision;
      const { lastRevision } = await bucket.snapshot("*", (entry) => {
        if (entry.deleted) held.delete(entry.key);
        else held.set(entry.key, this.#read(entry));
      });
      if (lastRevision < toldRevision) throw notRead("Cannot tell the groups of the fleet: a replica lags");
    } else {
      const entries = await Promise.all(deviceIds.map((id) => bucket.get(deviceKey(id))));
      for (const entry of entries) if (entry !== null) held.set(entry.key, this.#read(entry));
    }
    return { groupsOf: ({ metadata: { name } }) => Promise.resolve().then(() => groupsIn(held, name)) };
  }

  onChange(listener: (deviceId: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async run(signal: AbortSignal): Promise<void> {
    const { bus, log } = this.#options;
    this.#beginWait();
    const unlisten = bus.onStatus(({ kind }) => {
      if (kind === "connected") this.#beginWait();
    });
    const onAbort = () => this.#waiting.abort();
    signal.addEventListener("abort", onAbort, { once: true });
    try {
      await runWatchLoop<WatchEvent>({
        name: BUCKETS.deviceGroups,
        open: (ending) => this.#events(ending),
        onReopen: () => this.#beginReplay(),
        onEvent: (event) => this.#take(event),
        retry: { minMs: RECONCILE_RETRY_MIN_MS, maxMs: RECONCILE_RETRY_MAX_MS },
        log,
        clock: this.#clock,
      }, signal);
    } finally {
      signal.removeEventListener("abort", onAbort);
      unlisten();
    }
  }

  async *#events(signal: AbortSignal): AsyncGenerator<WatchEvent, void, undefined> {
    const onLoss = () => this.#isCurrent = false;
    try {
      yield* (await this.#options.bus.bucket(BUCKETS.deviceGroups)).watch("*", signal, onLoss);
    } finally {
      onLoss();
    }
  }

  /** A bucket that is just being read is worth a wait: an error would be written into every device's status. */
  #beginWait(): void {
    this.#waitUntilMs = this.#clock.monotonicMs() + (this.#options.catchUpMs ?? GROUPS_CATCH_UP_MS);
    if (this.#waiting.signal.aborted) this.#waiting = new AbortController();
  }

  async #wait(): Promise<void> {
    const waitMs = this.#waitUntilMs - this.#clock.monotonicMs();
    if (waitMs > 0) await this.#clock.sleep(waitMs, this.#waiting.signal).catch(() => {});
  }

  #take(event: WatchEvent): void {
    switch (event.kind) {
      case "restarted":
        return this.#beginReplay();
      case "current":
        for (const key of this.#replay.current()) this.#put(key, undefined);
        this.#isCurrent = true;
        this.#waiting.abort();
        return this.#tellDue();
      case "entry":
        return this.#takeEntry(event.entry);
    }
  }

  #beginReplay(): void {
    this.#isCurrent = false;
    // The bucket may have been made anew, with lower revisions.
    this.#toldRevision = 0;
    this.#replay.restart();
  }

  #takeEntry(entry: BusEntry): void {
    const { key } = entry;
    this.#toldRevision = entry.revision;
    try {
      deviceIdFormat(key, "key");
    } catch (error) {
      if (!isFleetError(error, "E_DECODE")) throw error;
      return this.#tellMalformed(key, error.message);
    }
    if (entry.deleted) {
      this.#replay.delete(key);
      return this.#put(key, undefined);
    }
    this.#replay.put(key);
    this.#put(key, this.#read(entry));
  }

  #read({ key, value }: BusEntry): Held {
    try {
      const { groups } = readDeviceGroups(value);
      return this.#interner.shared(JSON.stringify(groups), groups);
    } catch (error) {
      if (!isFleetError(error, "E_DECODE")) throw error;
      const problem = bounded(error.message, DOCUMENT_PROBLEM_MAX_CHARS);
      this.#tellMalformed(key, problem);
      return { problem };
    }
  }

  #put(key: string, held: Held | undefined): void {
    // Equal lists are one list, so that a bucket that is read again tells nobody of what has stayed.
    if (this.#held.get(key) === held) return;
    if (held === undefined) this.#held.delete(key);
    else this.#held.set(key, held);
    this.#due.add(key);
    if (this.#isCurrent) this.#tellDue();
  }

  #tellDue(): void {
    const due = [...this.#due];
    this.#due.clear();
    for (const id of due) for (const listener of this.#listeners) listener(id);
  }

  #tellMalformed(key: string, problem: string): void {
    const fields = { bucket: BUCKETS.deviceGroups, key: key.slice(0, 128), problem };
    // Once per document and problem: a state that stays is not said again.
    this.#options.log.state(`malformed ${fields.bucket}/${fields.key}`, "a document cannot be read", fields, "warn");
  }
}

/** What a device has in the bucket; no document is no group. */
function groupsIn(held: ReadonlyMap<string, Held>, deviceId: string): readonly string[] {
  const groups = held.get(deviceKey(deviceId)) ?? [];
  if (!("problem" in groups)) return groups;
  throw new FleetError(`Cannot read ${BUCKETS.deviceGroups}/${deviceId}: ${groups.problem}`, {
    code: "E_GROUPS_MALFORMED",
    failureClass: "policy",
  });
}

function notRead(message: string): FleetError {
  return new FleetError(message, { code: "E_GROUPS_NOT_READ", retry: "transient", failureClass: "environment" });
}
