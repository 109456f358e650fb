/**
 * Advances each rollout's stored record, which says which devices are allowed to install the change.
 *
 * The next record is first computed from cached data. If it differs from the current one, the relevant devices are
 * reread and it is computed again. A stale cache thus cannot resume a stopped rollout or let too many devices start.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import {
  isStable,
  type RolloutRecord,
  rolloutRecord,
  type RolloutStatus,
} from "../../contracts/rollouts/rollout_record.ts";
import {
  STABLE_VERSIONS_SCHEMA,
  type StableVersion,
  type StableVersions,
  stableVersions,
} from "../../contracts/history/stable_versions.ts";
import { FIRST_WAVE_SIZE } from "../../contracts/rollouts/wave_limits.ts";
import { takenUpgrade } from "../../fleet/releases/staged_release.ts";
import type { StagedResource } from "../../fleet/ports/resource_store.ts";
import { overdueAfterMs } from "../../fleet/rollout/attempt.ts";
import { retirementText } from "../../fleet/rollout/canaries.ts";
import type { Change, RolloutFacts, TakenChange } from "../../fleet/rollout/change.ts";
import { listedIn, placesOf } from "../../fleet/rollout/gate.ts";
import { outcomeOf, type RolloutOutcome } from "../../fleet/rollout/rollout_history.ts";
import { nextForgettingMs } from "../../fleet/rollout/crashes.ts";
import { holdRule } from "../../fleet/rollout/holds.ts";
import { currentRollout } from "../../fleet/rollout/recovery.ts";
import { isRolloutOf, nextRollout, rolloutSummary } from "../../fleet/rollout/rollout.ts";
import { nextStableVersions } from "../../fleet/rollout/stable.ts";
import { isCanary, isPresent, silenceOf, type Target, type Targets } from "../../fleet/rollout/target.ts";
import { OBSERVATION_MS } from "../../fleet/rollout/transitions.ts";
import { waitingFor } from "../../fleet/rollout/waiting_for.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { forEachConcurrently, soonest } from "../../lib/async.ts";
import type { OperatorContext } from "../controller/context.ts";
import { LOST_RACE_PAUSE_MS, type Priority, RECONCILE_CONCURRENCY } from "../runtime/work_queue.ts";
import { adjustRecordForClockStep } from "./after_step.ts";
import { SharedDocuments } from "./shared_documents.ts";

/**
 * The minimum time between two evaluations of a rollout, in ms. A shorter time stops a failing rollout sooner, but
 * costs more CPU in a busy fleet.
 */
const ROLLOUT_STEP_MS = 100;
/**
 * The pause between evaluations of a rollout is 1 ms per this many targets, because each evaluation looks at every
 * target. With 100,000 targets, that makes one evaluation a second.
 */
const TARGETS_PER_PAUSE_MS = 100;
/** The factor by which the pause between evaluations of a rollout grows once no device is waiting for its wave. */
const OPEN_PAUSE_FACTOR = 5;
/**
 * How long a new rollout on Kubernetes waits before it chooses its canaries, in ms. The same `kubectl apply` might
 * still be adding canary labels to devices.
 */
const KUBECTL_SETTLE_MS = 2_000;

export interface RolloutContext extends OperatorContext {
  readonly heartbeatIntervalMs: number;
  /** Whether the groups of every device have been looked up, so that the targets are known. */
  readonly hasSeenAll: () => boolean;
  /** Queues the named resource, so that {@link Rollouts.step} evaluates its rollout again. */
  readonly enqueue: (name: string) => void;
  /** Queues a device to be rechecked, because its permission to install the change might have changed. */
  readonly enqueueDevice: (id: string, priority?: Priority) => void;
}

