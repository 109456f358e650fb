/**
 * Passes upgrade requests, called *intents*, from NATS to the updater. One loop handles both agent upgrades and system
 * upgrades.
 *
 * {@link IntentLoop} polls the updater and passes its state to one {@link IntentReconciler} per kind of upgrade. The
 * reconciler publishes that state, and then rejects, defers or sends each intent in its {@link IntentCache}. Every
 * iteration starts from the current state, so nothing is lost to an outage, a restart or a reboot.
 *
 * When nothing is left to do, the loop polls rarely, and asks the updater to notify it of changes.
 *
 * @module
 */
import type { DeferredIntent } from "../../contracts/devices/device.ts";
import { errorText, type FailureClass, isFleetError } from "../../contracts/core/errors.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import { WakeUp } from "../../lib/async.ts";
import type { Bus } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { AgentBounds } from "../config.ts";
import type { Rereads } from "../reporting/rereads.ts";
import type { Admission, OrderGuard } from "../reporting/rewind_guard.ts";
import { IntentCache, type IntentCacheOptions, type IntentHeader, type IntentSource } from "./intent_cache.ts";
import { type Deferral, DEFERRALS, type UpdaterClient, type UpdaterMonitor } from "./updater_client.ts";

/**
 * The factor by which the poll interval grows while the updater notifies the agent of state changes. The agent still
 * polls once a minute, to catch faults that cause no notification.
 */
const REST_FACTOR = 12;

export interface ValidIntent<Attempt> extends IntentHeader {
  readonly kind: "attempt";
  readonly attempt: Attempt;
  /** The upgrade request as received, including unknown fields. The agent hashes and forwards this form. */
  readonly document: unknown;
  readonly digest: string;
}

interface InvalidIntent<Reason> extends IntentHeader {
  readonly kind: "invalid";
  readonly reason: Reason;
  readonly error: string;
  /** The digest of the document. Undefined if the value is not JSON. */
  readonly digest: string | undefined;
}

export type Intent<Attempt, Reason> = ValidIntent<Attempt> | InvalidIntent<Reason>;

/** Why the agent refuses an upgrade request. The upgrade is reported as `failed` and never starts. */
export interface Rejection<Reason> {
  readonly reason: Reason;
  readonly failureClass: FailureClass;
  readonly error: string;
  readonly detail?: string | undefined;
}

export type Decision<Attempt, Reason> =
  /** The updater has already received this upgrade attempt. */
  | { readonly kind: "known" }
  /** The attempt's final status is already in NATS. */
  | { readonly kind: "answered" }
  | { readonly kind: "reject"; readonly rejection: Rejection<Reason> }
  | Deferral
  | { readonly kind: "forward"; readonly intent: ValidIntent<Attempt> };

interface IntentLoopOptions {
  /**
   * One handler per kind of upgrade, highest priority first. The order decides which waiting upgrade the heartbeat
   * reports, because it can report only one.
   */
  readonly reconcilers: readonly IntentReconciler<unknown, string>[];
  readonly updater: UpdaterMonitor;
  readonly bounds: AgentBounds;
  readonly clock: Clock;
  /**
   * Called when one of these changes: the waiting upgrade, the updater's version or capabilities, or whether the device
   * is on hold.
   */
  readonly onChange: () => void;
  readonly onProgress: () => void;
}

export class IntentLoop {
  readonly #options: IntentLoopOptions;
  readonly #wakeUp: WakeUp;
  /** Whether the updater was busy when it last answered a poll. */
  #isBusy = false;
  #isWatching = false;
  #nextWatchMs = -Infinity;

  constructor(options: IntentLoopOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
  }

  get deferred(): DeferredIntent | undefined {
    return this.#options.reconcilers.find(({ deferred }) => deferred !== undefined)?.deferred;
  }

  /** Whether an agent upgrade or a system upgrade is under way. */
  get isActive(): boolean {
    return this.#isBusy || this.#options.reconcilers.some(({ isActive }) => isActive);
  }

  wake(): void {
    this.#wakeUp.wake();
  }

  /** Makes the loop reread all upgrade requests and statuses from NATS. Called after the server has lost data. */
  invalidate(): void {
    for (const reconciler of this.#options.reconcilers) {
      reconciler.invalidate();
      reconciler.intents.informer.relist();
    }
    this.wake();
  }

