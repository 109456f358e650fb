/**
 * Keeps each resource's rollout record, which says which devices may get an attempt.
 *
 * Operators agree because they change the record by compare-and-set. A step is first computed from the caches. If it
 * would change the record, it is computed again from fresh reads of the devices that the change depends on, so a lagging
 * operator neither opens the gate nor frees a slot by mistake.
 *
 * @module
 */
import { decodeBytes } from "../../contracts/codec.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { resourceName } from "../../contracts/formats.ts";
import { ROLLOUT_MAX_BYTES } from "../../contracts/limits.ts";
import { type RolloutRecord, rolloutRecord } from "../../contracts/rollout.ts";
import { WAVE_SIZE_MAX } from "../../contracts/wave_limits.ts";
import { CLOCK_STEP_MIN_MS } from "../../fleet/clock_step.ts";
import { defaultSoakMs, isCanary, type Target } from "../../fleet/rollout/canaries.ts";
import { isDecided, listedIn, stopsAll } from "../../fleet/rollout/gate.ts";
import {
  type Change,
  currentRollout,
  isRolloutOf,
  nextRollout,
  type RolloutFacts,
  takesLateCanaries,
  withoutSoaks,
} from "../../fleet/rollout/rollout.ts";
import { type Deaths, deathsOf } from "../../fleet/rollout/history.ts";
import { isDyingHold } from "../../fleet/rollout/survival.ts";
import { dependsOnTime, hasWorked } from "../../fleet/rollout/waves.ts";
import { sameJson } from "../../fleet/same_json.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry, KvBucket } from "../../lib/bus/port.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import type { ClockStep } from "../runtime/broker_time.ts";
import { compareAndSet, documentBytes, tryDecode } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";
import { RecentReads } from "../runtime/recent_reads.ts";
import { LOST_RACE_PAUSE_MS, RECONCILE_CONCURRENCY } from "../runtime/work_queue.ts";
import { recordAfterStep, targetAfterStep } from "./after_step.ts";
import type { Resource, RolloutKind } from "./rollout_kind.ts";
import { TaskReboots } from "./task_reboots.ts";

/** How long one read of a resource is reused for the attempts of all devices, in ms. */
export const RELEASE_REREAD_MS = 1_000;
/** Shortest time between two steps of a rollout, in ms. It bounds the brake's delay, and the cost of a busy fleet. */
const ROLLOUT_STEP_MS = 100;
/** How long a new rollout on Kubernetes waits before it chooses its canaries, in ms. */
const KUBECTL_SETTLE_MS = 2_000;
/** How many devices the first step looks at, so that a small fleet starts without first being told to wait. */
const FIRST_LOOK = 200;

interface Stored {
  /** Undefined if it is missing or malformed. Either way it is rebuilt. */
  readonly record: RolloutRecord | undefined;
  readonly revision: number | null;
  /** When it was written, by the broker's clock. */
  readonly writtenAtMs: number;
  /** How far that clock has stepped since. */
  readonly steppedMs: number;
}

/** Fresh reads by device id; `unreadable` if a person must fix the device's resource or groups. */
type FreshTargets = ReadonlyMap<string, Target | "unreadable" | undefined>;

/** Targets that the index does not list for a rollout yet. */
type Unindexed = Readonly<Record<"waiting" | "taken", readonly string[]>>;
const NOBODY: Unindexed = { waiting: [], taken: [] };

export class Rollouts<R extends Resource> {
  readonly #context: OperatorContext;
  readonly #kind: RolloutKind<R>;
  /** Filled only by {@link step}, one call at a time, so an older record never replaces a newer one. */
  readonly #stored = new Map<string, Stored>();
  readonly #outdated = new Set<string>();
  /** The last completed step: the spec that it saw, and when the next one is due. */
  readonly #steps = new Map<string, { readonly generation: number; readonly nextMs: number }>();
  readonly #recent: RecentReads<BusEntry | null>;
  readonly #reboots: TaskReboots;

