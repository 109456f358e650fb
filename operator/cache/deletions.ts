import { type Clock, systemClock } from "../../lib/deadline.ts";

/**
 * How long a resource's deletion is remembered although nothing refers to the resource, in ms: a bucket restored from a
 * backup may refer to it again.
 */
export const DELETION_KEPT_MS = 21 * 24 * 3_600_000;

/**
 * The names of resources whose deletion was seen. The names expire by age, because no watch reports that a delete
 * marker was purged.
 */
export class Deletions {
  readonly #clock: Clock;
  readonly #seenAtMs = new Map<string, number>();

  constructor(clock: Clock = systemClock) {
    this.#clock = clock;
  }

  has(name: string): boolean {
    return this.#seenAtMs.has(name);
  }

  add(name: string): void {
    this.#seenAtMs.set(name, this.#clock.monotonicMs());
  }

  delete(name: string): void {
    this.#seenAtMs.delete(name);
  }

  expire(isNeeded: (name: string) => boolean): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [name, seenAtMs] of this.#seenAtMs) {
      if (nowMs - seenAtMs >= DELETION_KEPT_MS && !isNeeded(name)) this.#seenAtMs.delete(name);
    }
  }
}