  /**
   * Runs the upgrade loop until the signal aborts. The agent then stops waiting for an answer to any request that it
   * has sent, but the updater still carries the request out.
   */
  async run(signal: AbortSignal): Promise<void> {
    const { reconcilers } = this.#options;
    const polling = this.#poll(signal).catch((error) => {
      if (!signal.aborted) throw error;
    });
    await Promise.all([polling, ...reconcilers.map(({ intents }) => intents.informer.run(signal))]);
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const { bounds, onChange, reconcilers, onProgress, updater } = this.#options;
    let reported = "";
    while (!signal.aborted) {
      onProgress();
      const state = await updater.poll(signal);
      if (this.#isBusy && state?.busy === false) reconcilers.forEach((reconciler) => reconciler.onUpdaterIdle());
      this.#isBusy = state?.busy ?? this.#isBusy;
      const settled = await Promise.all(reconcilers.map((reconciler) => reconciler.reconcile(state, signal)));
      const report = JSON.stringify([this.deferred, updater.summary, updater.hold]);
      if (report !== reported) onChange();
      reported = report;
      onProgress();
      let pauseMs = bounds.updaterPollIdleMs;
      if (this.isActive) pauseMs = bounds.updaterPollActiveMs;
      else if (state !== null && settled.every(Boolean) && this.#watch(signal)) pauseMs = this.#restMs;
      await this.#wakeUp.pause(pauseMs, signal);
    }
  }

  get #restMs(): number {
    const { loopStallMs, updaterPollIdleMs } = this.#options.bounds;
    return Math.min(REST_FACTOR * updaterPollIdleMs, loopStallMs / 2);
  }

  /**
   * Sends the updater a long-poll request, which wakes the loop when the updater's state changes. An older updater has
   * no long polling and answers at once. The requests are therefore rate-limited, or the loop would spin.
   *
   * @returns whether such a request is waiting for its answer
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

export interface ReconcilerOptions extends IntentCacheOptions {
  readonly deviceId: string;
  readonly bounds: AgentBounds;
  readonly bus: Pick<Bus, "bucket" | "connected" | "clockSkewMs">;
  readonly client: UpdaterClient;
  readonly rereads: Rereads;
  readonly guard: OrderGuard;
  /**
   * Whether the agent's startup has got far enough to handle upgrades. The loop also runs before that, while the agent
   * waits for Podman. Default true.
   */
  readonly isReady?: () => boolean;
}

/**
 * The base class that handles intents (upgrade requests) for both agent upgrades and system upgrades. Each subclass
 * decides when its upgrades can run, and publishes their statuses.
 */
export abstract class IntentReconciler<Attempt, Reason> {
  readonly intents: IntentCache<Intent<Attempt, Reason>>;
  readonly #options: ReconcilerOptions;
  /** The latest reason why each requested upgrade had to wait, keyed by the request's `identity`. */
  readonly #deferrals = new Map<string, Deferral>();
  /**
   * The upgrades that the updater has temporarily refused, and when to retry each. Keyed by the request's `identity`.
   */
  readonly #postponements = new Map<string, Deferral & { readonly untilMs: number }>();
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
  /**
   * Publishes the updater's state to NATS.
   *
   * @returns false to skip the pending upgrade requests until the loop's next iteration
   */
  protected abstract publish(state: UpdaterState | null, signal: AbortSignal): Promise<boolean>;
  protected abstract decide(
    intent: Intent<Attempt, Reason>,
    state: UpdaterState | null,
    lastDeferral: Deferral | undefined,
  ): Promise<Decision<Attempt, Reason>>;
  protected abstract reject(intent: Intent<Attempt, Reason>, rejection: Rejection<Reason>): Promise<unknown>;
  /** Sends an intent (an upgrade request) to the updater. Calls {@link postpone} if the updater refuses it for now. */
  protected abstract send(intent: ValidIntent<Attempt>, signal: AbortSignal): Promise<void>;

  /** The oldest intent (upgrade request) that is still waiting. It is the next to run. */
  get deferred(): DeferredIntent | undefined {
    return this.#deferred;
  }

  protected get isReady(): boolean {
    return this.#options.isReady?.() ?? true;
  }

  /** Null while the server has gone back, so that its intents must be ignored. @throws {FleetError} `E_BUS_*` */
  protected admit(): Promise<Admission | null> {
    return this.#options.guard.admit();
  }

  /** Called when the updater stops being busy. Ends the retry delay of each intent that it has temporarily refused. */
  onUpdaterIdle(): void {
    this.#postponements.clear();
  }

  /**
   * Publishes the updater's state, then handles each pending upgrade request. A NATS error pauses only this reconciler.
   *
   * @param state Null while the updater is unreachable
   * @returns true if there is no more work until a request or the updater's state changes
   */
  async reconcile(state: UpdaterState | null, signal: AbortSignal): Promise<boolean> {
    const { bounds, bus, clock, log } = this.#options;
    const { bucket } = this.intents;
    if (!bus.connected || clock.monotonicMs() < this.#pausedUntilMs) return false;
    try {
      const isSettled = await this.publish(state, signal) && await this.#handleIntents(state, signal);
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

  protected postpone({ identity }: IntentHeader, deferral: Deferral): void {
    const { bounds, clock } = this.#options;
    this.#postponements.set(identity, { ...deferral, untilMs: clock.monotonicMs() + bounds.intentRecheckMs });
  }

  #postponementOf({ identity }: IntentHeader): Deferral | undefined {
    const postponement = this.#postponements.get(identity);
    return postponement !== undefined && this.#options.clock.monotonicMs() < postponement.untilMs
      ? postponement
      : undefined;
  }

  /**
   * Rejects or defers each intent (upgrade request), or sends it to the updater.
   *
   * @returns true if every intent was already known to the updater or had a final status
   */
  async #handleIntents(state: UpdaterState | null, signal: AbortSignal): Promise<boolean> {
    const admission = await this.admit();
    if (admission === null) {
      this.#deferred = undefined;
      return true;
    }
    const intents = this.intents.all;
    const present = new Set(intents.map(({ identity }) => identity));
    for (const map of [this.#deferrals, this.#postponements]) {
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
        // Send the updater at most one request per iteration, because a request makes `state` outdated.
        deferral = this.#postponementOf(intent) ?? (hasSent ? DEFERRALS.busy : undefined);
        if (deferral === undefined && await this.intents.confirm(intent)) {
          await admission.accept({ id: intent.identity });
          hasSent = true;
          await this.send(decision.intent, signal);
          deferral = this.#postponementOf(intent);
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
