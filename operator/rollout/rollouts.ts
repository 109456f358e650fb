/**
 * Keeps each release's rollout record, which says which devices may get an attempt.
 *
 * Operators agree because they change the record by compare-and-set. A step is first computed from the caches. If it
 * would change the record, it is computed again from fresh reads of the devices that the change depends on, so a lagging
 * operator neither opens the gate nor frees a slot by mistake.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { resourceName } from "../../contracts/formats.ts";
import { ROLLOUT_MAX_BYTES } from "../../contracts/limits.ts";
import { type RolloutRecord, rolloutRecord } from "../../contracts/rollout.ts";
import type { DeviceView } from "../../fleet/rollout/canaries.ts";
import { currentRollout, isRolloutOf, nextRollout, type RolloutFacts } from "../../fleet/rollout/rollout.ts";
import { sameJson } from "../../fleet/same_json.ts";
import { isCanary } from "../../fleet/tasks/targets.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { RecentReads } from "../runtime/recent_reads.ts";
import { compareAndSet, documentBytes, tryDecode } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";
import { LOST_RACE_PAUSE_MS, RECONCILE_CONCURRENCY } from "../runtime/work_queue.ts";

/** How long one read of a release is reused for the attempts of all devices, in ms. */
export const RELEASE_REREAD_MS = 1_000;
/** Default soak, in heartbeats after the upgrade: one could have been sent at the very start. */
const SOAK_DEFAULT_HEARTBEATS = 2;
/** Shortest time between two steps of a rollout, in ms. It bounds the brake's delay, and the cost of a busy fleet. */
const ROLLOUT_STEP_MS = 100;

/** What releases need from the device controller. A view is undefined if the device has no resource. */
export interface DeviceAccess {
  readonly heartbeatIntervalMs: number;
  /** Whether the groups of every device have been looked up, so that a release's targets are known. */
  readonly hasSeenAll: boolean;
  enqueue(id: string): void;
  view(id: string): DeviceView | undefined;
  /** Bypasses the caches. @throws {FleetError} if the device or its groups cannot be read */
  readView(id: string): Promise<DeviceView | undefined>;
}

interface Stored {
  /** Undefined if it is missing or malformed. Either way it is rebuilt. */
  readonly record: RolloutRecord | undefined;
  readonly revision: number | null;
}

/** Fresh views by device id; `unreadable` if a person must fix the device's resource or groups. */
type FreshViews = ReadonlyMap<string, DeviceView | "unreadable" | undefined>;

export class Rollouts {
  readonly #context: OperatorContext;
  readonly #devices: () => DeviceAccess;
  readonly #enqueue: (name: string) => void;
  /** Filled only by {@link step}, one call at a time, so an older record never replaces a newer one. */
  readonly #stored = new Map<string, Stored>();
  readonly #outdated = new Set<string>();
  /** The last completed step: the spec that it saw, and when the next one is due. */
  readonly #steps = new Map<string, { readonly generation: number; readonly nextMs: number }>();
  readonly #recent: RecentReads<BusEntry | null>;

