/**
 * The state machine that drives both agent upgrades and system upgrades. It applies an event, writes the new state (the
 * record) to disk, and runs the next action (the effect). The effect's result is the next event.
 *
 * The record is the whole state and every effect is idempotent, so after a crash at any point a new machine can
 * continue from the stored record alone.
 *
 * Each effect handles its own timeout, so a restart cannot lose a timeout, and tests have no scheduler to mock.
 *
 * A library such as xstate would guarantee neither that a transition is on disk before its effect runs, nor that every
 * case, including recovery, can be listed and crashed in a test.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import { onAbort } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import { Mutex } from "../../lib/mutex.ts";

/** An event with the time it was observed, in ms since the epoch. Transition tables read no clock. */
export type Timed<Event> = Event & { readonly atMs: number };

/** The result of a transition. Returning the same record object means that there is nothing to persist. */
export interface TransitionResult<State, Effect> {
  readonly record: State;
  /** The action to run once the record is safely on disk. */
  readonly effect?: Effect | undefined;
}

/** One state of a transition table. It has a handler (a row) for each kind of event that the state handles. */
export type Rows<State, Event extends { kind: string }, Result> = {
  readonly [Kind in Event["kind"]]?: (state: State, event: Timed<Extract<Event, { kind: Kind }>>) => Result;
};

/** Calls a state's handler (its row) for an event. Returns undefined if the state ignores the event. */
export function applyRow<State, Event extends { kind: string }, Result>(
  rows: Rows<State, Event, Result>,
  state: State,
  event: Timed<Event>,
): Result | undefined {
  // The compiler cannot see that looking a row up by `event.kind` yields the row for this event's type.
  const row = rows[event.kind as Event["kind"]] as ((state: State, event: Timed<Event>) => Result) | undefined;
  return row?.(state, event);
}

export interface MachineOptions<State> {
  /** The record as read from disk. */
  readonly record: State;
  /** Called when the machine cannot continue. The process must exit and recover from disk. */
  readonly onFatal: (error: unknown) => void;
}

/**
 * A state machine whose state survives a crash. It applies one event at a time, and runs one effect at a time. A
 * subclass supplies the transition table, the storage and the effects.
 */
export abstract class DurableMachine<State, Event, Effect> {
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #onFatal: (error: unknown) => void;
  readonly #commits = new Mutex();
  readonly #stopping = new AbortController();
  readonly #watchers = new Set<() => void>();
  #preempted = new AbortController();
  #running: Promise<unknown> = Promise.resolve();
  #record: State;

  constructor({ record, onFatal }: MachineOptions<State>, clock: Pick<Clock, "nowMs">) {
    this.#record = record;
    this.#onFatal = onFatal;
    this.#clock = clock;
  }

  /** The transition table. Pure and total. */
  protected abstract transition(record: State, event: Timed<Event>): TransitionResult<State, Effect>;

  /** Makes `next` durable. If this throws, the current record stays and the effect does not run. */
  protected abstract persist(next: State): Promise<void>;

  /** Runs an effect. An expected failure is an event; anything thrown before the signal aborts is fatal. */
  protected abstract execute(effect: Effect, signal: AbortSignal): Promise<Event>;

  /** Called after the record has changed. `event` is undefined if recovery at startup made the change. */
  protected abstract onChange(previous: State, event?: Event): void;

  /**
   * Called when an effect's result cannot be written to disk. Returns the event to apply instead. By default it
   * rethrows the error, which is fatal.
   */
  protected onPersistError(error: unknown): Event {
    throw error;
  }

  get record(): State {
    return this.#record;
  }

  get stopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  /**
   * Applies an external event. Resolves once the record is durable; the effects run in the background.
   *
   * @throws {FleetError} If the record cannot be persisted. Nothing has changed in that case.
   */
  dispatch(event: Event): Promise<void> {
    return this.#commits.runExclusive(async () => this.#run(await this.#apply(event)));
  }

