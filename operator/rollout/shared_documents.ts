/**
 * Reads and writes the documents in the `release-rollout` bucket, one for each resource. Several operator processes
 * share them, so writes use compare-and-set.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { resourceName } from "../../contracts/core/formats.ts";
import { ROLLOUT_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { StagedKind, StagedResource } from "../../fleet/ports/resource_store.ts";
import { BucketRoom } from "../../lib/bus/bucket_room.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { compareAndSet, documentBytes, tryDecode } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";
import { RecentReads, REREAD_MS } from "../runtime/recent_reads.ts";

const BUCKET = BUCKETS.releaseRollout;

export interface Stored<T> {
  /** The document, or undefined if it is missing or malformed. In both cases it is rebuilt. */
  readonly value: T | undefined;
  readonly revision: number | null;
  /** When the document was written, by the NATS server's clock. `steppedMs` is how far that clock has jumped since. */
  writtenAtMs: number;
  steppedMs: number;
}

/**
 * Caches one rollout document for each resource, keyed by the resource's name. Call `load` and `write` only from the
 * code that reconciles that resource. Overlapping calls could replace a newer document with an older one.
 */
export class SharedDocuments<T> {
  readonly #context: OperatorContext;
  readonly #prefix: string;
  readonly #decoder: Decoder<T>;
  readonly #enqueue: (name: string) => void;
  readonly #stored = new Map<string, Stored<T>>();
  readonly #outdated = new Set<string>();
  readonly #room: BucketRoom;
  readonly #recent: RecentReads<BusEntry | null>;

  /**
   * Sets up a watch on the stored documents.
   *
   * @param prefix Each key is this prefix plus a resource name. A non-empty prefix must start with `_`, so that it
   * cannot be mistaken for part of a name
   */
  constructor(context: OperatorContext, prefix: string, decoder: Decoder<T>, enqueue: (name: string) => void) {
    const { bucket, clock, inform, malformed, time } = this.#context = context;
    this.#prefix = prefix;
    this.#room = new BucketRoom(context.space);
    this.#decoder = decoder;
    this.#enqueue = enqueue;
    this.#recent = new RecentReads((name) => this.#get(name), REREAD_MS, clock);
    const onRevision = (key: string, revision: number | null) => {
      if (key.startsWith("_", prefix.length)) return;
      const name = malformed.decodeKey(BUCKET, key.slice(prefix.length), resourceName);
      if (name !== undefined) this.#isAt(name, revision);
    };
    inform(bucketSource(BUCKET, () => bucket(BUCKET), `${prefix}>`), {
      cachedKeys: () => new Set(this.#stored.keys().map((name) => prefix + name)),
      onPut: ({ key, revision }) => onRevision(key, revision),
      onDelete: (key) => onRevision(key, null),
    });
    // When the NATS server's clock jumps, shift the times of the documents written before the jump. A later document
    // needs no shift, because the operator process that wrote it had seen the jump too.
    time.onStep(({ byMs, cameAfter }) => {
      for (const [name, stored] of this.#stored) {
        if (!cameAfter(stored.writtenAtMs)) continue;
        stored.writtenAtMs += byMs;
        stored.steppedMs += byMs;
        enqueue(name);
      }
    });
  }

  /** A resource's document as it was last loaded or written. */
  of(name: string): T | undefined {
    return this.#stored.get(name)?.value;
  }

  /**
   * Whether the cached document has the same revision as the document in NATS.
   *
   * @param isStrict Forces a new read from NATS. Otherwise a read from the last second is reused
   */
  async matchesBucket(name: string, isStrict: boolean): Promise<boolean> {
    const entry = await (isStrict ? this.#get(name) : this.#recent.get(name));
    return this.#isAt(name, entry?.revision ?? null);
  }

  /** Returns a resource's document from the cache, or from NATS if it may have changed. */
  async load(name: string): Promise<Stored<T>> {
    const known = this.#stored.get(name);
    if (!this.#outdated.delete(name) && known !== undefined) return known;
    const entry = await this.#get(name).catch((error) => {
      this.#outdated.add(name);
      throw error;
    });
    const revision = entry?.revision ?? null;
    if (known?.revision === revision) return known;
    const { value, problem } = tryDecode(() => entry && decodeBytes(this.#decoder, entry.value, ROLLOUT_MAX_BYTES));
    this.#context.malformed.report(BUCKET, this.#prefix + name, problem);
    const writtenAtMs = entry?.receivedAtMs ?? 0;
    return this.#cache(name, { value: value ?? undefined, revision, writtenAtMs, steppedMs: 0 });
  }

  /**
   * Overwrites a resource's document.
   *
   * @returns false if the resource's spec or the stored document has changed since this process read it
   */
  async write(resource: StagedResource, value: T): Promise<boolean> {
    const { store, time } = this.#context;
    const { name } = resource.metadata;
    const writtenAtMs = time.nowMs();
    // Do not write if the spec has changed in the store, or this could overwrite the document for the newer spec.
    if (!isSameSpec(resource, await store.get(resource.kind, name))) return false;
    const revision = this.#stored.get(name)?.revision ?? null;
    // Make the next `load` read the document from NATS, whether or not this write succeeds.
    this.#outdated.add(name);
    const bucket = await this.#context.bucket(BUCKET);
    const result = await this.#room.writeEssential(() =>
      compareAndSet(bucket, this.#prefix + name, documentBytes(value), revision)
    );
    if (!result.ok && !wasObserved(result)) return false;
    // In observe mode (a dry run), nothing was written. Cache the value anyway, so that the dry run can show what would
    // happen next.
    this.#cache(name, { value, revision: result.ok ? result.revision : revision, writtenAtMs, steppedMs: 0 });
    return true;
  }

  /** Deletes the document of a resource that is gone. */
  async remove(kind: StagedKind, name: string): Promise<void> {
    this.#stored.delete(name);
    this.#outdated.delete(name);
    const entry = await this.#get(name);
    // Ask the store before deleting: the resource may have just been created, and not be in the cache yet.
    if (entry === null || await this.#context.store.get(kind, name) !== null) return;
    await this.#room.wrap(await this.#context.bucket(BUCKET)).delete(this.#prefix + name, entry.revision);
  }

  #cache(name: string, stored: Stored<T>): Stored<T> {
    this.#stored.set(name, stored);
    this.#recent.forget(name);
    return stored;
  }

  /** Whether the cached document has this revision. If not, the resource is enqueued to load the document again. */
  #isAt(name: string, revision: number | null): boolean {
    if ((this.#stored.get(name)?.revision ?? null) === revision) return true;
    this.#outdated.add(name);
    this.#enqueue(name);
    return false;
  }

  async #get(name: string): Promise<BusEntry | null> {
    return await (await this.#context.bucket(BUCKET)).get(this.#prefix + name);
  }
}
