/**
 * A document that only this device writes. It is cached, so an unchanged document causes no traffic. It is reread
 * periodically and after any uncertain write, so a lost document is restored.
 *
 * @module
 */
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { CopyTimes, Rereads } from "./rereads.ts";

interface OwnDocumentOptions<T> {
  readonly bucket: KvBucket;
  readonly key: string;
  readonly decoder: Decoder<T>;
  /** Maximum size of the document, in bytes. */
  readonly maxBytes: number;
  readonly rereads: Pick<Rereads, "isDue">;
  readonly clock: Clock;
  /**
   * Called when the server turns out to have lost or changed the document. Only the `device-info` document has this
   * callback, because its loss means that the device's other documents need checking too.
   */
  readonly onLost?: (() => void) | undefined;
}

interface Cached<T> extends CopyTimes {
  /** The cached content. Null if the document is missing or unreadable. */
  readonly value: T | null;
  /** The revision that the next write replaces; null if the document is missing. */
  readonly revision: number | null;
}

const ENCODER = new TextEncoder();

export class OwnDocument<T> {
  readonly #options: OwnDocumentOptions<T>;
  #cached: Cached<T> | null = null;
  #isStale = false;
  /** The JSON of a write that threw an error. The server might have stored it anyway, for example after a timeout. */
  #unconfirmed: string | undefined;

  constructor(options: OwnDocumentOptions<T>) {
    this.#options = options;
  }

  /**
   * Returns the document, from the cache unless a reread is due. Null if the document is missing or unreadable.
   *
   * @throws {FleetError} `E_BUS_*`
   */
  async read(): Promise<T | null> {
    return (await this.#load()).value;
  }

  /** The revision of the document as it was last read or written. Null if it is missing. */
  get revision(): number | null {
    return this.#cached?.revision ?? null;
  }

  /**
   * Writes the document to NATS by compare-and-set, unless its content is unchanged.
   *
   * @returns false on a conflict
   * @throws {FleetError} `E_BUS_*`
   */
  async write(value: T): Promise<boolean> {
    const { value: present } = await this.#load();
    return (present !== null && canonicalJson(present) === canonicalJson(value)) || await this.replace(value);
  }

  /**
   * Replaces exactly the copy that was last read or written, for a caller whose new content depends on that copy.
   *
   * @returns false on a conflict
   * @throws {FleetError} `E_BUS_*`
   */
  async replace(value: T): Promise<boolean> {
    const [revision, text] = [this.revision, canonicalJson(value)];
    const { bucket, clock, key } = this.#options;
    const bytes = ENCODER.encode(text);
    const writing = revision === null ? bucket.create(key, bytes) : bucket.update(key, bytes, revision);
    const result = await writing.catch((error) => {
      // Mark the cached copy as stale, but keep it. The next read compares it with the server's copy to find out
      // whether the server has lost the document.
      this.#unconfirmed = text;
      this.invalidate();
      throw error;
    });
    const nowMs = clock.monotonicMs();
    if (result.ok) this.#cached = { value, revision: result.revision, checkedAtMs: nowMs, changedAtMs: nowMs };
    else this.invalidate();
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
      // Recently changed documents are reread right after an outage, in case the server lost the write. A missing
      // document has nothing to lose, so it never counts as recently changed.
      changedAtMs: entry === null ? -Infinity : isSame ? before.changedAtMs : nowMs,
    };
    const isOwnWrite = known.value !== null && canonicalJson(known.value) === this.#unconfirmed;
    this.#cached = known;
    this.#isStale = false;
    this.#unconfirmed = undefined;
    if (before !== null && !isSame && !isOwnWrite) onLost?.();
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