/** The operations that the rollout logic needs from each kind of resource, such as a release or a deployment. */
export interface RolloutKind<R> {
  /** A rollout record's key in NATS is this prefix plus the resource's name. */
  readonly keyPrefix: string;
  /** The change that the resource asks for, or undefined if there is nothing to roll out. */
  change(resource: R): Change | undefined;
  /**
   * How to store the resource's stable versions, which are those that rolled out successfully. Absent for rollouts of
   * secrets and labels, which keep that information in their own record.
   */
  readonly versions?: {
    readonly keyPrefix: string;
    present(resource: R): StableVersion;
    /** Reconstructs the list of successfully rolled-out versions when no such list is stored. */
    rebuild(resource: R): Promise<StableVersion[]>;
    onOutcome(name: string, outcome: RolloutOutcome): void;
  };
  /**
   * Computes the state of each targeted device from the caches.
   *
   * @param polled Devices to recompute even if no event has marked them as changed. The rollout needs their latest
   * heartbeats, and a routine heartbeat triggers no event
   */
  targets(resource: R, polled: Iterable<string>): Promise<Targets>;
  /**
   * Reads the current state of one targeted device, and never answers from a lagging cache.
   *
   * @throws {FleetError} if the device or its groups cannot be read
   */
  readTarget(resource: R, deviceId: string): Promise<Target | undefined>;
  /** Lists the changes that a device has applied. Each is a change of containers, or of secrets and labels. */
  workloadsOn(deviceId: string): TakenChange[];
  /**
   * Whether the resource has a second, unfinished rollout, such as a deployment's rollout of secrets and labels. The
   * second rollout advances only when the main one is evaluated. So evaluations of the main rollout must not slow down,
   * even after it has succeeded.
   */
  hasOtherWork?(resource: R): boolean;
}

/** The result of a rollout's latest evaluation by {@link Rollouts.step}. */
interface Step {
  /** The resource's `metadata.generation` when its rollout was evaluated, or 0 to force another evaluation. */
  readonly generation: number;
  readonly nextMs: number;
  /**
   * The rollout's record after this evaluation. The next evaluation compares the old and new records to find the
   * devices to recheck.
   */
  readonly record: RolloutRecord;
  readonly gateState: string;
  readonly waitingFor: RolloutStatus["waitingFor"];
}

export class Rollouts<R extends StagedResource> {
  readonly records: SharedDocuments<RolloutRecord>;
  readonly stable: SharedDocuments<StableVersions> | undefined;
  readonly #context: RolloutContext;
  readonly #kind: RolloutKind<R>;
  readonly #steps = new Map<string, Step>();
  #hasSeenFleet = false;

  constructor(context: RolloutContext, kind: RolloutKind<R>) {
    const { enqueue } = this.#context = context;
    this.#kind = kind;
    this.records = new SharedDocuments(context, kind.keyPrefix, rolloutRecord, enqueue);
    this.stable = kind.versions && new SharedDocuments(context, kind.versions.keyPrefix, stableVersions, enqueue);
  }

  /** The resource's versions that have rolled out successfully. Undefined if no such list is stored yet. */
  stableOf({ metadata }: R): readonly StableVersion[] | undefined {
    const list = this.stable?.of(metadata.name);
    return list?.uid === resourceIdentity(metadata).uid ? list.versions : undefined;
  }

  /**
   * Stores the list of a resource's versions that have rolled out successfully.
   *
   * @returns false if this process has stale data, or another process wrote the list first
   */
  async writeStable(resource: R, versions: StableVersion[]): Promise<boolean> {
    const { uid } = resourceIdentity(resource.metadata);
    return await this.stable?.write(resource, { schema: STABLE_VERSIONS_SCHEMA, uid, versions }) ?? false;
  }

