/**
 * Lets the container loop go on while a restart, a transfer or a removal waits for a slow stop.
 *
 * Such work is *suspended* for the wait alone. The pass that began it ends, and later passes keep away from its
 * deployments. After the stop, the next pass lets the work finish before doing anything else. So a copy of volumes still
 * overlaps with no other step of the loop.
 *
 * @module
 */

interface Work {
  /** Settles when the work has ended. It rejects on a bug. */
  readonly ended: Promise<unknown>;
  hasWaited: boolean;
}

/** The time for which a pass waits for some work. */
interface Turn {
  readonly work: Work;
  readonly end: () => void;
}

interface Suspension {
  readonly work: Work;
  readonly deploymentIds: readonly string[];
  /** Resolves when the stop has ended. */
  readonly due: Promise<unknown>;
  isDue: boolean;
  readonly resume: () => void;
}

export class SuspendedWork {
  readonly #wake: () => void;
  readonly #suspensions = new Set<Suspension>();
  #turn: Turn | undefined;

  constructor(wake: () => void) {
    this.#wake = wake;
  }

  /** The IDs of the deployments that suspended work will go on with. They change only while a pass waits for work. */
  get deploymentIds(): ReadonlySet<string> {
    return new Set(this.#suspensions.values().flatMap(({ deploymentIds }) => deploymentIds));
  }

  /** Whether the running work has been suspended, so that its plan is outdated for every other deployment. */
  get hasWaited(): boolean {
    return this.#turn?.work.hasWaited ?? false;
  }

  /** Runs `work` until it ends or is suspended. @returns undefined if it was suspended */
  async run<T>(work: () => Promise<T>): Promise<T | undefined> {
    const ended = Promise.withResolvers<T>();
    const started = { ended: ended.promise, hasWaited: false };
    await this.#takeTurn(started, () => work().then(ended.resolve, ended.reject));
    return started.hasWaited ? undefined : await ended.promise;
  }

  /** Waits for a stop on behalf of the running work, and suspends that work if the stop calls `onSlow`. */
  async waitFor<T>(deploymentIds: readonly string[], stop: (onSlow: () => void) => Promise<T>): Promise<T> {
    const turn = this.#turn;
    if (turn === undefined) throw new Error("containers are being stopped outside a pass");
    const slow = Promise.withResolvers<"slow">();
    const stopped = stop(() => slow.resolve("slow"));
    const due = Promise.allSettled([stopped]);
    if (await Promise.race([due, slow.promise]) !== "slow") return await stopped;

    const resumed = Promise.withResolvers<void>();
    const suspension = { work: turn.work, deploymentIds, due, isDue: false, resume: resumed.resolve };
    this.#suspensions.add(suspension);
    turn.work.hasWaited = true;
    turn.end();
    await due;
    suspension.isDue = true;
    this.#wake();
    await resumed.promise;
    return await stopped;
  }

  /** Runs the work whose stop has ended, until it ends or is suspended again. @returns whether there was any */
  async resume(): Promise<boolean> {
    const due = [...this.#suspensions].filter(({ isDue }) => isDue);
    for (const suspension of due) {
      this.#suspensions.delete(suspension);
      await this.#takeTurn(suspension.work, suspension.resume);
    }
    return due.length > 0;
  }

  /** Runs all suspended work to its end. Call it after the last pass. */
  async finish(): Promise<void> {
    while (this.#suspensions.size > 0) {
      await Promise.race(this.#suspensions.values().map(({ due }) => due));
      await this.resume();
    }
  }

  async #takeTurn(work: Work, proceed: () => void): Promise<void> {
    const suspended = Promise.withResolvers<void>();
    this.#turn = { work, end: suspended.resolve };
    proceed();
    await Promise.race([work.ended, suspended.promise]).finally(() => this.#turn = undefined);
  }
}
