/**
 * A document that only this device writes. It is cached, so an unchanged document causes no traffic. It is reread
 * periodically and after any uncertain write, so a lost document is restored.
 *
 * @module
 */
import { canonicalJson } from "../../contracts/canonical_json.ts";
import { decodeBytes, type Decoder } from "../../contracts/codec.ts";
import { isFleetError } from "../../contracts/errors.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";

interface OwnDocumentOptions<T> {
  readonly bucket: KvBucket;
  readonly key: string;
  readonly decoder: Decoder<T>;
  /** Most bytes that are read. */
  readonly maxBytes: number;
  /** Maximum age of the cached copy. */
  readonly rereadMs: number;
  readonly clock: Clock;
}

interface Cached<T> {
  /** Null if the document is missing or unreadable. */
  readonly value: T | null;
  /** The revision that the next write replaces; null if the document is missing. */
  readonly revision: number | null;
  readonly atMs: number;
}

const ENCODER = new TextEncoder();

export class OwnDocument<T> {
  readonly #options: OwnDocumentOptions<T>;
  #cached: Cached<T> | null = null;

  constructor(options: OwnDocumentOptions<T>) {
    this.#options = options;
  }

  /** Null if the document is missing or unreadable. @throws {FleetError} `E_BUS_*` */
  async read(): Promise<T | null> {
    return (await this.#load()).value;
  }

  /**
   * Writes by compare-and-set, unless the content is unchanged.
   *
   * @returns false on a conflict
   * @throws {FleetError} `E_BUS_*`
   */
  async write(value: T): Promise<boolean> {
    const { value: present, revision } = await this.#load();
    const text = canonicalJson(value);
    if (present !== null && canonicalJson(present) === text) return true;
    const { bucket, clock, key } = this.#options;
    // If the write fails, we no longer know what is stored.
    this.#cached = null;
    const bytes = ENCODER.encode(text);
    const result = revision === null ? await bucket.create(key, bytes) : await bucket.update(key, bytes, revision);
    if (!result.ok) return false;
    this.#cached = { value, revision: result.revision, atMs: clock.monotonicMs() };
    return true;
  }

  invalidate(): void {
    this.#cached = null;
  }

  async #load(): Promise<Cached<T>> {
    const { bucket, clock, decoder, key, maxBytes, rereadMs } = this.#options;
    if (this.#cached !== null && clock.monotonicMs() - this.#cached.atMs < rereadMs) return this.#cached;
    const entry = await bucket.get(key);
    const known = {
      value: entry === null ? null : this.#decode(decoder, entry.value, maxBytes),
      revision: entry?.revision ?? null,
      atMs: clock.monotonicMs(),
    };
    this.#cached = known;
    return known;
  }

  #decode(decoder: Decoder<T>, bytes: Uint8Array, maxBytes: number): T | null {
    try {
      return decodeBytes(decoder, bytes, maxBytes);
    } catch (error) {
      // A broken document is replaced by the next write.
      if (isFleetError(error, "E_DECODE")) return null;
      throw error;
    }
  }
}
