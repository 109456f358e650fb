/**
 * Runs transactions: takes an event, makes the next record durable, then runs the effects, one at a time. Whatever
 * happens in between, a new interpreter goes on from the journal alone.
 *
 * A journal that cannot be written keeps every switch from going forward, and none from going back: what is on the disk
 * leads a restart the same way, and the device has no agent until its end ({@link needsNoJournal}).
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../../contracts/errors.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { type Effect, SERVICE_EFFECTS } from "./effect.ts";
import type { EventBody } from "./event.ts";
import { isActive, leadsToTheSame, needsNoJournal, publicPhase, type UpdaterRecord } from "./record.ts";
import { recover } from "./recover.ts";
import { type Outcome, transition } from "./transition.ts";
import { type EffectContext, execute } from "./effects.ts";

/** Where the interpreter keeps its record. */
export interface RecordStore {
  /**
   * Makes a record durable before it returns.
   *
   * @param record The record
   * @param options `spare`: a full disk may keep the record before, and no reserve is used
   */
  store(record: UpdaterRecord, options: { readonly spare: boolean }): Promise<void>;
  /** Why the last record could not be written, if it could not. */
  readonly problem: string | undefined;
}

/** What an interpreter works with. */
export interface InterpreterOptions {
  readonly record: UpdaterRecord;
  readonly store: RecordStore;
  readonly context: EffectContext;
  /** Called once when this program is at fault: the process must end. */
  readonly onFatal: (error: unknown) => void;
}

/** Runs the transactions of one device, one after the other. */
export class Interpreter {
  #record: UpdaterRecord;
  readonly #store: RecordStore;
  readonly #context: EffectContext;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #onFatal: (error: unknown) => void;
  readonly #stopping = new AbortController();
  /** Ends the effects that are under way, for others that take their place. */
  #superseding = new AbortController();
  /** One event at a time: root's repair may come while an effect reports its end. */
  #applying: Promise<unknown> = Promise.resolve();
  readonly #watchers = new Set<() => void>();
  #waits = 0;
  #driving: Promise<void> = Promise.resolve();

  constructor({ record, store, context, onFatal }: InterpreterOptions) {
    this.#record = record;
    this.#store = store;
    this.#context = context;
    this.#clock = context.clock;
    this.#log = context.log;
    this.#onFatal = onFatal;
  }

  /** The durable record. */
  get record(): UpdaterRecord {
    return this.#record;
  }

  /** Whether the process is ending: no more effects begin, and what they return is no verdict. */
  get stopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  /**
   * The part of the recovery that must be over before the updater is READY: the link restored, the phase persisted.
   *
   * @returns a function that begins the rest, which stops and starts the service
   */
  async recover(): Promise<() => void> {
    let effects = await this.#commit(recover(this.#record, this.#clock.nowMs()));
    while (effects.length > 0 && !effects.some(({ kind }) => SERVICE_EFFECTS.has(kind))) {
      effects = await this.#step(effects, this.#stopping.signal);
    }
    return () => this.#drive(effects);
  }

  /**
   * Takes an event from outside: an admitted attempt, or root's repair. It returns when the event's record is durable;
   * the effects run behind it.
   *
   * @param body The event
   * @throws {FleetError} What the store throws; the record is then the one before
   */
  async take(body: EventBody): Promise<void> {
    this.#drive(await this.#exclusively(() => this.#apply(body)));
  }