  constructor(context: OperatorContext, kind: RolloutKind<R>) {
    const { bucket, clock, inform, malformed } = this.#context = context;
    this.#kind = kind;
    this.#reboots = new TaskReboots(bucket);
    this.#recent = new RecentReads((name) => this.#get(name), RELEASE_REREAD_MS, clock);
    context.time.onStep((step) => this.#onClockStep(step));
    const onRevision = (key: string, revision: number | null) => {
      const { keyPrefix = "" } = kind;
      if (!key.startsWith(keyPrefix) || key.startsWith("_", keyPrefix.length)) return;
      const name = malformed.decodeKey(kind.bucket, key.slice(keyPrefix.length), resourceName);
      if (name !== undefined) this.#isAt(name, revision);
    };
    inform(bucketSource(kind.bucket, () => bucket(kind.bucket), ">"), {
      cachedKeys: () => new Set(this.#stored.keys().map((name) => this.#key(name))),
      onPut: ({ key, revision }) => onRevision(key, revision),
      onDelete: (key) => onRevision(key, null),
    });
  }

  /** Undefined until this identity of the resource has a record. */
  of(resource: R): RolloutRecord | undefined {
    const record = this.#stored.get(resource.metadata.name)?.record;
    return record !== undefined && isRolloutOf(this.#kind.change(resource), record) ? record : undefined;
  }

  /** Undefined until the record reflects this spec. */
  deaths(resource: R): Deaths | undefined {
    const record = this.hasProcessed(resource) ? this.of(resource) : undefined;
    return record && deathsOf(record, this.#kind.index.survival.peers(resource.metadata.name));
  }

  /** Whether the record reflects this spec, including an acknowledged hold. */
  hasProcessed(resource: R): boolean {
    const { generation, name } = resource.metadata;
    return this.#steps.get(name)?.generation === generation && this.of(resource) !== undefined;
  }

  /** Checks the cached record against the bucket. Unless `isStrict`, a read of the last second will do. */
  async matchesBucket(name: string, isStrict: boolean): Promise<boolean> {
    const entry = await (isStrict ? this.#get(name) : this.#recent.get(name));
    return this.#isAt(name, entry?.revision ?? null);
  }

  /** Advances the rollout. @returns the delay in ms before the next step, or null if an event must come first */
  async step(resource: R): Promise<number | null> {
    const { clock, statusWriteIntervalMs, time } = this.#context;
    const { watchedSinceMs } = time;
    const { name } = resource.metadata;
    const stored = await this.#load(name);
    const waitMs = (this.#steps.get(name)?.nextMs ?? 0) - clock.monotonicMs();
    if (waitMs > 0 && this.hasProcessed(resource)) return waitMs;
    const beganAtMs = time.nowMs();
    const next = await this.#decide(resource, stored);
    if (!sameJson(next, stored.record)) {
      const isWritten = await time.confirm(watchedSinceMs) && await this.#write(resource, next, stored.revision);
      if (!isWritten) return LOST_RACE_PAUSE_MS;
    }
    // Routine heartbeats are not events, so the devices that the rollout waits for are polled.
    const isPolling = next.members.length + next.inFlight.length > 0 || next.hold?.reason === "NoCanaryOnline";
    const pollMs = Math.max(statusWriteIntervalMs, ROLLOUT_STEP_MS);
    const unfinished = next.cohorts?.flatMap(({ offered, started }) => [...offered, ...started]).length ?? 0;
    // A step plans every unfinished device of a wave, so a large wave gets fewer steps: four a second for 1,000.
    const pauseMs = isPolling ? pollMs : Math.max(ROLLOUT_STEP_MS, Math.ceil(unfinished / 4));
    this.#steps.set(name, { generation: resource.metadata.generation, nextMs: clock.monotonicMs() + pauseMs });
    const isSettling = next.rule === "Undecided" && this.#awaitsLabels(next, beganAtMs);
    return isPolling || isSettling || dependsOnTime(next.cohorts ?? []) || next.doubtedAt !== undefined ? pollMs : null;
  }

  /** Deletes the record of a resource that is gone. */
  async remove(name: string): Promise<void> {
    this.#stored.delete(name);
    this.#outdated.delete(name);
    this.#steps.delete(name);
    const entry = await this.#get(name);
    // The resource may be too new for our cache.
    if (entry === null || await this.#kind.read(name) !== null) return;
    await (await this.#bucket()).delete(this.#key(name), entry.revision);
  }

  /** Another operator that writes after the step has seen it too, so only the records from before it are restated. */
  #onClockStep({ byMs, cameAfter }: ClockStep): void {
    for (const [name, stored] of this.#stored) {
      const { steppedMs, writtenAtMs } = stored;
      if (!cameAfter(writtenAtMs)) continue;
      this.#stored.set(name, { ...stored, writtenAtMs: writtenAtMs + byMs, steppedMs: steppedMs + byMs });
      this.#kind.enqueue(name);
    }
  }

  async #decide(resource: R, { record: stored, steppedMs }: Stored): Promise<RolloutRecord> {
    const { fleet, time } = this.#context;
    const { name } = resource.metadata;
    const change = this.#kind.change(resource);
    const current = currentRollout(change, stored, time.nowMs());
    // A target costs a plan of its device, so the guess reuses those of the soaking devices.
    const cached = new Map<string, Target | undefined>();
    const remembered = (id: string) => cached.set(id, this.#kind.target(name, id)).get(id);
    const restated = recordAfterStep(current, steppedMs, time.nowMs());
    const record = withoutSoaks(restated, await this.#reboots.among(restated, remembered));
    const isDeciding = record.rule === "Undecided" && !change.settings.paused &&
      (record.hold !== undefined || (this.#kind.hasTargets(resource) && !this.#awaitsLabels(record, time.nowMs())));
    const labeled = isDeciding || takesLateCanaries(record, time.nowMs()) ? fleet.canaries : undefined;
    const unindexed = current !== stored || (isDeciding && !isDecided(record))
      ? this.#firstLook(name, change, stored)
      : NOBODY;
    const facts = (fresh: FreshTargets, canaries?: Iterable<string>) =>
      this.#facts(resource, fresh, unindexed, canaries);
    const guess = nextRollout(record, facts(cached, labeled));
    if (sameJson(guess, stored)) return guess;
    const canaries = isDeciding ? await this.#possibleCanaries(resource, record) : labeled;
    const offered = record.cohorts?.flatMap((cohort) => cohort.offered) ?? [];
    const { inFlight, places } = listedIn(guess);
    const fresh = await this.#readTargets(
      name,
      new Set([
        ...[record, guess].flatMap(({ hold }) => isDyingHold(hold) ? hold?.device ?? [] : []),
        ...isDeciding ? canaries ?? [] : guess.members.map(({ id }) => id),
        ...record.members.map(({ id }) => id),
        ...record.cohorts?.flatMap(({ soaks }) => soaks.map(({ id }) => id)) ?? [],
        ...record.inFlight.filter((id) => !inFlight.has(id)),
        // A cohort that has just opened lists nobody.
        ...guess.cohorts?.some(({ size }) => size !== undefined) ? offered.filter((id) => !places.has(id)) : [],
      ]),
    );
    const uncounted = [...record.inFlight, ...offered].filter((id) => {
      const target = fresh.get(id);
      return !fresh.has(id) ||
        (typeof target === "object" && target.reportRevision !== this.#kind.target(name, id)?.reportRevision);
    });
    const known = { ...facts(fresh, canaries), uncounted: new Set(uncounted) };
    return nextRollout(withoutSoaks(record, await this.#reboots.among(record, known.target)), known);
  }

  /** `kubectl apply` writes one resource after another, so the labels of the canaries may follow the change. */
  #awaitsLabels({ startedAt }: RolloutRecord, nowMs: number): boolean {
    // The start lies ahead if the broker's clock has been set back.
    return this.#context.store.namespace !== undefined && Math.abs(nowMs - Date.parse(startedAt)) < KUBECTL_SETTLE_MS;
  }

  /** The index follows the devices' statuses, which do not show a new rollout yet. */
  #firstLook(name: string, { attempts, identity }: Change, stored: RolloutRecord | undefined): Unindexed {
    const kind = this.#kind;
    // If the same change starts over, the index may still list its devices under the attempt before.
    const placed = stored?.identity === identity ? listedIn(stored).places : [];
    const targets = (ids: Iterable<string>, limit: number) =>
      Iterator.from(ids).filter((id) => kind.target(name, id) !== undefined).take(limit).toArray();
    return {
      waiting: targets(Iterator.from(kind.reach(name)).take(WAVE_SIZE_MAX), FIRST_LOOK),
      taken: targets(new Set([...placed, ...kind.index.taken(attempts).take(WAVE_SIZE_MAX)]), WAVE_SIZE_MAX),
    };
  }

  #facts(resource: R, fresh: FreshTargets, unindexed: Unindexed, canaries?: Iterable<string>): RolloutFacts {
    const { fleet, time } = this.#context;
    const { name } = resource.metadata;
    const { index } = this.#kind;
    const change = this.#kind.change(resource);
    const attempts = [...new Set([...this.of(resource)?.attempted ?? [], ...change.attempts])];
    const nowMs = time.nowMs();
    const known = new Map(fresh);
    const target = (id: string) => {
      if (!known.has(id)) known.set(id, this.#kind.target(name, id));
      const found = known.get(id);
      return typeof found === "object" ? targetAfterStep(found, id, fleet, nowMs) : undefined;
    };
    // An unreadable canary may be a target, so it counts as one that is offline.
    const candidates = canaries && [...canaries].map((id) => [id, target(id)] as const)
      .filter(([id, found]) => found?.hasCanaryLabel ?? fresh.get(id) === "unreadable");
    const due = unindexed.waiting.filter((id) => target(id)?.stage === "due");
    return {
      nowMs,
      change,
      defaultSoakMs: defaultSoakMs(this.#kind.heartbeatIntervalMs()),
      candidates: candidates && new Map(candidates),
      isReturn: candidates !== undefined && unindexed !== NOBODY && this.#kind.isReturn(resource),
      target,
      retirement: (id) => fleet.device(id)?.device?.spec.retired,
      results: (identities, sinceMs) => index.results(name, identities, sinceMs, nowMs + CLOCK_STEP_MIN_MS),
      latestResultMs: index.latestResultMs,
      uncounted: new Set(),
      underWay: index.inLine(name, "underWay"),
      queued: index.inLine(name, "queued"),
      peers: index.survival.peers(name),
      cohorts: [
        ...index.cohorts(name, attempts),
        ...[...due, ...unindexed.taken].flatMap((id) => target(id)?.cohort ?? []),
      ],
      *inLine(cohort, line) {
        if (line === "ready") yield* index.waiting(name, cohort, "first");
        yield* line === "taken" ? unindexed.taken : due;
        yield* line === "taken" ? index.taken(attempts, { rollout: name, cohort }) : index.waiting(name, cohort, line);
      },
    };
  }

  /** Includes a device that was labeled just before the resource was applied, which the watch may not have reported. */
  async #possibleCanaries({ metadata }: R, { hold }: RolloutRecord): Promise<ReadonlySet<string>> {
    const { fleet, store } = this.#context;
    const ids = new Set(fleet.canaries);
    // On Kubernetes this lists the fleet, so a rollout that is already held waits for the watch instead.
    if (hold !== undefined) return ids;
    const span = { since: fleet.watchedVersion, notOlderThan: metadata.resourceVersion };
    await store.changes("Device", { ...span, cachedVersions: () => fleet.deviceVersions() }, (event) => {
      if (event.kind === "put" && isCanary(event.resource.metadata)) ids.add(event.resource.metadata.name);
    });
    return ids;
  }

  async #readTargets(name: string, ids: ReadonlySet<string>): Promise<FreshTargets> {
    const targets = new Map<string, Target | "unreadable" | undefined>();
    const unread = ids.values();
    const readOn = async () => {
      for (const id of unread) {
        try {
          targets.set(id, await this.#kind.readTarget(name, id));
        } catch (error) {
          if (!isFleetError(error) || !["E_STORE_MALFORMED", "E_GROUPS_MALFORMED"].includes(error.code)) throw error;
          targets.set(id, "unreadable");
        }
      }
    };
    await Promise.all(Array.from({ length: RECONCILE_CONCURRENCY }, readOn));
    return targets;
  }

  async #write(resource: R, record: RolloutRecord, revision: number | null): Promise<boolean> {
    const { log, time } = this.#context;
    const { name } = resource.metadata;
    const writtenAtMs = time.nowMs();
    // An operator with an old spec would replace the record of the new one.
    if (!isSameSpec(resource, await this.#kind.read(name))) return false;
    // Whatever the outcome, the next step reads the record again.
    this.#outdated.add(name);
    const result = await compareAndSet(await this.#bucket(), this.#key(name), documentBytes(record), revision);
    if (!result.ok && !wasObserved(result)) return false;
    const { hold, openedAt, rule } = record;
    const { noun } = this.#kind.change(resource);
    const before = this.of(resource);
    if (hold !== undefined) {
      if (hold.id !== before?.hold?.id) {
        log.warn(`${noun} held`, { [noun]: name, reason: hold.reason, detail: hold.message });
      }
    } else if (openedAt !== before?.openedAt) log.info(`${noun} goes on past its canaries`, { [noun]: name, rule });
    // Observe mode carries on as if it had written the record, to show the attempts that would follow.
    this.#cache(name, { record, revision: result.ok ? result.revision : revision, writtenAtMs, steppedMs: 0 });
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
    this.#context.malformed.report(this.#kind.bucket, this.#key(name), problem);
    return this.#cache(name, {
      record: value ?? undefined,
      revision,
      writtenAtMs: entry?.receivedAtMs ?? 0,
      steppedMs: 0,
    });
  }

  /** Also enqueues the devices whose gate may have changed. */
  #cache(name: string, stored: Stored): Stored {
    const [before, after] = [this.#stored.get(name)?.record, stored.record];
    this.#stored.set(name, stored);
    this.#recent.forget(name);
    if (after === undefined) return stored;
    const affected = [
      new Set(before?.inFlight).symmetricDifference(new Set(after.inFlight)),
      listedIn(after).places.symmetricDifference(before ? listedIn(before).places : new Set<string>()),
      before?.hold?.id === after.hold?.id ? [] : listedIn(after).places,
      [...before?.members ?? [], ...after.members].map(({ id }) => id),
      before && hasWorked(before.cohorts) !== hasWorked(after.cohorts) ? this.#kind.unfit?.(name) ?? [] : [],
    ];
    for (const ids of affected) for (const id of ids) this.#kind.enqueueDevice(id);
    const isNewStage = before === undefined || stageOf(before) !== stageOf(after);
    for (const id of isNewStage ? this.#kind.reach(name) : []) this.#kind.enqueueDevice(id, "low");
    return stored;
  }

  /** If the cached record has another revision, it is read again. */
  #isAt(name: string, revision: number | null): boolean {
    if ((this.#stored.get(name)?.revision ?? null) === revision) return true;
    this.#outdated.add(name);
    this.#kind.enqueue(name);
    return false;
  }

  async #get(name: string): Promise<BusEntry | null> {
    return await (await this.#bucket()).get(this.#key(name));
  }

  #key(name: string): string {
    return (this.#kind.keyPrefix ?? "") + name;
  }

  #bucket(): Promise<KvBucket> {
    return this.#context.bucket(this.#kind.bucket);
  }
}

/** Changes whenever the gate does for devices that the record does not list. */
function stageOf(record: RolloutRecord): string {
  const { releaseUid, identity, startedAt, rule, openedAt, hold, members, cohorts } = record;
  const open = cohorts?.filter(({ size }) => size === undefined).map(({ name }) => name) ?? "all";
  const isStopped = [hold !== undefined && members.length === 0, stopsAll(record), record.doubtedAt !== undefined];
  return [releaseUid, identity, startedAt, rule, openedAt, isStopped, open].join();
}
