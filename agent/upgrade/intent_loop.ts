/**
 * The one loop that takes upgrade intents from NATS to the updater, for agent upgrades and system upgrades alike.
 *
 * {@link IntentLoop} polls the updater and passes its state to one {@link IntentReconciler} per kind of upgrade, which
 * publishes that state and then rejects, defers or sends each intent in its {@link IntentCache}. Every pass starts
 * from the current state, so nothing is lost to an outage, a restart or a reboot.
 * When nothing is left to do, the loop polls rarely and has the updater tell it of a change.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import type { DeferredIntent } from "../../contracts/device.ts";
import { errorText, type FailureClass, isFleetError } from "../../contracts/errors.ts";
import type { UpdaterState } from "../../contracts/updater_protocol.ts";
import { WakeUp } from "../../lib/async.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { Bus, BusEntry, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import { type AgentBounds, NATS_RETRY } from "../config.ts";
import type { Rereads } from "../reporting/rereads.ts";
import { type Deferral, DEFERRALS, type UpdaterClient, type UpdaterMonitor } from "./updater_client.ts";

/** At rest the loop polls this many times less often: once a minute, for faults that nothing announces. */
const REST_FACTOR = 12;

interface IntentHeader {
  /** Equal for intents that stand for the same attempt. */
  readonly identity: string;
  readonly attemptId: string | undefined;
  readonly revision: number;
}

export interface ValidIntent<Attempt> extends IntentHeader {
  readonly kind: "attempt";
  readonly attempt: Attempt;
  /** As received, including unknown fields: this is what is hashed and forwarded. */
  readonly document: unknown;
  readonly digest: string;
}

interface InvalidIntent<Reason> extends IntentHeader {
  readonly kind: "invalid";
  readonly reason: Reason;
  readonly error: string;
  /** Undefined if the value is not JSON. */
  readonly digest: string | undefined;
}

export type Intent<Attempt, Reason> = ValidIntent<Attempt> | InvalidIntent<Reason>;

/** Why an intent is answered with `failed` without having run. */
export interface Rejection<Reason> {
  readonly reason: Reason;
  readonly failureClass: FailureClass;
  readonly error: string;
  readonly detail?: string | undefined;
}

export type Decision<Attempt, Reason> =
  /** The updater already has the attempt. */
  | { readonly kind: "known" }
  /** Its final status is already in NATS. */
  | { readonly kind: "answered" }
  | { readonly kind: "reject"; readonly rejection: Rejection<Reason> }
  | Deferral
  | { readonly kind: "forward"; readonly intent: ValidIntent<Attempt> };

interface IntentLoopOptions {
  /** In order of priority: a heartbeat has room for only one deferred intent. */
  readonly reconcilers: readonly IntentReconciler<unknown, string>[];
  readonly updater: UpdaterMonitor;
  readonly bounds: AgentBounds;
  readonly clock: Clock;
  /** Called when the deferred intent, or the updater's summary or hold, has changed. */
  readonly onChange: () => void;
  readonly onProgress: () => void;
}

export class IntentLoop {
  readonly #options: IntentLoopOptions;
  readonly #wakeUp: WakeUp;
  #isWatching = false;
  #nextWatchMs = -Infinity;

  constructor(options: IntentLoopOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
  }

  get deferred(): DeferredIntent | undefined {
    return this.#options.reconcilers.find(({ deferred }) => deferred !== undefined)?.deferred;
  }

  wake(): void {
    this.#wakeUp.wake();
  }

  /** The server has lost data, so statuses are reread and intents listed again. */
  invalidate(): void {
    for (const reconciler of this.#options.reconcilers) {
      reconciler.invalidate();
      reconciler.intents.informer.relist();
    }
    this.wake();
  }