  /**
   * Takes root's choice of a binary, in the place of what is under way: a pause ends, and so does a start that waits for
   * READY.
   *
   * @param path The binary
   * @returns whether the transaction has anything to repair
   */
  repair(path: string): Promise<boolean> {
    return this.#exclusively(async () => {
      const body = { kind: "RepairRequested", path } as const;
      const outcome = transition(this.#record, { ...body, atMs: this.#clock.nowMs() });
      if (outcome.effects.length === 0) return false;
      const before = this.#driving;
      this.#superseding.abort();
      this.#superseding = new AbortController();
      this.#waits = 0;
      const effects = await this.#commit(outcome, body);
      // A start ends with the service's stop, and else only with its bound.
      this.#driving = Promise.all([before, this.#context.services.stop()]).then(() => {});
      this.#drive(effects);
      return true;
    });
  }

  /**
   * Writes the record once more: after one that could not be written, this tells whether the journal takes records again.
   *
   * @throws {FleetError} What the store throws
   */
  rewrite(): Promise<void> {
    return this.#exclusively(() => this.#store.store(this.#record, { spare: true }));
  }

  /**
   * Waits until no transaction is active, or the interpreter stops.
   *
   * @param signal Ends the wait
   */
  idle(signal: AbortSignal): Promise<void> {
    return this.until((record) => !isActive(record), signal);
  }

  /**
   * Waits until the record is as it should be, or the interpreter stops.
   *
   * @param holds Whether it is
   * @param signal Ends the wait
   */
  async until(holds: (record: UpdaterRecord) => boolean, signal: AbortSignal): Promise<void> {
    const any = AbortSignal.any([signal, this.#stopping.signal]);
    while (!holds(this.#record) && !any.aborted) await this.#changed(any);
  }

  /** Resolves when the effects that are under way have ended, for repairs and tests. */
  settled(): Promise<void> {
    return this.#driving;
  }

  /** Begins no more effects and ends the ones that can be ended; the phase stays, and the next start recovers. */
  async stop(): Promise<void> {
    this.#stopping.abort(new FleetError("the updater is stopping", { code: "E_STOPPING", retry: "transient" }));
    await this.#driving;
  }

  #changed(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        this.#watchers.delete(wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      this.#watchers.add(wake);
      signal.addEventListener("abort", wake, { once: true });
    });
  }

  #exclusively<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#applying.then(work);
    this.#applying = done.catch(() => {});
    return done;
  }

  #drive(effects: readonly Effect[]): void {
    if (effects.length === 0) return;
    const before = this.#driving;
    const signal = AbortSignal.any([this.#stopping.signal, this.#superseding.signal]);
    this.#driving = (async () => {
      await before;
      try {
        for (let next = effects; next.length > 0 && !signal.aborted;) next = await this.#step(next, signal);
      } catch (error) {
        // What an aborted effect throws is the abort itself, not a fault.
        if (!signal.aborted) this.#onFatal(error);
      }
    })();
  }

  async #step([effect, ...rest]: readonly Effect[], signal: AbortSignal): Promise<readonly Effect[]> {
    if (effect === undefined) return rest;
    this.#log.debug("effect", { effect: effect.kind });
    const body = await execute(this.#context, effect, { signal, waits: this.#waits });
    this.#waits = effect.kind === "Wait" ? this.#waits + 1 : this.#waits;
    const next = await this.#exclusively(async () => signal.aborted ? null : await this.#answer(body));
    return next === null ? [] : [...next, ...rest];
  }

  /** The effects that an effect's end leads to. Where its record cannot be written, the table says what is done instead. */
  async #answer(body: EventBody): Promise<readonly Effect[]> {
    try {
      return await this.#apply(body);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return await this.#apply({ kind: "JournalRefused", error: this.#store.problem ?? errorText(error) });
    }
  }

  #apply(body: EventBody): Promise<readonly Effect[]> {
    return this.#commit(transition(this.#record, { ...body, atMs: this.#clock.nowMs() }), body);
  }

  /** Persist, then act: effects of a record that is not durable never begin, but for the way back. */
  async #commit({ record, effects }: Outcome, body?: EventBody): Promise<readonly Effect[]> {
    if (record === this.#record) return effects;
    try {
      // An outage that is told in ever other words must not use up the reserve that its end needs.
      await this.#store.store(record, { spare: leadsToTheSame(this.#record, record) });
    } catch (error) {
      if (!isFleetError(error) || !needsNoJournal(this.#record, record)) throw error;
      this.#log.state("way back", "the way back goes on without the journal", { error: this.#store.problem }, "error");
    }
    const before = this.#record.transaction;
    this.#record = record;
    const now = record.transaction;
    if (now !== null && (before === null || publicPhase(before) !== publicPhase(now))) {
      this.#waits = 0;
      this.#log.info("upgrade phase", {
        phase: publicPhase(now),
        attemptId: now.attempt.attemptId,
        targetVersion: now.attempt.targetVersion,
        ...(body === undefined ? {} : { event: body.kind }),
        ...(now.finding === undefined ? {} : { reason: now.finding.reason, error: now.finding.error }),
      });
    }
    for (const wake of [...this.#watchers]) wake();
    return effects;
  }
}
