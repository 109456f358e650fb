/**
 * A bus of a program that is killed at its n-th write: that write happens or not, and the program does nothing after it.
 * What it still waits for never comes, until the connection is closed.
 *
 * @module
 */
import type { BucketName, BucketSpec } from "../../contracts/buckets.ts";
import { busError } from "../../lib/bus/bus_error.ts";
import type { BucketSpace, Bus, BusAdmin, BusStatus, KvBucket } from "../../lib/bus/port.ts";

/** A bus that dies. */
export class DyingBus implements Bus, BusAdmin {
  /** Counted writes so far. */
  writes = 0;
  /** Resolves when the program is dead. */
  readonly dead: Promise<void>;
  readonly space: BucketSpace = {
    usage: (name) => this.#alive(() => this.#bus.space.usage(name)),
    extent: (name) => this.#alive(() => this.#bus.space.extent(name)),
    keys: (name) => this.#alive(() => this.#bus.space.keys(name)),
    clear: (name) => this.#write(name, ">", () => this.#bus.space.clear(name)),
    purge: (name, entry) => this.#write(name, entry.key, () => this.#bus.space.purge(name, entry)),
    enlarge: (name, maxBytes) => this.#alive(() => this.#bus.space.enlarge(name, maxBytes)),
  };
  readonly #bus: Bus & BusAdmin;
  readonly #nth: number;
  readonly #isApplied: boolean;
  readonly #counts: (bucket: BucketName, key: string) => boolean;
  readonly #closed = Promise.withResolvers<never>();
  readonly #die: () => void;
  #isDead = false;

  /**
   * @param bus The bus beneath
   * @param nth Which write, from 1
   * @param isApplied Whether it happens
   * @param counts Writes that count. Default all
   */
  constructor(
    bus: Bus & BusAdmin,
    nth: number,
    isApplied: boolean,
    counts: (bucket: BucketName, key: string) => boolean = () => true,
  ) {
    this.#bus = bus;
    this.#nth = nth;
    this.#isApplied = isApplied;
    this.#counts = counts;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.dead = promise;
    this.#die = resolve;
    // Nobody may be waiting when it is closed.
    this.#closed.promise.catch(() => {});
  }

  /** Whether the program is dead. */
  get isDead(): boolean {
    return this.#isDead;
  }

  async bucket(name: BucketName): Promise<KvBucket> {
    const bucket = await this.#alive(() => this.#bus.bucket(name));
    const write = <T>(key: string, work: () => Promise<T>) => this.#write(name, key, work);
    const last = bucket.last?.bind(bucket);
    return {
      name,
      ...last && { last: (filter) => this.#alive(() => last(filter)) },
      get: (key) => this.#alive(() => bucket.get(key)),
      put: (key, value) => write(key, () => bucket.put(key, value)),
      create: (key, value) => write(key, () => bucket.create(key, value)),
      update: (key, value, revision) => write(key, () => bucket.update(key, value, revision)),
      delete: (key, revision) => write(key, () => bucket.delete(key, revision)),
      snapshot: (filter, onEntry, from) => this.#alive(() => bucket.snapshot(filter, onEntry, from)),
      watch: (...how) => bucket.watch(...how),
    };
  }

  async #write<T>(bucket: BucketName, key: string, work: () => Promise<T>): Promise<T> {
    return await this.#alive(async () => {
      if (!this.#counts(bucket, key) || ++this.writes < this.#nth) return await work();
      this.#isDead = true;
      if (this.#isApplied) await work();
      this.#die();
      return await this.#closed.promise;
    });
  }

  async #alive<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isDead) return await this.#closed.promise;
    return await work();
  }

  restoreHold() {
    return this.#bus.restoreHold();
  }

  async ensureBuckets(specs: readonly BucketSpec[], fleetSize: number, replicas: number): Promise<void> {
    await this.#alive(() => this.#bus.ensureBuckets(specs, fleetSize, replicas));
  }

  onStatus(listener: (status: BusStatus) => void): () => void {
    return this.#bus.onStatus(listener);
  }

  get connected(): boolean {
    return this.#bus.connected;
  }

  get loginInClear(): boolean {
    return this.#bus.loginInClear;
  }

  flush(timeoutMs: number): Promise<void> {
    return this.#bus.flush(timeoutMs);
  }

  clockSkewMs(): Promise<number | null> {
    return this.#bus.clockSkewMs();
  }

  /** Closes the connection and fails pending calls. */
  async close(): Promise<void> {
    this.#isDead = true;
    this.#closed.reject(busError("E_BUS_CLOSED", "Cannot go on: the program was killed"));
    await this.#bus.close();
  }
}