  /** Aborting abandons a request in flight; the updater carries on with it. */
  async run(signal: AbortSignal): Promise<void> {
    const { reconcilers } = this.#options;
    const polling = this.#poll(signal).catch((error) => {
      if (!signal.aborted) throw error;
    });
    await Promise.all([polling, ...reconcilers.map(({ intents }) => intents.informer.run(signal))]);
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const { bounds, onChange, reconcilers, onProgress, updater } = this.#options;
    let busy = false;
    let reported = "";
    while (!signal.aborted) {
      onProgress();
      const state = await updater.poll(signal);
      if (busy && state?.busy === false) reconcilers.forEach((reconciler) => reconciler.onUpdaterIdle());
      busy = state?.busy ?? busy;
      const settled = await Promise.all(reconcilers.map((reconciler) => reconciler.reconcile(state, signal)));
      const report = JSON.stringify([this.deferred, updater.summary, updater.hold]);
      if (report !== reported) onChange();
      reported = report;
      onProgress();
      let pauseMs = bounds.updaterPollIdleMs;
      if (busy || reconcilers.some(({ isActive }) => isActive)) pauseMs = bounds.updaterPollActiveMs;
      else if (state !== null && settled.every(Boolean) && this.#watch(signal)) pauseMs = this.#restMs;
      await this.#wakeUp.pause(pauseMs, signal);
    }
  }

  get #restMs(): number {
    const { loopStallMs, updaterPollIdleMs } = this.#options.bounds;
    return Math.min(REST_FACTOR * updaterPollIdleMs, loopStallMs / 2);
  }

  /**
   * Asks the updater to wake the loop. An older one does so at once, so it is asked only now and then.
   *
   * @returns whether such a request is open
   */
  #watch(signal: AbortSignal): boolean {
    const { clock, updater } = this.#options;
    if (this.#isWatching || clock.monotonicMs() < this.#nextWatchMs) return this.#isWatching;
    this.#isWatching = true;
    this.#nextWatchMs = clock.monotonicMs() + this.#restMs;
    void updater.untilChange(signal).then(() => {
      this.#isWatching = false;
      this.wake();
    });
    return true;
  }
}

export interface ReconcilerOptions {
  readonly deviceId: string;
  readonly bounds: AgentBounds;
  readonly bus: Pick<Bus, "bucket" | "connected" | "clockSkewMs">;
  readonly client: UpdaterClient;
  readonly rereads: Rereads;
  readonly clock: Clock;
  readonly log: Logger;
  /** False before READY: the loop also runs while the agent waits for Podman. Default true. */
  readonly isReady?: () => boolean;
  /** Wakes the loop. */
  readonly wake: () => void;
}

/** What both kinds of upgrade do with their intents. A subclass supplies the rules and the statuses. */
export abstract class IntentReconciler<Attempt, Reason> {
  readonly intents: IntentCache<Intent<Attempt, Reason>>;
  readonly #options: ReconcilerOptions;
  /** By identity: why each intent was last deferred. */
  readonly #deferrals = new Map<string, Deferral>();
  /** By identity: attempts that the updater turned down for now. */
  readonly #holdOffs = new Map<string, Deferral & { readonly untilMs: number }>();
  #deferred: DeferredIntent | undefined;
  #pausedUntilMs = -Infinity;

  constructor(source: IntentSource<Intent<Attempt, Reason>>, options: ReconcilerOptions) {
    this.intents = new IntentCache(source, options);
    this.#options = options;
  }

  /** Whether the updater should be polled at the fast rate even though it is not busy. */
  abstract get isActive(): boolean;
  /** Drops the statuses cached from NATS. */
  abstract invalidate(): void;
  /** Publishes what the updater has reported. @returns false if nothing may be decided in this pass */
  protected abstract publish(state: UpdaterState | null): Promise<boolean>;
  protected abstract decide(
    intent: Intent<Attempt, Reason>,
    state: UpdaterState | null,
    lastDeferral: Deferral | undefined,
  ): Promise<Decision<Attempt, Reason>>;
  protected abstract reject(intent: Intent<Attempt, Reason>, rejection: Rejection<Reason>): Promise<unknown>;
  /** Sends the attempt, and calls {@link holdOff} if the updater turns it down for now. */
  protected abstract send(intent: ValidIntent<Attempt>, signal: AbortSignal): Promise<void>;

