/**
 * Reads from NATS that all viewers share. They happen only while somebody looks, and a slow one never holds up a page.
 *
 * @module
 */
import { errorText } from "../../contracts/errors.ts";
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

/** How long a page waits for a read from NATS before it answers with what it has, in ms. */
export const DASHBOARD_READ_WAIT_MS = 300;
/** A read is reused for at least this long, in ms, so that more viewers do not mean more load on NATS. */
export const DASHBOARD_READ_FRESH_MS = 2_000;
/** A slow read is reused for this many times its duration, which bounds its share of the CPU. */
export const DASHBOARD_READ_REST_FACTOR = 8;
/** A read that no page has asked for is dropped after this long, in ms. */
export const DASHBOARD_READ_KEPT_MS = 60_000;

export interface Read<T> {
  /** Undefined until a read has succeeded. */
  readonly value: T | undefined;
  readonly ageMs: number;
  /** Why the latest read failed. */
  readonly problem: string | undefined;
}

interface Entry {
  result?: { readonly value: unknown; readonly atMs: number };
  problem?: string | undefined;
  /** Infinite while a read is running. */
  dueAtMs: number;
  usedAtMs: number;
  /** Resolves when the running read ends, or has kept pages waiting long enough. */
  patience?: Promise<void>;
}

export class ReadCache {
  readonly #entries = new Map<string, Entry>();
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** `key` must identify what `load` reads. Never rejects. */
  async get<T>(key: string, load: () => Promise<T>): Promise<Read<T>> {
    const entry = this.#entries.get(key) ?? { dueAtMs: -Infinity, usedAtMs: 0 };
    this.#entries.set(key, entry);
    entry.usedAtMs = this.#clock.monotonicMs();
    if (entry.usedAtMs >= entry.dueAtMs) {
      const ended = new AbortController();
      entry.patience = pause(this.#clock, DASHBOARD_READ_WAIT_MS, ended.signal);
      void this.#refresh(entry, load).then(() => ended.abort());
    }
    await entry.patience;
    const { problem, result } = entry;
    return {
      value: result?.value as T | undefined,
      ageMs: result ? this.#clock.monotonicMs() - result.atMs : 0,
      problem,
    };
  }

  has(key: string): boolean {
    return this.#entries.has(key);
  }

  dropUnused(): void {
    const beforeMs = this.#clock.monotonicMs() - DASHBOARD_READ_KEPT_MS;
    for (const [key, { usedAtMs }] of this.#entries) if (usedAtMs < beforeMs) this.#entries.delete(key);
  }

  async #refresh(entry: Entry, load: () => Promise<unknown>): Promise<void> {
    const atMs = this.#clock.monotonicMs();
    let restMs = DASHBOARD_READ_FRESH_MS;
    entry.dueAtMs = Infinity;
    try {
      entry.result = { value: await load(), atMs };
      entry.problem = undefined;
      restMs = Math.max(restMs, (this.#clock.monotonicMs() - atMs) * DASHBOARD_READ_REST_FACTOR);
    } catch (error) {
      entry.problem = errorText(error);
    }
    // The cap is for a read that was slow only because it sat out an outage.
    entry.dueAtMs = this.#clock.monotonicMs() + Math.min(restMs, DASHBOARD_READ_KEPT_MS);
  }
}
