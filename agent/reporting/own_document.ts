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
import type { CopyTimes, Rereads } from "./rereads.ts";

interface OwnDocumentOptions<T> {
  readonly bucket: KvBucket;
  readonly key: string;
  readonly decoder: Decoder<T>;
  /** Most bytes that are read. */
  readonly maxBytes: number;
  readonly rereads: Pick<Rereads, "isDue">;
  readonly clock: Clock;
  /** Set for the document that stands in for the others. Called when the stored one is no longer the one last seen. */
  readonly onLost?: (() => void) | undefined;
}

interface Cached<T> extends CopyTimes {
  /** Null if the document is missing or unreadable. */
  readonly value: T | null;
  /** The revision that the next write replaces; null if the document is missing. */
  readonly revision: number | null;
}

const ENCODER = new TextEncoder();

export class OwnDocument<T> {
  readonly #options: OwnDocumentOptions<T>;
  #cached: Cached<T> | null = null;
  #isStale = false;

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
    const before = await this.#load();
    const { value: present, revision } = before;
    const text = canonicalJson(value);
    if (present !== null && canonicalJson(present) === text) return true;
    const { bucket, clock, key } = this.#options;
    // If the write fails, we no longer know what is stored.
    this.#cached = null;
    const bytes = ENCODER.encode(text);
    const result = revision === null ? await bucket.create(key, bytes) : await bucket.update(key, bytes, revision);
    const nowMs = clock.monotonicMs();
    this.#cached = result.ok ? { value, revision: result.revision, checkedAtMs: nowMs, changedAtMs: nowMs } : before;
    if (!result.ok) this.invalidate();
    return result.ok;
  }

  invalidate(): void {
    this.#isStale = true;
  }

  async #load(): Promise<Cached<T>> {
    const { bucket, clock, decoder, key, maxBytes, onLost, rereads } = this.#options;
    const before = this.#cached;
    if (before !== null && !this.#isStale && !rereads.isDue(before, onLost !== undefined)) return before;
    const entry = await bucket.get(key);
    const [revision, nowMs] = [entry?.revision ?? null, clock.monotonicMs()];
    const isSame = before?.revision === revision;
    const known = {
      value: entry === null ? null : this.#decode(decoder, entry.value, maxBytes),
      revision,
      checkedAtMs: nowMs,
      // A server cannot lose a document that is missing.
      changedAtMs: entry === null ? -Infinity : isSame ? before.changedAtMs : nowMs,
    };
    this.#cached = known;
    this.#isStale = false;
    if (before !== null && !isSame) onLost?.();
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
