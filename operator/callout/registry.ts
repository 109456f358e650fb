/**
 * The callout's view of the `device-logins` bucket. Its caches answer the logins of known devices without a request, and
 * go on doing so while the bucket is out of reach.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import { type KeyRecord, KEYS, type RevocationRecord, REVOCATIONS } from "../../fleet/logins/records.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry, KvBucket, RestoreHold } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";

const PACING = { retry: { minMs: 100, maxMs: 1_000 }, sliceMs: 5 };

interface RegistrySource {
  bucket(): Promise<KvBucket>;
  restoreHold(): Promise<RestoreHold>;
}

export class Registry {
  /** All three by their key in the bucket. */
  readonly #keys = new Map<string, KeyRecord>();
  readonly #revoked = new Set<string>();
  readonly #waiting = new Map<string, KeyRecord>();
  readonly #keyInformer: Informer<BusEntry>;
  readonly #revocationInformer: Informer<BusEntry>;
  readonly #source: RegistrySource;
  readonly #tried = Promise.withResolvers<void>();
  #bucket: KvBucket | undefined;
  /** Called for each revocation, and again with each listing. A malformed one revokes too, and comes without a record. */
  onRevocation: (deviceId: string, record: RevocationRecord | undefined) => void = () => {};

  constructor(source: RegistrySource, clock: Clock, log: Logger) {
    this.#source = source;
    const options = { ...PACING, clock, log };
    const bind = () => this.#bind();
    this.#revocationInformer = new Informer(bucketSource("revoked devices", bind, REVOCATIONS.filter), {
      cachedKeys: () => new Set(this.#revoked),
      onPut: (entry) => {
        this.#revoked.add(entry.key);
        this.onRevocation(REVOCATIONS.nameOf(entry.key), REVOCATIONS.decode(entry)?.record);
      },
      onDelete: (key) => this.#revoked.delete(key),
      onCurrent: this.#tried.resolve,
    }, options);
    this.#keyInformer = new Informer(bucketSource("device keys", bind, KEYS.filter), {
      cachedKeys: () => new Set(this.#keys.keys()),
      onPut: (entry) => this.#cache(entry.key, KEYS.decode(entry)?.record),
      onDelete: (key) => this.#cache(key, undefined),
    }, options);
  }

  /** Resolves once the revocations have been read, or the bucket was found missing. */
  get tried(): Promise<void> {
    return this.#tried.promise;
  }

  get isCurrent(): boolean {
    return this.#revocationInformer.isCurrent && this.#keyInformer.isCurrent;
  }

  /** @throws {FleetError} until the revocations are known: no key is admitted without them */
  get bucket(): KvBucket {
    if (this.#bucket !== undefined && this.#revocationInformer.hasSynced) return this.#bucket;
    throw new FleetError("the registry has not been read yet", { code: "E_BUS_NO_BUCKET", retry: "transient" });
  }

  cachedKey(key: string): KeyRecord | undefined {
    return this.#keys.get(KEYS.key(key));
  }

  isRevoked(deviceId: string): boolean {
    return this.#revoked.has(REVOCATIONS.key(deviceId));
  }

  waitingWith(tokenId: string): number {
    return this.#waiting.values().reduce((count, record) => count + Number(record.tokenId === tokenId), 0);
  }

  async isRestoring(): Promise<boolean> {
    return await this.#source.restoreHold() === "restoring";
  }

  async run(signal: AbortSignal): Promise<void> {
    const revocations = this.#revocationInformer.run(signal);
    await this.#revocationInformer.synced;
    await Promise.all([revocations, this.#keyInformer.run(signal)]);
  }

  async #bind(): Promise<KvBucket> {
    try {
      return this.#bucket = await this.#source.bucket();
    } catch (error) {
      this.#tried.resolve();
      throw error;
    }
  }

  #cache(key: string, record: KeyRecord | undefined): void {
    if (record === undefined) this.#keys.delete(key);
    else this.#keys.set(key, record);
    if (record?.state === "waiting") this.#waiting.set(key, record);
    else this.#waiting.delete(key);
  }
}
