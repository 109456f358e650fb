/**
 * Watches the `fleet-secrets` bucket, and copies each secret to `device-secrets` for the devices whose deployments use
 * it.
 *
 * A secret is read when a device needs it, and then cached for one second. If the NATS server denies access to these
 * two buckets, the fleet has no secrets.
 *
 * @module
 */
import { type BucketName, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, decodeError } from "../../contracts/core/codec.ts";
import type { DesiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { deviceSecretKey, SECRET_SCHEMA } from "../../contracts/containers/secrets.ts";
import { secretKey, type SecretRef, type StoredSecret, storedSecret } from "../../contracts/history/stored_secret.ts";
import { REVOCATIONS } from "../../fleet/logins/records.ts";
import { type Recipient, SecretCatalog, withoutValues } from "../../fleet/secrets/catalog.ts";
import { namedBy, versionsOf } from "../../fleet/secrets/device_values.ts";
import { pause } from "../../lib/async.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Source } from "../../lib/informer.ts";
import { splitKey } from "../cache/deployment_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { type Decoding, documentBytes, tryDecode } from "../runtime/documents.ts";
import { RecentReads, REREAD_MS } from "../runtime/recent_reads.ts";

/** How often to check whether the buckets of secrets have become available, in ms. The check sends no request. */
const AVAILABILITY_POLL_MS = 5_000;

/**
 * Callbacks for changes to secrets. After such a change, the desired state of the affected devices must be recomputed.
 */
interface SecretListener {
  onRecord(secret: SecretRef): void;
  /** Called when a device's copy of a secret is lost, or is written or deleted by another operator process. */
  onDelivery(deviceId: string): void;
}

export class Secrets {
  readonly catalog = new SecretCatalog();
  readonly #context: OperatorContext;
  readonly #listener: SecretListener;
  /** The records in `fleet-secrets`, by key. `secret` is undefined for a record that cannot be read. */
  readonly #records = new Map<string, { readonly revision: number; readonly secret: SecretRef | undefined }>();
  /** The secret versions that each device has a copy of in the `device-secrets` bucket, by device ID. */
  readonly #delivered = new Map<string, Set<string>>();
  readonly #recent: RecentReads<BusEntry | null>;

  constructor(context: OperatorContext, listener: SecretListener) {
    const { bucket, clock, inform } = this.#context = context;
    this.#listener = listener;
    this.#recent = new RecentReads(async (key) => await (await bucket(BUCKETS.secrets)).get(key), REREAD_MS, clock);
    inform(this.#source(BUCKETS.secrets), {
      cachedKeys: () => new Set(this.#records.keys()),
      onPut: (entry) => this.#onRecord(entry.key, entry),
      onDelete: (key) => this.#onRecord(key, null),
    });
    inform(this.#source(BUCKETS.deviceSecrets), {
      cachedKeys: () =>
        new Set(this.#delivered.entries().flatMap(([id, all]) => all.values().map((one) => deviceSecretKey(id, one)))),
      onPut: ({ key }) => this.#onDelivery(key, true),
      onDelete: (key) => this.#onDelivery(key, false),
    });
  }

  /**
   * Whether the cached copies of these secrets are still the latest in the NATS bucket. The watch can lag behind.
   *
   * @param isStrict Whether to read each record afresh, instead of reusing a read from the last second
   */
  async matchBucket(refs: readonly SecretRef[], isStrict = false): Promise<boolean> {
    for (const key of this.#isAvailable ? refs.map(secretKey) : []) {
      if (isStrict) this.#recent.forget(key);
      if ((await this.#recent.get(key))?.revision !== this.#records.get(key)?.revision) return false;
    }
    return true;
  }

  /**
   * Gives the device a copy of each secret that the deployments in `entries` use. A secret that no longer exists is
   * skipped without an error, because the device might still have it. A revoked device gets no secrets.
   *
   * @param stored The deployments that the device already has. If none of them uses a secret, another operator process
   * might just have deleted the device's copy. So that secret is written even if the cache lists it as delivered
   */
  async deliver(device: Recipient, entries: readonly DesiredDeployment[], stored = entries): Promise<void> {
    const { id } = device;
    const present = this.#neededVersions(device, stored).intersection(this.#delivered.get(id) ?? new Set());
    const missing = this.#neededVersions(device, entries).difference(present);
    if (missing.size === 0 || await this.#isRevoked(id)) return;
    for (const version of missing) {
      const secret = this.catalog.ofVersion(version);
      const entry = secret && await this.#recent.get(secretKey(secret));
      const found = entry && readRecord(entry).value?.versions.find((one) => one.version === version);
      if (!found) continue;
      const bucket = await this.#context.bucket(BUCKETS.deviceSecrets);
      // Ignore a write conflict. Each version of a secret has a fixed value, so the right value is already stored.
      await bucket.create(deviceSecretKey(id, version), documentBytes({ schema: SECRET_SCHEMA, ...found.value }));
      this.#noteDelivery(id, version, true);
    }
  }

  /**
   * Returns the secret versions that were delivered to the device and can now be deleted. Versions that the device
   * might need next are kept, because another operator process could be about to send a deployment that uses them.
   *
   * @param coming The latest containers of the deployments that target the device, even if the device has not received
   * them yet
   */
  unneeded(device: Recipient, entries: readonly DesiredDeployment[], coming: readonly PodmanV0[]): ReadonlySet<string> {
    const needed = this.#neededVersions(device, entries);
    const workloads = [...entries.map(({ podmanV0 }) => podmanV0), ...coming];
    const newer = workloads.flatMap((workload) => namedBy(workload).secrets).flatMap((name) => {
      const [record] = this.catalog.candidates("secret", name, device);
      const newestFirst = record?.versions.map(({ version }) => version) ?? [];
      const oldestNeededIndex = newestFirst.findLastIndex((version) => needed.has(version));
      return oldestNeededIndex === -1 ? newestFirst : newestFirst.slice(0, oldestNeededIndex);
    });
    return this.#delivered.get(device.id)?.difference(needed.union(new Set(newer))) ?? new Set();
  }

  async withdraw(id: string, versions: Iterable<string>): Promise<void> {
    for (const version of versions) {
      await (await this.#context.bucket(BUCKETS.deviceSecrets)).delete(deviceSecretKey(id, version));
      this.#noteDelivery(id, version, false);
    }
  }

  /**
   * Whether this device could need a secret delivered or withdrawn: the fleet has secrets, or the device has copies.
   */
  concerns(id: string): boolean {
    return !this.catalog.isEmpty || this.#delivered.has(id);
  }

  /**
   * Returns the secret versions that these deployments use, except those that the device has no right to read. A device
   * that leaves a group thus loses the group's secrets at once, without waiting for a rollout.
   */
  #neededVersions(device: Recipient, entries: readonly DesiredDeployment[]): Set<string> {
    return new Set(entries.flatMap(versionsOf).filter((version) => !this.catalog.isForeign(version, device)));
  }

  /**
   * Whether the device's login has been revoked. Such a device can still be connected and look active. This reads NATS
   * directly: administrators rotate secrets right after a revocation, and a stale cache would leak the new ones.
   */
  async #isRevoked(id: string): Promise<boolean> {
    const { bucket, unavailable } = this.#context;
    if (unavailable?.has(BUCKETS.logins)) return false;
    try {
      return await (await bucket(BUCKETS.logins)).get(REVOCATIONS.key(id)) !== null;
    } catch (error) {
      if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
      return false;
    }
  }

  get #isAvailable(): boolean {
    const { unavailable } = this.#context;
    return !unavailable?.has(BUCKETS.secrets) && !unavailable?.has(BUCKETS.deviceSecrets);
  }

  /**
   * Returns a stream of the changes in a NATS bucket of secrets. While either bucket of secrets is unavailable, the
   * stream reports an empty bucket, so that the rest of the operator need not wait.
   */
  #source(name: BucketName): Source<BusEntry> {
    const { bucket, clock } = this.#context;
    const source = bucketSource(name, () => bucket(name), ">");
    const isAvailable = () => this.#isAvailable;
    async function* nothing(signal: AbortSignal) {
      yield { kind: "current" } as const;
      while (!isAvailable() && !signal.aborted) await pause(clock, AVAILABILITY_POLL_MS, signal);
    }
    return { name, open: (signal, onLoss) => isAvailable() ? source.open(signal, onLoss) : nothing(signal) };
  }

  #onRecord(key: string, entry: BusEntry | null): void {
    const before = this.#records.get(key)?.secret;
    const { problem, value } = entry === null ? {} as Partial<Decoding<StoredSecret>> : readRecord(entry);
    this.#context.malformed.report(BUCKETS.secrets, key, problem);
    this.#recent.forget(key);
    const secret = value && withoutValues(value);
    if (entry === null) this.#records.delete(key);
    else this.#records.set(key, { revision: entry.revision, secret });
    if (secret !== undefined) this.catalog.put(secret);
    else if (before !== undefined) this.catalog.drop(before);
    const changed = secret ?? before;
    if (changed !== undefined) this.#listener.onRecord(changed);
  }

  #onDelivery(key: string, isThere: boolean): void {
    const [id, version] = splitKey(key);
    if ((this.#delivered.get(id)?.has(version) ?? false) === isThere) return;
    this.#noteDelivery(id, version, isThere);
    this.#listener.onDelivery(id);
  }

  #noteDelivery(id: string, version: string, isThere: boolean): void {
    const versions = this.#delivered.get(id) ?? new Set<string>();
    if (isThere) versions.add(this.#context.interner.text(version));
    else versions.delete(version);
    if (versions.size === 0) this.#delivered.delete(id);
    else this.#delivered.set(id, versions);
  }
}

function readRecord({ key, value }: BusEntry): Decoding<StoredSecret> {
  return tryDecode(() => {
    const secret = decodeBytes(storedSecret, value, documentMaxBytes(BUCKETS.secrets));
    if (secretKey(secret) !== key) throw decodeError("name", "is not the one of the key");
    return secret;
  });
}
