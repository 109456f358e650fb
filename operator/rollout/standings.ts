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
  /** A fingerprint of what all standings depend on. When it changes, all standings are computed again. */
  readonly basis: string;
  /** Devices whose standing is computed again even if it is not marked as outdated. */
  readonly polled: Iterable<string>;
  /** Lists every device that may have a standing. */
  readonly reach: () => Iterable<string>;
  readonly standingOf: (deviceId: string) => S | undefined;
}

interface CachedStandings<S> {
  readonly basis: string;
  readonly standings: Map<string, S>;
  readonly stale: Set<string>;
}

/** Caches the devices' standings for each resource, keyed by the resource's name. */
export class Standings<S> {
  readonly #context: OperatorContext;
  readonly #known = new Map<string, CachedStandings<S>>();

  constructor(context: OperatorContext) {
    this.#context = context;
  }

  /** A resource's standings at its last refresh, by device id. */
  of(name: string): ReadonlyMap<string, S> {
    return this.#known.get(name)?.standings ?? new Map();
  }

  /** The names of the resources whose rollouts included this device at their last refresh. */
  namesOf(id: string): string[] {
    return [...this.#known.keys()].filter((name) => this.#known.get(name)?.standings.has(id));
  }

  /** Marks a device's standing as outdated, so that the next refresh computes it again. */
  touch(name: string, id: string): void {
    this.#known.get(name)?.stale.add(id);
  }

  async refresh(name: string, source: StandingSource<S>): Promise<ReadonlyMap<string, S>> {
    const { fleet, sliceMs = PACING.sliceMs } = this.#context;
    const basis = `${source.basis} ${fleet.clockStep?.revision}`;
    const before = this.#known.get(name);
    const known = before?.basis === basis
      ? before
      : { basis, standings: new Map<string, S>(), stale: new Set(source.reach()) };
    this.#known.set(name, known);
    const { stale, standings } = known;
    const slice = new EventLoopSlice(sliceMs);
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
