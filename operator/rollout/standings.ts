/**
 * Remembers where each device stands with each resource, so that a step works that out only for the devices that have
 * changed.
 *
 * @module
 */
import { EventLoopSlice } from "../../lib/async.ts";
import type { OperatorContext } from "../controller/context.ts";
import { PACING } from "../runtime/work_queue.ts";

export interface StandingSource<S> {
  /** Changes whenever every device's standing may have. */
  readonly basis: string;
  /** Devices to work out anew, although nothing has touched them. */
  readonly polled: Iterable<string>;
  /** Every device that may have one. */
  readonly reach: () => Iterable<string>;
  readonly standingOf: (deviceId: string) => S | undefined;
}

interface Known<S> {
  readonly basis: string;
  readonly standings: Map<string, S>;
  readonly stale: Set<string>;
}

/** By the resource's name. */
export class Standings<S> {
  readonly #context: OperatorContext;
  readonly #known = new Map<string, Known<S>>();

  constructor(context: OperatorContext) {
    this.#context = context;
  }

  /** As they were last refreshed. */
  of(name: string): ReadonlyMap<string, S> {
    return this.#known.get(name)?.standings ?? new Map();
  }

  /** The resources with which the device had a standing. */
  namesOf(id: string): string[] {
    return [...this.#known.keys()].filter((name) => this.#known.get(name)?.standings.has(id));
  }

  /** Something about the device has changed. */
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
    // Devices are touched while this yields, so it works on a copy, or it might never end.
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
