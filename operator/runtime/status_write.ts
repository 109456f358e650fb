/**
 * Writes the status of a resource: only when it says something else, and not more often than its turn comes (DESIGN 7).
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resource.ts";
import { sameJson } from "../../fleet/same_json.ts";
import type { StoreWrite } from "../../fleet/stores/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { OBSERVED } from "./observer.ts";

/** A status and how it is written. */
export interface StatusWrite<K extends ResourceKind> {
  /** Name of the resource, for its turn. */
  readonly name: string;
  /** What stands there; undefined for nothing. */
  readonly stored: unknown;
  /** What shall stand there. */
  readonly next: unknown;
  readonly throttle: WriteThrottle;
  readonly write: () => Promise<StoreWrite<K> | typeof OBSERVED>;
  /** Takes the resource that was written. */
  readonly onWritten: (resource: Extract<StoreWrite<K>, { ok: true }>["resource"]) => void;
}

/**
 * Writes a status if it is due.
 *
 * @param status The status
 * @returns when to look again without an event, in ms from now; null for never
 */
export async function writeStatus<K extends ResourceKind>(status: StatusWrite<K>): Promise<number | null> {
  const { name, next, onWritten, stored, throttle, write } = status;
  if (stored !== undefined && sameJson(stored, next)) return null;
  const waitMs = throttle.waitMs(name);
  if (waitMs > 0) return waitMs;
  throttle.mark(name);
  const written = await write();
  if (written === OBSERVED) return null;
  // What somebody else wrote comes by the watch, which alone tells the devices of a changed spec.
  if (written.ok) onWritten(written.resource);
  return written.ok ? null : throttle.waitMs(name);
}

/** Times of the last write of each object. */
export class WriteThrottle {
  readonly #intervalMs: number;
  readonly #clock: Clock;
  /** In order of time, so that what is over stands in front. */
  readonly #writtenAtMs = new Map<string, number>();

  /**
   * @param intervalMs Pause between two writes of one object
   * @param clock Default the system's
   */
  constructor(intervalMs: number, clock: Clock = systemClock) {
    this.#intervalMs = intervalMs;
    this.#clock = clock;
  }

  /** Objects that may not be written now. */
  get size(): number {
    return this.#writtenAtMs.size;
  }

  /** How long an object must wait, in ms; 0 when it may be written now. */
  waitMs(key: string): number {
    const writtenAtMs = this.#writtenAtMs.get(key);
    if (writtenAtMs === undefined) return 0;
    return Math.max(0, writtenAtMs + this.#intervalMs - this.#clock.monotonicMs());
  }

  /** Notes that an object is being written. */
  mark(key: string): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [old, writtenAtMs] of this.#writtenAtMs) {
      if (writtenAtMs + this.#intervalMs > nowMs) break;
      this.#writtenAtMs.delete(old);
    }
    this.#writtenAtMs.delete(key);
    this.#writtenAtMs.set(key, nowMs);
  }
}