  /** Waits until the record satisfies `condition`, the signal aborts or the machine stops. Never rejects. */
  async until(condition: (record: State) => boolean, signal: AbortSignal): Promise<void> {
    const done = Promise.withResolvers<void>();
    using _aborted = onAbort(signal, done.resolve);
    using _stopped = onAbort(this.#stopping.signal, done.resolve);
    const check = () => {
      if (condition(this.#record)) done.resolve();
    };
    check();
    this.#watchers.add(check);
    await done.promise;
    this.#watchers.delete(check);
  }

  /** Resolves when the effects in progress, and those they lead to, have finished. */
  async settled(): Promise<void> {
    await this.#running;
  }

  /** Aborts the effect in progress and discards its result. The next start recovers from the record. */
  stop(): Promise<void> {
    this.#stopping.abort(new FleetError("the updater is stopping", { code: "E_STOPPING", retry: "transient" }));
    return this.settled();
  }

  /**
   * Commits the outcome of recovery, before any event is dispatched. Then runs and awaits the resulting effects,
   * stopping before the first one for which `isUrgent` is false.
   *
   * @returns a function that starts the remaining effects in the background
   */
  protected async resume(
    recovery: TransitionResult<State, Effect>,
    isUrgent: (effect: Effect) => boolean = () => false,
  ): Promise<() => void> {
    let effect = await this.#commit(recovery);
    while (effect !== undefined && isUrgent(effect)) effect = await this.#step(effect, this.#stopping.signal);
    return () => this.#run(effect);
  }

  /**
   * Applies an external event as {@link dispatch} does, but aborts the effect in progress and discards its result.
   *
   * @param interrupt Ends an effect that ignores its signal. Called once the record is persisted.
   * @returns false, with nothing disturbed, if the event has no effect in the current state
   */
  protected preempt(event: Event, interrupt: () => Promise<unknown>): Promise<boolean> {
    return this.#commits.runExclusive(async () => {
      const outcome = this.#outcomeOf(event);
      if (outcome.effect === undefined) return false;
      await this.#commit(outcome, event);
      this.#preempted.abort();
      this.#preempted = new AbortController();
      this.#running = Promise.all([this.#running, interrupt()]);
      this.#run(outcome.effect);
      return true;
    });
  }

  /** Runs `task` under the commit mutex, so the record cannot change until the task has finished. */
  protected betweenCommits(task: () => Promise<void>): Promise<void> {
    return this.#commits.runExclusive(task);
  }

  /** Queues a chain of effects behind the one in progress. */
  #run(effect: Effect | undefined): void {
    if (effect === undefined) return;
    const signal = AbortSignal.any([this.#stopping.signal, this.#preempted.signal]);
    this.#running = this.#running.then(async () => {
      while (effect !== undefined && !signal.aborted) effect = await this.#step(effect, signal);
    }).catch((error) => {
      if (!signal.aborted) this.#onFatal(error);
    });
  }

  /** Runs one effect, applies its result and returns the next effect. */
  async #step(effect: Effect, signal: AbortSignal): Promise<Effect | undefined> {
    const event = await this.execute(effect, signal);
    return await this.#commits.runExclusive(async () => {
      // Check for an abort while holding the lock, because a call to `preempt` may have been queued ahead of this
      // result.
      if (signal.aborted) return undefined;
      return await this.#apply(event).catch((error) => this.#apply(this.onPersistError(error)));
    });
  }

  #apply(event: Event): Promise<Effect | undefined> {
    return this.#commit(this.#outcomeOf(event), event);
  }

  #outcomeOf(event: Event): TransitionResult<State, Effect> {
    return this.transition(this.#record, { ...event, atMs: this.#clock.nowMs() });
  }

  /**
   * Writes a new record to disk, and only then returns the effect to run. This is the only place where the record
   * changes.
   */
  async #commit({ record, effect }: TransitionResult<State, Effect>, event?: Event): Promise<Effect | undefined> {
    const previous = this.#record;
    if (record === previous) return effect;
    await this.persist(record);
    this.#record = record;
    this.onChange(previous, event);
    for (const check of this.#watchers) check();
    return effect;
  }
}
