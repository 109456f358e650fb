import { type Clock, systemClock } from "../../lib/deadline.ts";

/**
 * How long to remember that a resource was deleted rather than lost, in ms. The deletion is remembered even if nothing
 * refers to the resource any more, because a restored backup can refer to it again.
 */
export const DELETION_KEPT_MS = 21 * 24 * 3_600_000;

/**
 * Remembers the names of deleted resources. Names expire after a set time, because NATS does not announce when a
 * delete marker is purged.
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
