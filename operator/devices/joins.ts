/**
 * Creates a Device resource for each device that joins the fleet. Also raises an alarm about devices that were refused,
 * await approval, or might still be connected after being revoked.
 *
 * This runs independently of the controllers, so that they keep working if NATS denies access to the logins bucket.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceSpec, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { ALARM_NAMES_MAX, type AlarmOf, type RefusingToken } from "../../fleet/ports/alarms.ts";
import {
  ID_SUFFIX_CHARS,
  type KeyRecord,
  KEYS,
  needsApproval,
  type Records,
  REFUSALS,
  type RefusalsRecord,
  type RevocationRecord,
  REVOCATIONS,
  type TokenRecord,
  tokenRefusal,
  TOKENS,
} from "../../fleet/logins/records.ts";
import { refusedCount } from "../../fleet/logins/refusals.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import { PACING, RECONCILE_CONCURRENCY, WorkQueue } from "../runtime/work_queue.ts";

interface JoinsOptions {
  readonly bucket: () => Promise<KvBucket>;
  /** The store in which to create Device resources. If it is undefined, nothing is written. */
  readonly store: ResourceStore | undefined;
  readonly clock: Clock;
  readonly log: Logger;
}

export class Joins {
  readonly #options: JoinsOptions;
  readonly #queue: WorkQueue;
  readonly #keyInformer: Informer<BusEntry>;
  readonly #tokenInformer: Informer<BusEntry>;
  readonly #revocationInformer: Informer<BusEntry>;
  readonly #refusalInformer: Informer<BusEntry>;
  /** The public keys of devices that have no Device yet, by id. */
  readonly #joined = new Map<string, string>();
  /** For each device id: when the device's current key joined, and which join token it used. */
  readonly #joins = new Map<string, DeviceStatus["joined"]>();
  /** The device keys that await approval. This map and the next three are indexed by NATS key, not by device id. */
  readonly #waiting = new Map<string, KeyRecord>();
  readonly #tokens = new Map<string, TokenRecord>();
  readonly #revocations = new Map<string, RevocationRecord>();
  readonly #refusals = new Map<string, RefusalsRecord>();
  /**
   * The bucket revision of the last device key record that the watch delivered. `isJoining` reads any newer records
   * itself.
   */
  #revision = 0;
  /** Called when a device's access is no longer revoked. */
  onUnrevoked: (id: string) => void = () => {};
  /** Called when a device's join details (which token it used, and when) might have changed. */
  onJoin: (id: string) => void = () => {};