  /** The oldest deferred intent, which is the next to run. */
  get deferred(): DeferredIntent | undefined {
    return this.#deferred;
  }

  protected get isReady(): boolean {
    return this.#options.isReady?.() ?? true;
  }

  /** The updater has finished an attempt, so whatever it turned down is worth sending again. */
  onUpdaterIdle(): void {
    this.#holdOffs.clear();
  }

  /**
   * One pass. A NATS error pauses this kind of upgrade only. `state` is null while the updater is unreachable.
   *
   * @returns whether nothing is left to do until an intent or the updater's state changes
   */
  async reconcile(state: UpdaterState | null, signal: AbortSignal): Promise<boolean> {
    const { bounds, bus, clock, log } = this.#options;
    const { bucket } = this.intents;
    if (!bus.connected || clock.monotonicMs() < this.#pausedUntilMs) return false;
    try {
      const isSettled = await this.publish(state) && await this.#handleIntents(state, signal);
      log.state(`${bucket} status`, "upgrade status is up to date", { bucket }, "debug");
      return isSettled && this.isReady && this.intents.informer.hasSynced;
    } catch (error) {
      if (signal.aborted) return false;
      if (!isFleetError(error)) throw error;
      this.#pausedUntilMs = clock.monotonicMs() + bounds.updaterPollIdleMs;
      log.state(`${bucket} status`, "cannot publish the upgrade status", { bucket, error: errorText(error) }, "warn");
      return false;
    }
  }

  protected holdOff({ identity }: IntentHeader, deferral: Deferral): void {
    const { bounds, clock } = this.#options;
    this.#holdOffs.set(identity, { ...deferral, untilMs: clock.monotonicMs() + bounds.intentRecheckMs });
  }

  #heldOff({ identity }: IntentHeader): Deferral | undefined {
    const holdOff = this.#holdOffs.get(identity);
    return holdOff !== undefined && this.#options.clock.monotonicMs() < holdOff.untilMs ? holdOff : undefined;
  }

  /** @returns whether every intent had been dealt with before */
  async #handleIntents(state: UpdaterState | null, signal: AbortSignal): Promise<boolean> {
    const intents = this.intents.all;
    const present = new Set(intents.map(({ identity }) => identity));
    for (const map of [this.#deferrals, this.#holdOffs]) {
      for (const identity of map.keys()) if (!present.has(identity)) map.delete(identity);
    }
    let hasSent = false;
    let hasDeferred = false;
    let isSettled = true;
    for (const intent of intents) {
      const decision = await this.decide(intent, state, this.#deferrals.get(intent.identity));
      isSettled &&= decision.kind === "known" || decision.kind === "answered";
      let deferral = decision.kind === "defer" ? decision : undefined;
      if (decision.kind === "reject") await this.reject(intent, decision.rejection);
      if (decision.kind === "forward") {
        // One request per pass: `state` is stale after it.
        deferral = this.#heldOff(intent) ?? (hasSent ? DEFERRALS.busy : undefined);
        if (deferral === undefined && await this.intents.confirm(intent)) {
          hasSent = true;
          await this.send(decision.intent, signal);
          deferral = this.#heldOff(intent);
        }
      }
      if (deferral === undefined) continue;
      this.#deferrals.set(intent.identity, deferral);
      if (!hasDeferred) this.#report(intent, deferral);
      hasDeferred = true;
    }
    if (!hasDeferred) this.#deferred = undefined;
    return isSettled;
  }

  #report({ attemptId, revision }: IntentHeader, { reason, detail }: Deferral): void {
    const { clock, log } = this.#options;
    const { bucket } = this.intents;
    log.state(bucket, "intent deferred", { bucket, attemptId, revision, reason, detail });
    if (attemptId === undefined) this.#deferred = undefined;
    else if (this.#deferred?.attemptId !== attemptId || this.#deferred.reason !== reason) {
      this.#deferred = { attemptId, reason, since: new Date(clock.nowMs()).toISOString() };
    }
  }
}