  constructor(context: OperatorContext, devices: () => DeviceAccess, enqueue: (name: string) => void) {
    const { bucket, clock, inform, malformed } = this.#context = context;
    this.#devices = devices;
    this.#enqueue = enqueue;
    this.#recent = new RecentReads((name) => this.#get(name), RELEASE_REREAD_MS, clock);
    const onRevision = (key: string, revision: number | null) => {
      if (malformed.decodeKey(BUCKETS.releaseRollout, key, resourceName) !== undefined) this.#isAt(key, revision);
    };
    inform(bucketSource(BUCKETS.releaseRollout, () => bucket(BUCKETS.releaseRollout), ">"), {
      cachedKeys: () => new Set(this.#stored.keys()),
      onPut: ({ key, revision }) => onRevision(key, revision),
      onDelete: (key) => onRevision(key, null),
    });
  }

  /** Undefined until this identity of the release has a record. */
  of(release: AgentRelease): RolloutRecord | undefined {
    const record = this.#stored.get(release.metadata.name)?.record;
    return record !== undefined && isRolloutOf(release, record) ? record : undefined;
  }

  /** Whether the record reflects this spec, including an acknowledged hold. */
  hasProcessed(release: AgentRelease): boolean {
    const { generation, name } = release.metadata;
    return this.#steps.get(name)?.generation === generation && this.of(release) !== undefined;
  }

  /** Checks the cached record against the bucket. Unless `isStrict`, a read of the last second will do. */
  async matchesBucket(name: string, isStrict: boolean): Promise<boolean> {
    const entry = await (isStrict ? this.#get(name) : this.#recent.get(name));
    return this.#isAt(name, entry?.revision ?? null);
  }

  /** Advances the rollout. @returns the delay in ms before the next step, or null if an event must come first */
  async step(release: AgentRelease): Promise<number | null> {
    const { clock, statusWriteIntervalMs } = this.#context;
    const { name } = release.metadata;
    const stored = await this.#load(name);
    const waitMs = (this.#steps.get(name)?.nextMs ?? 0) - clock.monotonicMs();
    if (waitMs > 0 && this.hasProcessed(release)) return waitMs;
    const next = await this.#decide(release, stored.record);
    if (!sameJson(next, stored.record) && !await this.#write(release, next, stored.revision)) return LOST_RACE_PAUSE_MS;
    // Routine heartbeats are not events, so the devices that the rollout waits for are polled.
    const isPolling = next.members.length + next.inFlight.length > 0 || next.hold?.reason === "NoCanaryOnline";
    const pauseMs = isPolling ? Math.max(statusWriteIntervalMs, ROLLOUT_STEP_MS) : ROLLOUT_STEP_MS;
    this.#steps.set(name, { generation: release.metadata.generation, nextMs: clock.monotonicMs() + pauseMs });
    return isPolling ? pauseMs : null;
  }

  /** Deletes the record of a release that is gone. */
  async remove(name: string): Promise<void> {
    const { bucket, store } = this.#context;
    this.#stored.delete(name);
    this.#outdated.delete(name);
    this.#steps.delete(name);
    const entry = await this.#get(name);
    // The release may be too new for our cache.
    if (entry === null || await store.get("AgentRelease", name) !== null) return;
    await (await bucket(BUCKETS.releaseRollout)).delete(name, entry.revision);
  }

  async #decide(release: AgentRelease, stored: RolloutRecord | undefined): Promise<RolloutRecord> {
    const { fleet, time } = this.#context;
    const record = currentRollout(release, stored, time.nowMs());
    const isDeciding = record.rule === "Undecided" && !release.spec.paused &&
      (record.hold !== undefined || !fleet.targetsOf(release).next().done);
    const guess = nextRollout(
      record,
      this.#facts(release, new Map(), isDeciding ? fleet.rollouts.canaries : undefined),
    );
    if (sameJson(guess, stored)) return guess;
    const canaries = isDeciding ? await this.#possibleCanaries(release, record) : undefined;
    const leaving = new Set(record.inFlight).difference(new Set(guess.inFlight));
    const fresh = await this.#readViews(
      new Set([...canaries ?? [], ...record.members.map(({ id }) => id), ...leaving]),
    );
    const uncounted = record.inFlight.filter((id) => {
      const view = fresh.get(id);
      return !fresh.has(id) ||
        (typeof view === "object" && view.reportRevision !== this.#devices().view(id)?.reportRevision);
    });
    return nextRollout(record, { ...this.#facts(release, fresh, canaries), uncounted: new Set(uncounted) });
  }

  #facts({ metadata: { name }, spec }: AgentRelease, fresh: FreshViews, canaries?: Iterable<string>): RolloutFacts {
    const { fleet, fleet: { rollouts: index }, time } = this.#context;
    const devices = this.#devices();
    const view = (id: string) => {
      const found = fresh.has(id) ? fresh.get(id) : devices.view(id);
      return found !== "unreadable" && found?.status.desiredRelease === name ? found : undefined;
    };
    // An unreadable canary may be a target, so it counts as one that is offline.
    const candidates = canaries && [...canaries].map((id) => [id, view(id)] as const)
      .filter(([id, found]) => found?.hasCanaryLabel ?? fresh.get(id) === "unreadable");
    return {
      nowMs: time.nowMs(),
      spec,
      // Half an interval less, so that jitter does not add a heartbeat.
      defaultSoakMs: (SOAK_DEFAULT_HEARTBEATS - 0.5) * devices.heartbeatIntervalMs,
      candidates: candidates && new Map(candidates),
      view,
      retirement: (id) => fleet.device(id)?.device?.spec.retired,
      results: (identities, sinceMs) => index.results(name, identities, sinceMs),
      uncounted: new Set(),
      upgrading: index.online(name, "Upgrading"),
      queued: index.online(name, "Queued"),
    };
  }

  /** Includes a device that was labeled just before the release was applied, which the watch may not have reported. */
  async #possibleCanaries({ metadata }: AgentRelease, { hold }: RolloutRecord): Promise<ReadonlySet<string>> {
    const { fleet, store } = this.#context;
    const ids = new Set(fleet.rollouts.canaries);
    // On Kubernetes this lists the fleet, so a rollout that is already held waits for the watch instead.
    if (hold !== undefined) return ids;
    const span = { since: fleet.watchedVersion, notOlderThan: metadata.resourceVersion };
    await store.changes("Device", { ...span, cachedVersions: () => fleet.deviceVersions() }, (event) => {
      if (event.kind !== "put") return;
      const { name, labels = {} } = event.resource.metadata;
      if (isCanary({ labels })) ids.add(name);
    });
    return ids;
  }

  async #readViews(ids: ReadonlySet<string>): Promise<FreshViews> {
    const views = new Map<string, DeviceView | "unreadable" | undefined>();
    const unread = ids.values();
    const readOn = async () => {
      for (const id of unread) {
        try {
          views.set(id, await this.#devices().readView(id));
        } catch (error) {
          if (!isFleetError(error) || !["E_STORE_MALFORMED", "E_GROUPS_MALFORMED"].includes(error.code)) throw error;
          views.set(id, "unreadable");
        }
      }
    };
    await Promise.all(Array.from({ length: RECONCILE_CONCURRENCY }, readOn));
    return views;
  }

  async #write(release: AgentRelease, record: RolloutRecord, revision: number | null): Promise<boolean> {
    const { bucket, log, store } = this.#context;
    const { name } = release.metadata;
    // An operator with an old spec would replace the record of the new one.
    if (!isSameSpec(release, await store.get("AgentRelease", name))) return false;
    // Whatever the outcome, the next step reads the record again.
    this.#outdated.add(name);
    const result = await compareAndSet(await bucket(BUCKETS.releaseRollout), name, documentBytes(record), revision);
    if (!result.ok && !wasObserved(result)) return false;
    const { hold, openedAt, rule } = record;
    const before = this.of(release);
    if (hold !== undefined) {
      if (hold.id !== before?.hold?.id) {
        log.warn("release held", { release: name, reason: hold.reason, detail: hold.message });
      }
    } else if (openedAt !== before?.openedAt) log.info("release open to all targets", { release: name, rule });
    // Observe mode carries on as if it had written the record, to show the attempts that would follow.
    this.#cache(name, { record, revision: result.ok ? result.revision : revision });
    return true;
  }

  async #load(name: string): Promise<Stored> {
    const known = this.#stored.get(name);
    if (!this.#outdated.delete(name) && known !== undefined) return known;
    const entry = await this.#get(name).catch((error) => {
      this.#outdated.add(name);
      throw error;
    });
    const revision = entry?.revision ?? null;
    if (known?.revision === revision) return known;
    const { value, problem } = tryDecode(() => entry && decodeBytes(rolloutRecord, entry.value, ROLLOUT_MAX_BYTES));
    this.#context.malformed.report(BUCKETS.releaseRollout, name, problem);
    return this.#cache(name, { record: value ?? undefined, revision });
  }

