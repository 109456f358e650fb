/**
 * Reads a device's documents for a decision that must not rest on a lagging watch. Where the watches prove to be
 * current the cache answers, which costs a few requests for a whole batch of devices.
 *
 * @module
 */
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { getHeartbeat, heartbeatEvents } from "../../fleet/access/heartbeat_copies.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import { WatchProgress } from "../../lib/bus/watch_progress.ts";
import type { Source } from "../../lib/informer.ts";
import { type CachedDocument, decodeDeviceDocument, type DeviceBucket } from "../cache/device_documents.ts";
import type { DeviceRecord } from "../cache/fleet_cache.ts";
import type { OperatorContext } from "../controller/context.ts";

type Documents = DeviceRecord["documents"];

/** The buckets whose documents decide whether a device gets an upgrade attempt. */
const UPGRADE_BUCKETS = [BUCKETS.upgradeStatus, BUCKETS.deviceInfo, BUCKETS.upgradeIntent] as const;

/**
 * How many times the cache is checked before the buckets are read instead. A lagging watch changes the cache during the
 * first check, so a second check often succeeds.
 */
const CHECKS_MAX = 2;

/**
 * Reads a device's current documents. The results are not cached, because the cache must receive documents in the order
 * of their watch.
 */
export class DocumentReader {
  readonly #context: OperatorContext;
  readonly #watches = new Map<DeviceBucket, WatchProgress>();

  constructor(context: OperatorContext) {
    this.#context = context;
  }

  /**
   * The source for the informer that caches a bucket. The source of heartbeats also delivers the mark of a clock step.
   */
  source(name: DeviceBucket): Source<BusEntry> {
    const { bucket, clock } = this.#context;
    const progress = new WatchProgress(clock);
    this.#watches.set(name, progress);
    return {
      name,
      async open(signal, onLoss) {
        if (name !== BUCKETS.deviceHeartbeat) return progress.watch(await bucket(name), "*", signal, onLoss);
        return heartbeatEvents(progress.watch(await bucket(name), ">", signal, onLoss));
      },
    };
  }

  async readAll(id: string): Promise<Documents> {
    return await this.#confirmCached(id, [BUCKETS.deviceHeartbeat, ...UPGRADE_BUCKETS]) ??
      // Read the heartbeat first. If a restarted agent sent it, the `device-info` read afterwards shows the restart.
      { [BUCKETS.deviceHeartbeat]: await this.#read(BUCKETS.deviceHeartbeat, id), ...await this.#readUpgrade(id) };
  }

  async hasInfo(id: string): Promise<boolean> {
    return await this.#read(BUCKETS.deviceInfo, id) !== null;
  }

  /**
   * Returns the current documents that decide an upgrade attempt. The heartbeat always comes from the cache.
   *
   * @param distrustsCache Whether to read the documents even if their watches are current
   */
  async readForAttempt(record: DeviceRecord, distrustsCache: boolean): Promise<Documents> {
    const confirmed = distrustsCache ? undefined : await this.#confirmCached(record.id, UPGRADE_BUCKETS);
    if (confirmed !== undefined) return confirmed;
    const read = await this.#readUpgrade(record.id);
    return { ...record.documents, ...read };
  }

  /**
   * The cached documents, if they were all the newest at the time of the call. A document that arrives during the check
   * may depend on another document that was written after its bucket was checked. So any change during the check fails
   * it.
   */
  async #confirmCached(id: string, buckets: readonly DeviceBucket[]): Promise<Documents | undefined> {
    const { fleet } = this.#context;
    for (let checks = 0; checks < CHECKS_MAX; checks++) {
      const cached = fleet.device(id)?.documents;
      if (cached === undefined) break;
      const before = { ...cached };
      const areCurrent = await Promise.all(buckets.map((name) => this.#watches.get(name)?.catchUp()));
      if (!areCurrent.every(Boolean)) break;
      const after = fleet.device(id)?.documents;
      if (after && buckets.every((name) => after[name] === before[name])) return { ...after };
    }
    return undefined;
  }

  async #readUpgrade(id: string): Promise<Omit<Documents, typeof BUCKETS.deviceHeartbeat>> {
    // A device writes `device-info` before any upgrade status that depends on it. Reading them in the opposite order
    // never pairs a new status with an outdated `device-info`.
    const status = await this.#read(BUCKETS.upgradeStatus, id);
    const [info, intent] = await Promise.all([
      this.#read(BUCKETS.deviceInfo, id),
      this.#read(BUCKETS.upgradeIntent, id),
    ]);
    return { [BUCKETS.upgradeStatus]: status, [BUCKETS.deviceInfo]: info, [BUCKETS.upgradeIntent]: intent };
  }

  async #read<B extends DeviceBucket>(name: B, id: string): Promise<CachedDocument<B> | null> {
    const { bucket, interner } = this.#context;
    const [bound, key] = [await bucket(name), deviceKey(id)];
    const entry = await (name === BUCKETS.deviceHeartbeat ? getHeartbeat(bound, key) : bound.get(key));
    return entry === null ? null : decodeDeviceDocument(name, entry, interner);
  }
}
