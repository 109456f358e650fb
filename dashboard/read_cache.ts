/**
 * Reads from NATS that all viewers share. They happen only while somebody looks, and a slow one never holds up a page.
 *
 * @module
 */
import { errorText } from "../contracts/errors.ts";
import {
  DASHBOARD_READ_FRESH_MS,
  DASHBOARD_READ_KEPT_MS,
  DASHBOARD_READ_REST_FACTOR,
  DASHBOARD_READ_WAIT_MS,
} from "../contracts/limits.ts";
import { pause } from "../lib/async.ts";
import type { Clock } from "../lib/deadline.ts";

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
