/**
 * Caches the `device-logins` bucket for the auth callout, the service that approves NATS logins. Known devices can thus
 * log in without a read of the bucket, even while it is unreachable.
 *
 * One watch feeds all caches, so they see writes in order. Replacing a device's key relies on the order of three
 * writes. The first blocks the old key, the second revokes the device to disconnect it, and the third lifts the
 * revocation.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import {
  CALLOUT_FILTER,
  type KeyRecord,
  KEYS,
  needsApproval,
  type RevocationRecord,
  REVOCATIONS,
} from "../../fleet/logins/records.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry, KvBucket, RestoreHold } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { type Handlers, Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";

const PACING = { retry: { minMs: 100, maxMs: 1_000 }, sliceMs: 5 };

interface RegistrySource {
  bucket(): Promise<KvBucket>;
  restoreHold(): Promise<RestoreHold>;
}

export class Registry {
  /** Caches the devices' login keys. Like `#revoked` and `#waiting`, it is indexed by the record's name in NATS. */
  readonly #keys = new Map<string, KeyRecord>();
  readonly #revoked = new Set<string>();
  readonly #waiting = new Map<string, KeyRecord>();
  /**
   * Reads only the revocations, once at startup. A device with a token from an external issuer needs nothing else from
   * the bucket, so its login need not wait until the keys of all devices have been read.
   */
  readonly #firstLook: Informer<BusEntry>;
  readonly #informer: Informer<BusEntry>;
  readonly #source: RegistrySource;
  readonly #tried = Promise.withResolvers<void>();
  #bucket: KvBucket | undefined;
  /**
   * Called when a device is revoked, and again whenever the bucket is reloaded. If the stored revocation is malformed,
   * `record` is undefined but the device is still revoked.
   */
  onRevocation: (deviceId: string, record: RevocationRecord | undefined) => void = () => {};
  /**
   * Called when a key loses the right to log in under `deviceId`, because the key was replaced or its device was
   * renamed.
   */
  onHandover: (deviceId: string) => void = () => {};

  constructor(source: RegistrySource, clock: Clock, log: Logger) {
    this.#source = source;
    const options = { ...PACING, clock, log };
    const bind = () => this.#bind();
    const handlers: Handlers<BusEntry> = {
      cachedKeys: () => new Set([...this.#revoked, ...this.#keys.keys()]),
      onPut: (entry) => this.#put(entry),
      onDelete: (key) => {
        this.#revoked.delete(key);
        this.#cache(key, undefined);
      },
      onCurrent: this.#tried.resolve,
    };
    this.#firstLook = new Informer(bucketSource("revoked devices", bind, REVOCATIONS.filter), handlers, options);
    this.#informer = new Informer(bucketSource("device logins", bind, CALLOUT_FILTER), handlers, options);
  }

  /** Resolves once the revocations have been read, or the bucket was found missing. */
  get tried(): Promise<void> {
    return this.#tried.promise;
  }

  get isCurrent(): boolean {
    return this.#informer.isCurrent;
  }

  /**
   * The `device-logins` bucket.
   *
   * @throws {FleetError} until the list of revoked devices is loaded, so that a revoked device cannot log in
   */
  get bucket(): KvBucket {
    if (this.#bucket !== undefined && this.#firstLook.hasSynced) return this.#bucket;
    throw new FleetError("the registry has not been read yet", { code: "E_BUS_NO_BUCKET", retry: "transient" });
  }

  cachedKey(key: string): KeyRecord | undefined {
    return this.#keys.get(KEYS.key(key));
  }

  isRevoked(deviceId: string): boolean {
    return this.#revoked.has(REVOCATIONS.key(deviceId));
  }

  countWaitingWith(tokenId: string): number {
    return this.#waiting.values().reduce((count, record) => count + Number(record.tokenId === tokenId), 0);
  }

  async isRestoring(): Promise<boolean> {
    return await this.#source.restoreHold() === "restoring";
  }

  async run(signal: AbortSignal): Promise<void> {
    const listed = new AbortController();
    void this.#firstLook.synced.then(() => listed.abort());
    await this.#firstLook.run(AbortSignal.any([signal, listed.signal]));
    await this.#informer.run(signal);
  }

  async #bind(): Promise<KvBucket> {
    try {
      return this.#bucket = await this.#source.bucket();
    } catch (error) {
      this.#tried.resolve();
      throw error;
    }
  }

  #put(entry: BusEntry): void {
    const { key } = entry;
    if (REVOCATIONS.includes(key)) {
      this.#revoked.add(key);
      this.onRevocation(REVOCATIONS.nameOf(key), REVOCATIONS.decode(entry)?.record);
    } else if (KEYS.includes(key)) {
      const [before, after] = [this.#keys.get(key), KEYS.decode(entry)?.record];
      this.#cache(key, after);
      if (before !== undefined && after !== undefined && losesId(before, after)) this.onHandover(before.deviceId);
    }
  }

  #cache(key: string, record: KeyRecord | undefined): void {
    if (record === undefined) this.#keys.delete(key);
    else this.#keys.set(key, record);
    if (record?.state === "waiting") this.#waiting.set(key, record);
    else this.#waiting.delete(key);
  }
}

function losesId(before: KeyRecord, after: KeyRecord): boolean {
  if (needsApproval(before) || before.state === "revoked") return false;
  return after.replacedAt !== undefined || after.formerId === before.deviceId;
}