  constructor(options: JoinsOptions) {
    const { bucket, clock, log } = this.#options = options;
    this.#queue = new WorkQueue({
      ...PACING,
      concurrency: RECONCILE_CONCURRENCY,
      handle: (id) => this.#admit(id),
      onError: (_key, error) =>
        log.state("joins", "cannot create a joined device", { error: errorText(error) }, "warn"),
      clock,
    });
    const informing = { ...PACING, clock, log };
    this.#keyInformer = new Informer(bucketSource("device keys", bucket, KEYS.filter), {
      cachedKeys: () => {
        // This is called before the bucket is read from scratch. Forget the last revision, because revision numbers
        // start over if the bucket was recreated.
        this.#revision = 0;
        return new Set(this.#waiting.keys());
      },
      onPut: (entry) => this.#onKey(entry),
      onDelete: (key) => this.#waiting.delete(key),
    }, informing);
    const collect = <T>(name: string, records: Records<T>, into: Map<string, T>, onGone = (_name: string) => {}) =>
      // Use the NATS wildcard `>`, so that this watch's filter differs from the auth callout's. `fleetctl token create`
      // checks that the auth callout is running by looking for a watch with the callout's filter. With the same filter,
      // this watch would pass for a running auth callout.
      new Informer(bucketSource(name, bucket, records.key(">")), {
        cachedKeys: () => new Set(into.keys()),
        onPut: (entry) => {
          const stored = records.decode(entry);
          if (stored !== null) into.set(entry.key, stored.record);
          else into.delete(entry.key);
        },
        onDelete: (key) => {
          into.delete(key);
          onGone(records.nameOf(key));
        },
      }, informing);
    this.#tokenInformer = collect("join tokens", TOKENS, this.#tokens);
    this.#revocationInformer = collect("revocations", REVOCATIONS, this.#revocations, (id) => this.onUnrevoked(id));
    this.#refusalInformer = collect("refused joins", REFUSALS, this.#refusals);
  }

  joinOf(id: string): DeviceStatus["joined"] {
    return this.#joins.get(id);
  }

  /**
   * Returns the value of `spec.retired` for a device revoked with `fleetctl device revoke`. Undefined if it is not
   * revoked.
   */
  retirementOf(id: string): DeviceSpec["retired"] {
    const record = this.#revocations.get(REVOCATIONS.key(id));
    return record && defined({ at: record.revokedAt, revokedAt: record.revokedAt, reason: record.reason });
  }

  /**
   * Whether the device has just joined. If so, this class is about to create its Device resource with the right groups.
   *
   * The device can send its first report before the resource exists. The caller must not create a Device from that
   * report. The Device would have no groups, and on Kubernetes the operator is not allowed to add them later.
   *
   * @throws {FleetError} if the device keys have not been loaded yet
   */
  async isJoining(id: string): Promise<boolean> {
    if (id.at(-ID_SUFFIX_CHARS - 1) !== "-") return false;
    const bucket = await this.#options.bucket().catch((error) =>
      isFleetError(error, "E_BUS_NO_BUCKET") ? null : Promise.reject(error)
    );
    if (bucket === null) return false;
    if (this.#joined.has(id)) return true;
    if (!this.#keyInformer.isCurrent) {
      throw new FleetError(`Cannot tell yet whether ${id} has just joined`, { code: "E_STATE", retry: "transient" });
    }
    let isJoining = false;
    await bucket.snapshot(KEYS.filter, (entry) => {
      const record = KEYS.decode(entry)?.record;
      isJoining ||= record?.deviceId === id && record.state === "joined";
    }, this.#revision);
    return isJoining;
  }

  /** The alarm about joins and revocations that need a person, or undefined if there are none. */
  alarm(): AlarmOf["joins"] | undefined {
    const unconfirmedTokens = [...this.#tokens.values()].filter((token) => token.unconfirmed).length;
    const notEvicted = [...this.#revocations].filter(([, { eviction }]) => eviction !== "done");
    const refusing = this.#refusingTokens();
    if (this.#waiting.size + unconfirmedTokens + notEvicted.length + refusing.length === 0) return undefined;
    const summarizeIds = (ids: string[]) => ({ count: ids.length, names: ids.sort().slice(0, ALARM_NAMES_MAX) });
    const inState = (state: KeyRecord["state"]) =>
      summarizeIds(
        [...this.#waiting.values()].filter((record) => record.state === state).map(({ deviceId }) => deviceId),
      );
    return {
      waiting: inState("waiting"),
      returning: inState("returning"),
      unconfirmedTokens,
      notEvicted: summarizeIds(notEvicted.map(([key]) => REVOCATIONS.nameOf(key))),
      refusing: refusing.slice(0, ALARM_NAMES_MAX),
    };
  }

  /** The join tokens that are refusing devices. Those with the most refused devices come first. */
  #refusingTokens(): RefusingToken[] {
    const nowMs = this.#options.clock.nowMs();
    return [...this.#refusals].flatMap(([key, record]) => {
      const id = REFUSALS.nameOf(key);
      const token = this.#tokens.get(TOKENS.key(id));
      if (token === undefined) return [];
      const devices = refusedCount(token, record, nowMs);
      const expiredAt = tokenRefusal(token, nowMs) === "TokenExpired" ? token.expiresAt : undefined;
      const uses = token.used >= token.uses ? token.uses : undefined;
      return devices === 0 ? [] : [defined({ id, devices, expiredAt, uses })];
    }).sort((a, b) => b.devices - a.devices);
  }

  async run(signal: AbortSignal): Promise<void> {
    const parts = [
      this.#queue,
      this.#keyInformer,
      this.#tokenInformer,
      this.#revocationInformer,
      this.#refusalInformer,
    ];
    await Promise.all(parts.map((part) => part.run(signal)));
  }

  #onKey(entry: BusEntry): void {
    this.#revision = entry.revision;
    const record = KEYS.decode(entry)?.record;
    if (record !== undefined && needsApproval(record)) this.#waiting.set(entry.key, record);
    else this.#waiting.delete(entry.key);
    if (record !== undefined && !needsApproval(record) && record.replacedAt === undefined) {
      this.#joins.set(record.deviceId, { tokenId: record.tokenId, at: record.since });
      this.onJoin(record.deviceId);
    }
    if (record?.state !== "joined") return;
    this.#joined.set(record.deviceId, KEYS.nameOf(entry.key));
    this.#queue.add(record.deviceId);
  }

  async #admit(id: string): Promise<null> {
    const { log, store } = this.#options;
    const key = this.#joined.get(id);
    if (store === undefined || key === undefined) return null;
    const bucket = await this.#options.bucket();
    // Reread the key's record instead of trusting the cache. Another operator instance might have created the Device
    // already. If a user has deleted it since, it must not be created again.
    const record = (await KEYS.get(bucket, key))?.record;
    if (record?.state === "joined") {
      const { groups = [], labels = {} } = (await TOKENS.get(bucket, record.tokenId))?.record ?? {};
      const { ok } = await store.create("Device", { name: id, labels, spec: { groups } });
      if (ok) log.info("device joined", { device: id, joinedWith: record.tokenId });
      await KEYS.change(bucket, key, (stored) => stored.state === "joined" ? { ...stored, state: "admitted" } : stored);
    }
    this.#joined.delete(id);
    return null;
  }
}