  /**
   * Returns the resource's rollout record. Undefined if there is none yet for the change that the spec now asks for.
   */
  of(resource: R): RolloutRecord | undefined {
    const [record, change] = [this.records.of(resource.metadata.name), this.#kind.change(resource)];
    return record !== undefined && change !== undefined && isRolloutOf(change, record) ? record : undefined;
  }

  /** Summarizes a rollout for the resource's status, including what it was waiting for when last evaluated. */
  summaryOf({ metadata }: R, record: RolloutRecord): RolloutStatus {
    return defined({ ...rolloutSummary(record), waitingFor: this.#steps.get(metadata.name)?.waitingFor });
  }

  /** Whether the rollout has been evaluated since the last edit of the spec, such as a user's approval to continue. */
  isCurrent(resource: R): boolean {
    const step = this.#steps.get(resource.metadata.name);
    return step?.generation === resource.metadata.generation && step.record === this.of(resource);
  }

  /**
   * Advances the rollout, unless it was evaluated too recently. Returns the ms until the next call is due, or null.
   *
   * @param afterwards Called only if the rollout was evaluated and its stored state is up to date
   */
  async step(resource: R, afterwards?: () => Promise<number | null>): Promise<number | null> {
    const { clock, statusWriteIntervalMs, time, time: { watchedSinceMs } } = this.#context;
    const { generation, name } = resource.metadata;
    const { versions } = this.#kind;
    await this.stable?.load(name);
    // Rebuild the list of stable versions if it is missing. Store it even if empty, to avoid rebuilding it again.
    const isMissing = versions !== undefined && this.stableOf(resource) === undefined;
    if (isMissing && !await this.writeStable(resource, await versions.rebuild(resource))) return LOST_RACE_PAUSE_MS;
    const { steppedMs, value: stored } = await this.records.load(name);
    const wanted = this.#kind.change(resource);
    if (wanted === undefined) return null;
    // After startup, wait until the groups of every device are known. Otherwise the rollout would mistake the first few
    // devices for all of its targets.
    this.#hasSeenFleet ||= this.#context.hasSeenAll();
    if (!this.#hasSeenFleet) return ROLLOUT_STEP_MS;
    const waitMs = (this.#steps.get(name)?.nextMs ?? 0) - clock.monotonicMs();
    if (waitMs > 0 && this.#steps.get(name)?.generation === generation) return waitMs;

    const present = versions?.present(resource);
    const isKnown = this.stableOf(resource)?.some(({ digest }) => digest === present?.digest) ?? false;
    const change = { ...wanted, isStable: isKnown };
    const targets = await this.#kind.targets(resource, polledIn(stored));
    const nowMs = time.nowMs();
    const before = adjustRecordForClockStep(currentRollout(stored, { change, targets, nowMs }), steppedMs, nowMs);
    const facts = this.#facts(change, targets, before, nowMs);
    const guess = nextRollout(before, facts);
    const next = sameJson(guess, stored) ? stored : await this.#confirmStep(resource, before, guess, facts);
    const isStored = next !== undefined &&
      (sameJson(next, stored) || (await time.confirm(watchedSinceMs) && await this.records.write(resource, next)));
    const record = this.of(resource);
    if (record === undefined) return LOST_RACE_PAUSE_MS;
    const isDone = isStored && (present === undefined || await this.#followStable(resource, present, record));
    if (isStored) versions?.onOutcome(name, outcomeOf(record, facts));
    const gateState = gateStateOf(record, this.stableOf(resource));
    this.#announce(name, change, { record, gateState }, targets);

    // Evaluate the rollout less often while `inFlight` lists installing devices. That list changes constantly, and each
    // evaluation would write it to NATS again.
    const pollMs = Math.max(statusWriteIntervalMs, ROLLOUT_STEP_MS);
    const shortestMs = record.inFlight.length > 0 ? pollMs : ROLLOUT_STEP_MS;
    // Evaluate succeeded rollouts less often: with N rollouts, each waits N times as long. Together they then use no
    // more CPU than a single rollout.
    const sharers = record.phase === "Succeeded" ? this.#steps.size : 1;
    const isAwaited = record.cohorts?.some(({ size }) => size !== undefined);
    const factor = this.#kind.hasOtherWork?.(resource) ? 1 : Math.max(sharers, isAwaited ? 1 : OPEN_PAUSE_FACTOR);
    const nextMs = clock.monotonicMs() + Math.max(shortestMs, factor * targets.size / TARGETS_PER_PAUSE_MS);
    const awaited = waitingFor(record, facts);
    this.#steps.set(name, { generation: isDone ? generation : 0, nextMs, record, gateState, waitingFor: awaited });
    if (!isDone) return LOST_RACE_PAUSE_MS;
    // Set a timer for when a routinely switched-off device is due back, because no event fires if it stays offline.
    const dueBack = awaited?.find(({ reason }) => reason === "OffAsUsual")?.until;
    const dueBackMs = dueBack === undefined ? null : Date.parse(dueBack) - nowMs;
    return soonest(
      nextStepMs(record, facts, pollMs),
      dueBackMs,
      nextOverdueRebootMs(facts),
      nextForgettingMs(record, targets, nowMs),
      await afterwards?.() ?? null,
    );
  }

  /**
   * Updates the list of stable (successfully rolled-out) versions with the rollout's outcome.
   *
   * @returns false if this process has stale data, or another process wrote the list first
   */
  async #followStable(resource: R, present: StableVersion, record: RolloutRecord): Promise<boolean> {
    const versions = this.stableOf(resource) ?? [];
    const next = nextStableVersions(versions, present, record);
    if (sameJson(next, versions)) return true;
    return await this.records.matchesBucket(resource.metadata.name, true) && await this.writeStable(resource, next);
  }

  /** Deletes the rollout record and the list of stable versions of a resource that is gone. */
  async remove(kind: R["kind"], name: string): Promise<void> {
    this.#steps.delete(name);
    await this.records.remove(kind, name);
    await this.stable?.remove(kind, name);
  }

  #facts(change: Change, targets: Targets, record: RolloutRecord, nowMs: number): RolloutFacts {
    const { fleet, store } = this.#context;
    return {
      nowMs,
      change,
      targets,
      *others() {
        for (const id of fleet.deviceIds) {
          const device = targets.has(id) || listedIn(record).taken.has(id) ? undefined : fleet.device(id)?.device;
          if (device?.status) yield silenceOf(device.metadata, device.status);
        }
      },
      changesOn: (id) => [...takenUpgrade(fleet.device(id)?.device?.status), ...this.#kind.workloadsOn(id)],
      overdueMs: overdueAfterMs(this.#context.heartbeatIntervalMs),
      retirement: (id) => retirementText(fleet.device(id)?.device?.spec.retired),
      // `kubectl apply` writes one resource after another, so canary labels may arrive just after the rollout starts.
      // `Math.abs` keeps the wait short if the broker's clock has been set back since `startedAt`.
      awaitsLabels: store.id.kind === "kubernetes" &&
        Math.abs(nowMs - Date.parse(record.startedAt)) < KUBECTL_SETTLE_MS,
    };
  }

  /**
   * Double-checks `guess`, the rollout's next state according to cached data. Rereads the relevant devices and computes
   * the state again. Returns undefined if the cache is too stale to decide whether the rollout must stop.
   */
  async #confirmStep(resource: R, before: RolloutRecord, guess: RolloutRecord, facts: RolloutFacts) {
    const witnesses = [before, guess].flatMap(({ hold }) => hold?.device ?? []);
    const kept = new Set(guess.cohorts?.flatMap(placesOf));
    const limited = new Set(guess.cohorts?.filter(({ size }) => size !== undefined).map(({ name }) => name));
    const freedSlots = before.inFlight.filter((id) => !listedIn(guess).inFlight.has(id));
    const isChoosing = before.phase === "Starting" &&
      (guess.phase !== "Starting" || before.hold?.id !== guess.hold?.id);
    const judgesStarted = before.hold?.id !== guess.hold?.id || holdRule(before.hold)?.source === "waves";
    const ids = new Set([
      ...witnesses,
      ...soakingIn(before),
      ...soakingIn(guess),
      ...freedSlots,
      ...judgesStarted ? before.cohorts?.flatMap(({ started }) => started) ?? [] : [],
      ...before.cohorts?.filter(({ name }) => limited.has(name)).flatMap(placesOf).filter((id) => !kept.has(id)) ?? [],
      ...isChoosing ? await this.#possibleCanaries(resource) : [],
    ]);
    if (ids.size === 0) return guess;
    const { targets, unreadable } = await this.#rereadTargets(resource, facts.targets, ids);
    const differs = (id: string, ...members: (keyof Target)[]) =>
      members.some((member) => targets.get(id)?.[member] !== facts.targets.get(id)?.[member]);
    // A rollout that is held (stopped) because of many devices' reports names one of those devices, the witness. If a
    // fresh read of a witness differs from the cache, the cache is stale, so make no decision now. Reports older than
    // the witness's need no check, because every process receives reports in the same order.
    const isAnalyzed = [before, guess].some(({ hold }) => holdRule(hold)?.source === "analysis");
    if (isAnalyzed && witnesses.some((id) => differs(id, "stage", "fault", "isOnline"))) return undefined;
    for (const id of freedSlots.filter((id) => differs(id, "reportRevision"))) {
      const target = targets.get(id);
      if (target !== undefined) targets.set(id, { ...target, slot: "uses" });
    }
    return nextRollout(before, { ...facts, targets, unreadable });
  }

  /**
   * Returns the ids of devices with the canary label. Also reads recent changes from the store, because the cache may
   * not show a label that was added a moment ago.
   */
  async #possibleCanaries({ metadata }: R): Promise<ReadonlySet<string>> {
    const { fleet, store } = this.#context;
    const ids = new Set(fleet.canaries);
    const span = { since: fleet.watchedVersion, notOlderThan: metadata.resourceVersion };
    await store.changes("Device", { ...span, cachedVersions: () => fleet.deviceVersions() }, (event) => {
      if (event.kind === "put" && isCanary(event.resource.metadata)) ids.add(event.resource.metadata.name);
    });
    return ids;
  }

  async #rereadTargets(resource: R, cached: Targets, ids: ReadonlySet<string>) {
    const targets = new Map(cached);
    const unreadable: string[] = [];
    await forEachConcurrently(ids, RECONCILE_CONCURRENCY, async (id) => {
      try {
        const target = await this.#kind.readTarget(resource, id);
        if (target === undefined) targets.delete(id);
        else targets.set(id, target);
      } catch (error) {
        if (!isFleetError(error) || !["E_STORE_MALFORMED", "E_GROUPS_MALFORMED"].includes(error.code)) throw error;
        unreadable.push(id);
      }
    });
    return { targets, unreadable };
  }

  /**
   * Enqueues the devices that may have gained or lost permission to start the change. This includes changes that
   * another operator process made to the rollout.
   */
  #announce(name: string, { noun }: Change, step: Pick<Step, "record" | "gateState">, targets: Targets): void {
    const [last, after] = [this.#steps.get(name), step.record];
    const before = last?.record;
    if (last?.gateState !== step.gateState) { for (const id of targets.keys()) this.#context.enqueueDevice(id, "low"); }
    if (before === after) return;
    const { hold, phase } = after;
    if (hold !== undefined && hold.id !== before?.hold?.id) {
      this.#context.log.warn(`${noun} held`, { [noun]: name, reason: hold.reason, detail: hold.message });
    } else if (before !== undefined && phase !== before.phase) {
      this.#context.log.info(`${noun} goes on`, { [noun]: name, phase });
    }

    const { admitted, inFlight, members } = listedIn(after);
    // Treat a missing previous record as empty, so that the first wave's devices count as changed. They are then queued
    // ahead of the rest of the fleet, which was queued at low priority above.
    const was = listedIn(before ?? { ...after, cohorts: [], inFlight: [], members: [] });
    const affected = [
      inFlight.symmetricDifference(was.inFlight),
      members.symmetricDifference(was.members),
      before?.hold?.id === hold?.id ? admitted.symmetricDifference(was.admitted) : admitted.union(was.admitted),
    ];
    for (const ids of affected) for (const id of ids) this.#context.enqueueDevice(id);
  }
}

function soakingIn({ cohorts = [], members }: RolloutRecord): string[] {
  return [...members, ...cohorts.flatMap(({ soaks }) => soaks)].map(({ id }) => id);
}

/**
 * Lists the devices whose heartbeats a rollout polls: the canaries, any first wave in progress, and the first devices
 * to succeed in each cohort. They must still be reporting before the change goes to more devices.
 */
function polledIn(record: RolloutRecord | undefined): string[] {
  const soaking = record?.cohorts?.flatMap(({ started, wave }) => wave === 1 ? started : []) ?? [];
  const first = record?.cohorts?.flatMap(({ succeeded }) => succeeded.slice(0, FIRST_WAVE_SIZE)) ?? [];
  return [...record?.members.map(({ id }) => id) ?? [], ...soaking, ...first];
}

/** How many ms to wait before evaluating the rollout again. Null if it needs no timer and can wait for an event. */
function nextStepMs(record: RolloutRecord, { awaitsLabels, nowMs, overdueMs, targets }: RolloutFacts, pollMs: number) {
  const { cohorts = [], doubtedAt, hold, soaking, stableAt } = record;
  const isSoaking = soaking !== undefined || record.phase === "Canaries" || cohorts.some(({ passedAt }) => passedAt);
  if (awaitsLabels || doubtedAt !== undefined || (isSoaking && hold === undefined)) return pollMs;
  // Keep polling, because no event fires when a device becomes overdue or sends a routine heartbeat. Such a heartbeat
  // can complete the device's soak, and so let a held rollout continue.
  const isAwaited = targets.values().some((target) =>
    isPresent(target) && (target.stage === "due" || target.deferral !== undefined)
  );
  const maySoak = record.phase === "Waves" && soakingIn(record).length > 0;
  if (isAwaited || maySoak || hold !== undefined) return Math.max(pollMs, overdueMs / 3);
  return record.phase === "Observing" ? Math.max(overdueMs, Date.parse(stableAt ?? "") + OBSERVATION_MS - nowMs) : null;
}

/** The ms until the next ordered reboot is overdue, or null. No event fires if the device stays offline. */
function nextOverdueRebootMs({ nowMs, targets }: RolloutFacts): number | null {
  let firstMs = Infinity;
  for (const { rebootDueMs = -Infinity } of targets.values()) {
    if (rebootDueMs > nowMs) firstMs = Math.min(firstMs, rebootDueMs);
  }
  return firstMs === Infinity ? null : firstMs - nowMs;
}

/**
 * Returns a fingerprint of the rollout state that affects all devices, such as whether the rollout has stopped and
 * which version waiting devices run. When the fingerprint changes, the operator rechecks every targeted device.
 */
function gateStateOf(record: RolloutRecord, stable: readonly StableVersion[] = []): string {
  const { releaseUid, identity, startedAt, rule, openedAt, hold, members, cohorts, round } = record;
  const open = cohorts?.filter(({ size }) => size === undefined).map(({ name }) => name) ?? "all";
  const stops = members.length === 0 ? holdRule(hold)?.stops : holdRule(hold)?.stops === "all";
  const workloads = stable.flatMap(({ digest, podmanV0 }) => podmanV0 ? digest : []);
  const interim = round === undefined ? workloads : isStable(record);
  const pauses = [record.doubtedAt, record.awaitsOverdue];
  return [releaseUid, identity, startedAt, rule, openedAt, stops, pauses, open, interim].join();
}
