/**
 * What a broker keeps of one bucket.
 *
 * @module
 */
import type { BucketSpec } from "../../contracts/buckets.ts";
import { BUCKET_CROWDED_PERCENT } from "../../lib/bus/admin/admin_bus.ts";
import { storeError } from "../../lib/bus/bus_error.ts";
import { matchesFilter } from "../../lib/bus/key.ts";
import type { BucketExtent, BusEntry, EntryVersion, WriteResult } from "../../lib/bus/port.ts";

/** Bytes that a real server keeps beside a key and its value, about. */
const ENTRY_OVERHEAD_BYTES = 64;

/** What follows a stream. */
export interface StreamListener {
  onEntry(entry: BusEntry): void;
  /** The bucket was deleted. */
  onEnd(): void;
}

/** The newest entry of every key, deletions included. */
export class MemoryStream {
  readonly storage: BucketSpec["storage"];
  maxBytes: number;
  readonly #name: BucketSpec["name"];
  readonly #nowMs: () => number;
  readonly #entries = new Map<string, BusEntry>();
  readonly #listeners = new Set<StreamListener>();
  #lastRevision = 0;
  #bytes = 0;

  constructor(spec: BucketSpec, maxBytes: number, nowMs: () => number) {
    this.#name = spec.name;
    this.storage = spec.storage;
    this.maxBytes = maxBytes;
    this.#nowMs = nowMs;
  }

  get lastRevision(): number {
    return this.#lastRevision;
  }

  get extent(): BucketExtent {
    const firstRevision = this.#entries.values().next().value?.revision ?? this.#lastRevision + 1;
    return { entries: this.#entries.size, firstRevision, lastRevision: this.#lastRevision };
  }

  /** As if this many values had been written and then replaced. */
  skipRevisions(count: number): void {
    this.#lastRevision += count;
  }

  /** The newest entry of a key, deletions included. */
  newest(key: string): BusEntry | undefined {
    return this.#entries.get(key);
  }

  /** Newest entries under a filter in the order of their revisions, deletions included. */
  matching(filter: string): BusEntry[] {
    const start = filter.replace(/[*>].*/, "");
    return [...this.#entries.values()].filter(({ key }) => key.startsWith(start) && matchesFilter(filter, key));
  }

  /**
   * Writes.
   *
   * @param expected Revision that the key must have, 0 for none, null for any
   */
  write(key: string, value: Uint8Array, expected: number | null, deleted: boolean): WriteResult {
    const before = this.#entries.get(key);
    if (expected !== null && (before?.revision ?? 0) !== expected) return { ok: false };
    const bytesAfter = this.#bytes - entryBytes(before) + entryBytes({ key, value });
    if (bytesAfter > this.maxBytes && bytesAfter > this.#bytes) {
      throw storeError(this.#name, "maximum bytes exceeded");
    }
    const revision = ++this.#lastRevision;
    const entry: BusEntry = { key, value: value.slice(), revision, receivedAtMs: this.#nowMs(), deleted };
    // Deleted first, so that the map stays in the order of revisions.
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    this.#bytes = bytesAfter;
    for (const listener of [...this.#listeners]) listener.onEntry(entry);
    return { ok: true, revision };
  }

  get usedBytes(): number {
    return this.#bytes;
  }

  resize(maxBytes: number): void {
    if (maxBytes > this.maxBytes || 100 * this.#bytes < BUCKET_CROWDED_PERCENT * maxBytes) this.maxBytes = maxBytes;
  }

  purge({ key, receivedAtMs, revision }: EntryVersion): boolean {
    const entry = this.#entries.get(key);
    if (entry?.revision !== revision || entry.receivedAtMs !== (receivedAtMs ?? entry.receivedAtMs)) return false;
    this.#bytes -= entryBytes(entry);
    return this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
    this.#bytes = 0;
  }

  listen(listener: StreamListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Tells its listeners that the bucket is gone. */
  end(): void {
    for (const listener of [...this.#listeners]) listener.onEnd();
  }
}

function entryBytes(entry: Pick<BusEntry, "key" | "value"> | undefined): number {
  return entry === undefined ? 0 : entry.key.length + entry.value.length + ENTRY_OVERHEAD_BYTES;
}
