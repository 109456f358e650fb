/**
 * Caches each device's standing, which is its state in a resource's rollout. A step of the rollout then computes
 * standings only for the devices that have changed.
 *
 * @module
 */
import { EventLoopSlice } from "../../lib/async.ts";
import type { OperatorContext } from "../controller/context.ts";
import { PACING } from "../runtime/work_queue.ts";

export interface StandingSource<S> {
  /**
   * A fingerprint of the inputs that all devices share. When it changes, every device's rollout state is recomputed.
   */
  readonly basis: string;
  /** The devices whose rollout state is recomputed on every refresh, even if no change was reported. */
  readonly polled: Iterable<string>;
  /** Lists the IDs of all devices that might take part in the rollout. */
  readonly reach: () => Iterable<string>;
  readonly standingOf: (deviceId: string) => S | undefined;
}

interface CachedStandings<S> {
  readonly basis: string;
  readonly standings: Map<string, S>;
  readonly stale: Set<string>;
}

/** Caches each device's state in a rollout (its "standing"), separately for each release or deployment. */
export class Standings<S> {
  readonly #context: OperatorContext;
  readonly #known = new Map<string, CachedStandings<S>>();

  constructor(context: OperatorContext) {
    this.#context = context;
  }

  /** Returns each device's cached state in the named resource's rollout, keyed by device ID. */
  of(name: string): ReadonlyMap<string, S> {
    return this.#known.get(name)?.standings ?? new Map();
  }

  /** The names of the resources whose rollouts included this device at their last refresh. */
  namesOf(id: string): string[] {
    return [...this.#known.keys()].filter((name) => this.#known.get(name)?.standings.has(id));
  }

  /** Marks a device's cached rollout state as outdated, so that the next refresh recomputes it. */
  touch(name: string, id: string): void {
    this.#known.get(name)?.stale.add(id);
  }

  async refresh(name: string, source: StandingSource<S>): Promise<ReadonlyMap<string, S>> {
    const { clock, fleet } = this.#context;
    const basis = `${source.basis} ${fleet.clockStep?.revision}`;
    const before = this.#known.get(name);
    const known = before?.basis === basis
      ? before
      : { basis, standings: new Map<string, S>(), stale: new Set(source.reach()) };
    this.#known.set(name, known);
    const { stale, standings } = known;
    const slice = new EventLoopSlice(PACING.sliceMs, clock);
    // More devices become stale while the loop yields, so it iterates over a copy. Otherwise it might never end.
    for (const id of new Set([...stale, ...source.polled])) {
      stale.delete(id);
      const standing = source.standingOf(id);
      if (standing === undefined) standings.delete(id);
      else standings.set(id, standing);
      if (slice.isOver) await slice.renew();
    }
    return standings;
  }

  forget(name: string): void {
    this.#known.delete(name);
  }
}
