/**
 * Reading bucket documents into caches, and writing them back. Devices write their own keys, so any document may be
 * malformed, and a large fleet sends the same values 100,000 times.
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
 * The maximum number of interned strings, not counting the allowance per device. It is far more than the number of
 * versions in a fleet.
 */
export const INTERNED_TEXTS_MAX = 10_000;
/** How many more distinct problems the log keeps track of for each device: one for each of the device's documents. */
const LOG_STATES_PER_DEVICE = 4;
/** Time after which a document that is still written malformed is logged again, in ms. */
export const MALFORMED_LOG_WINDOW_MS = 24 * 3_600_000;
/** How many more values may be interned for each device, which may have its own deployment with a name and a UID. */
export const INTERNED_TEXTS_PER_DEVICE = 2;

/** A decoded value, or why it is malformed. */
export type Decoding<T> =
  | { readonly value: T; readonly problem?: undefined }
  | { readonly value?: undefined; readonly problem: string };

/** Turns `E_DECODE` into a problem short enough to cache. Other errors pass through. */
export function tryDecode<T>(decode: () => T): Decoding<T> {
  try {
    return { value: decode() };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { problem: bounded(error.message, DOCUMENT_PROBLEM_MAX_CHARS) };
  }
}

/** How many distinct problems the log of a fleet keeps track of. */
export function logStatesMax(fleetSize: number): number {
  return LOG_STATES_MAX + LOG_STATES_PER_DEVICE * fleetSize;
}

/**
 * Counts malformed documents, and logs each problem of a document once per {@link MALFORMED_LOG_WINDOW_MS}. When it can
 * remember no more problems, it stops logging new ones. If it forgot old ones instead, it would log every malformed
 * heartbeat again.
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
  // Separate maps: a text from a device could equal the key of an object.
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
    // Devices may send new values forever. Starting over costs one more copy of each value that is still in use.
    if (values.size >= this.#sizeMax) values.clear();
    values.set(key, value);
    return value;
  }
}

/** Encodes a document as canonical JSON, so that every operator writes the same bytes. */
export function documentBytes(document: unknown): Uint8Array {
  return new TextEncoder().encode(canonicalJson(document));
}

/** Writes a key if it is still at `revision`, or, for null, if it has no value. */
export function compareAndSet(
  bucket: KvBucket,
  key: string,
  value: Uint8Array,
  revision: number | null,
): Promise<WriteResult> {
  return revision === null ? bucket.create(key, value) : bucket.update(key, value, revision);
}
