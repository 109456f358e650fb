/**
 * Helpers for caching and writing the documents in NATS buckets. They tolerate malformed documents, since devices can
 * write anything. They also deduplicate values, since 100,000 devices often report the same ones.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { DOCUMENT_PROBLEM_MAX_CHARS, FLEET_SIZE_DEFAULT } from "../../contracts/core/limits.ts";
import type { KvBucket, WriteResult } from "../../lib/bus/port.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { LOG_STATES_MAX, type Logger } from "../../lib/log.ts";

/**
 * How many distinct values the {@link Interner} caches, not counting the extra room for each device. Typical values are
 * version numbers, and no fleet has nearly this many.
 */
export const INTERNED_TEXTS_MAX = 10_000;
/**
 * The log remembers a limited number of errors, so as not to repeat them. Each device raises the limit by this number:
 * one for each of its documents.
 */
const LOG_STATES_PER_DEVICE = 4;
/** How long to wait before logging the same error about a malformed document again, in ms. */
export const MALFORMED_LOG_WINDOW_MS = 24 * 3_600_000;
/**
 * Extra room in the cache of shared strings for each device. A device can have its own deployment, which adds two
 * strings: a name and a UID.
 */
export const INTERNED_TEXTS_PER_DEVICE = 2;

/** A decoded value, or why it is malformed. */
export type Decoding<T> =
  | { readonly value: T; readonly problem?: undefined }
  | { readonly value?: undefined; readonly problem: string };

/**
 * Runs `decode`. If it throws `E_DECODE`, returns the error's message, shortened for caching. Rethrows other errors.
 */
export function tryDecode<T>(decode: () => T): Decoding<T> {
  try {
    return { value: decode() };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { problem: bounded(error.message, DOCUMENT_PROBLEM_MAX_CHARS) };
  }
}

/** Returns how many distinct errors the log remembers in order to suppress repeats. */
export function logStatesMax(fleetSize: number): number {
  return LOG_STATES_MAX + LOG_STATES_PER_DEVICE * fleetSize;
}

/**
 * Counts malformed documents, and logs each distinct error once per {@link MALFORMED_LOG_WINDOW_MS}.
 *
 * It remembers a limited number of errors, and logs no new ones when full. Evicting old errors instead would make
 * recurring ones look new, and flood the log.
 */
export class MalformedLog {
  readonly #log: Logger;
  readonly #linesMax: number;
  readonly #clock: Clock;
  readonly #logged = new Set<string>();
  #windowEndMs = -Infinity;
  #count = 0;

  constructor(log: Logger, fleetSize: number = FLEET_SIZE_DEFAULT, clock: Clock = systemClock) {
    this.#log = log;
    this.#linesMax = logStatesMax(fleetSize);
    this.#clock = clock;
  }

  get count(): number {
    return this.#count;
  }

  /** Counts and logs a document's problem. Does nothing if `problem` is undefined. */
  report(bucket: BucketName, key: string, problem: string | undefined): void {
    if (problem === undefined) return;
    this.#count++;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#windowEndMs) {
      this.#windowEndMs = nowMs + MALFORMED_LOG_WINDOW_MS;
      this.#logged.clear();
    }
    const fields = { bucket, key: key.slice(0, 128), problem };
    const line = `${bucket}/${fields.key} ${problem}`;
    if (this.#logged.size > this.#linesMax || this.#logged.has(line)) return;
    this.#logged.add(line);
    if (this.#logged.size <= this.#linesMax) this.#log.warn("a document cannot be read", fields);
    else this.#log.warn("too many documents cannot be read to log each one", { logged: this.#linesMax });
  }

  /** Decodes a key. Reports an invalid one and returns undefined. */
  decodeKey<T>(bucket: BucketName, key: string, decode: (key: string, field: string) => T): T | undefined {
    const { value, problem } = tryDecode(() => decode(key, "key"));
    this.report(bucket, key, problem);
    return value;
  }
}

/** Keeps one copy of equal immutable values. */
export class Interner {
  // Strings and objects are cached separately. In one map, a string that a device sends could collide with the cache
  // key of an object.
  readonly #texts = new Map<string, string>();
  readonly #values = new Map<string, unknown>();
  readonly #sizeMax: number;

  constructor(fleetSize: number = FLEET_SIZE_DEFAULT) {
    this.#sizeMax = INTERNED_TEXTS_MAX + INTERNED_TEXTS_PER_DEVICE * fleetSize;
  }

  text(value: string): string {
    return this.#intern(this.#texts, value, () => value);
  }

  json<T extends object>(value: T): T {
    return this.internByKey(JSON.stringify(value), () => value);
  }

  /**
   * Returns the shared value for a key. Calls `make` only for a new key. Keys must be equal if and only if the values
   * are.
   */
  internByKey<T>(key: string, make: () => T): T {
    return this.#intern(this.#values, key, make) as T;
  }

  #intern<T>(values: Map<string, T>, key: string, make: () => T): T {
    const known = values.get(key);
    if (known !== undefined) return known;
    const value = make();
    // Empty the cache when it is full, since devices can send new values forever. This is cheap: each value still in
    // use just gets allocated once more.
    if (values.size >= this.#sizeMax) values.clear();
    values.set(key, value);
    return value;
  }
}

/** Encodes a document as canonical JSON, so that every operator process writes the same bytes. */
export function documentBytes(document: unknown): Uint8Array {
  return new TextEncoder().encode(canonicalJson(document));
}

/**
 * Writes a key only if its revision still equals `revision`. If `revision` is null, writes only if the key is absent.
 */
export function compareAndSet(
  bucket: KvBucket,
  key: string,
  value: Uint8Array,
  revision: number | null,
): Promise<WriteResult> {
  return revision === null ? bucket.create(key, value) : bucket.update(key, value, revision);
}