  /** Also enqueues the devices whose gate may have changed. */
  #cache(name: string, stored: Stored): Stored {
    const { fleet } = this.#context;
    const [before, after] = [this.#stored.get(name)?.record, stored.record];
    this.#stored.set(name, stored);
    this.#recent.forget(name);
    if (after === undefined) return stored;
    const affected = [
      new Set(before?.inFlight).symmetricDifference(new Set(after.inFlight)),
      [...before?.members ?? [], ...after.members].map(({ id }) => id),
      before && stageOf(before) === stageOf(after)
        ? []
        : fleet.devicesIn(fleet.release(name)?.spec.allowedGroups ?? []),
    ];
    for (const ids of affected) for (const id of ids) this.#devices().enqueue(id);
    return stored;
  }

  /** If the cached record has another revision, it is read again. */
  #isAt(name: string, revision: number | null): boolean {
    if ((this.#stored.get(name)?.revision ?? null) === revision) return true;
    this.#outdated.add(name);
    this.#enqueue(name);
    return false;
  }

  async #get(name: string): Promise<BusEntry | null> {
    return await (await this.#context.bucket(BUCKETS.releaseRollout)).get(name);
  }
}

/** Changes whenever the gate does for devices that the record does not list. */
function stageOf({ releaseUid, identity, rule, openedAt, hold, members }: RolloutRecord): string {
  return [releaseUid, identity, rule, openedAt, hold !== undefined && members.length === 0].join();
}
