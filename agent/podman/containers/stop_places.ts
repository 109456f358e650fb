/**
 * Limits how many stops Podman works on at a time.
 *
 * Podman has three places for each processor, and one more. Further stops, kills and removals wait in a queue until a
 * place is free, which a long stop can delay by ten minutes. On a full disk, a queued stop would also keep the containers
 * frozen whose exit it waits for.
 *
 * @module
 */
import { CONTAINER_STOP_SHORT_S } from "../../../contracts/core/limits.ts";
import { untilAborted } from "../../../lib/async.ts";

const PLACES_PER_PROCESSOR = 3;

export class StopPlaces {
  readonly #places: number;
  readonly #taken = new Set<{ readonly id: string; readonly isLong: boolean }>();
  #freed = Promise.withResolvers<void>();

  constructor(processors: number) {
    this.#places = processors * PLACES_PER_PROCESSOR;
  }

  /**
   * Waits for a place, which is free again once the result is disposed. Podman's last place is left for kills and
   * removals. A short stop gets it only if long stops hold all the others.
   *
   * @param hasBegun Whether Podman is already stopping the container, so that there is nothing to wait for
   */
  async take(id: string, timeoutS: number, hasBegun: boolean, signal?: AbortSignal): Promise<Disposable> {
    const place = { id, isLong: timeoutS > CONTAINER_STOP_SHORT_S };
    const isFree = () =>
      this.#taken.size < this.#places || !place.isLong && this.#taken.values().every(({ isLong }) => isLong);
    while (!hasBegun && !isFree()) await (signal ? untilAborted(this.#freed.promise, signal) : this.#freed.promise);
    this.#taken.add(place);
    return {
      [Symbol.dispose]: () => {
        this.#taken.delete(place);
        this.#freed.resolve();
        this.#freed = Promise.withResolvers();
      },
    };
  }

  has(id: string): boolean {
    return this.#taken.values().some((place) => place.id === id);
  }
}