/** Where one kind of intent is stored. */
export interface IntentSource<I> {
  readonly bucket: BucketName;
  readonly bind: () => Promise<KvBucket>;
  readonly filter: string;
  /** Further intents are skipped until there is room. */
  readonly maxIntents: number;
  /** Returns null for a key that cannot hold an intent. */
  readonly read: (entry: BusEntry) => I | null;
}

/** This device's intents of one kind. */
export class IntentCache<I extends IntentHeader> {
  readonly bucket: BucketName;
  readonly informer: Informer<BusEntry>;
  readonly #source: IntentSource<I>;
  readonly #log: Logger;
  readonly #intents = new Map<string, I>();
  #events = 0;
  #hasSkipped = false;

  constructor(source: IntentSource<I>, { clock, log, wake }: Pick<ReconcilerOptions, "clock" | "log" | "wake">) {
    this.bucket = source.bucket;
    this.#source = source;
    this.#log = log;
    const changed = () => {
      this.#events++;
      wake();
    };
    this.informer = new Informer(bucketSource(source.bucket, source.bind, source.filter), {
      cachedKeys: () => new Set(this.#intents.keys()),
      onPut: (entry) => {
        this.#put(entry);
        changed();
      },
      onDelete: (key) => {
        this.#delete(key);
        changed();
      },
      onCurrent: changed,
    }, { retry: NATS_RETRY, clock, log });
  }

  /** Oldest first. */
  get all(): I[] {
    return [...this.#intents.values()].sort((one, other) => one.revision - other.revision);
  }

  /** Reads a key directly, without waiting for the informer. @throws {FleetError} `E_BUS_*` */
  async refresh(key: string): Promise<void> {
    const before = this.#events;
    const entry = await (await this.#source.bind()).get(key);
    // Whatever the informer delivered meanwhile is at least as new.
    if (this.#events !== before) return;
    // The answer may come from a replica that lags, and only a new listing would deliver the intent again.
    if ((entry?.revision ?? 0) < (this.#intents.get(key)?.revision ?? 0)) this.informer.relist();
    if (entry === null) this.#delete(key);
    else this.#put(entry);
  }

  /**
   * The second read before sending: after an outage, the informer is the last to learn that an intent was withdrawn.
   * The cache is left alone, so that a lagging replica cannot undo what the informer delivered.
   *
   * @throws {FleetError} `E_BUS_*`
   */
  async confirm({ attemptId, identity, revision }: I): Promise<boolean> {
    const { bind, bucket } = this.#source;
    const [key] = [...this.#intents].find(([, intent]) => intent.identity === identity) ?? [];
    if (key !== undefined && (await (await bind()).get(key))?.revision === revision) return true;
    this.#log.state(`${bucket} confirm`, "intent not sent: withdrawn or replaced", { bucket, attemptId, revision });
    return false;
  }

  #put(entry: BusEntry): void {
    const { bucket, maxIntents, read } = this.#source;
    const { key } = entry;
    if (!this.#intents.has(key) && this.#intents.size >= maxIntents) {
      this.#hasSkipped = true;
      return this.#log.state(`${bucket} full`, "too many intents, skipping one", { bucket, key, maxIntents }, "warn");
    }
    const intent = read(entry);
    if (intent === null) this.#log.state(`${bucket} key`, "ignoring an invalid intent key", { bucket, key }, "warn");
    else this.#intents.set(key, intent);
  }

  #delete(key: string): void {
    if (!this.#intents.delete(key) || !this.#hasSkipped) return;
    this.#hasSkipped = false;
    this.informer.relist();
  }
}
