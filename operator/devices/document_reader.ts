/**
 * Reads a device's documents for decisions that must not use stale data. It answers from the cache if it can confirm
 * that the cache has caught up with NATS. Confirming that takes only a few requests for a whole batch of devices.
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

/** The NATS buckets to read before deciding whether to send a device an agent upgrade. */
const UPGRADE_BUCKETS = [BUCKETS.upgradeStatus, BUCKETS.deviceInfo, BUCKETS.upgradeIntent] as const;

/**
 * How many times to try to confirm that the cache is up to date, before reading directly from NATS. A try fails if the
 * device's documents change while the cache catches up. A second try then often succeeds.
 */
const CHECKS_MAX = 2;

/**
 * Reads a device's latest documents. Documents fetched directly from NATS are not added to the cache: only the NATS
 * watches update it, so that updates arrive in order.
 */
export class DocumentReader {
  readonly #context: OperatorContext;
  readonly #watches = new Map<DeviceBucket, WatchProgress>();

  constructor(context: OperatorContext) {
    this.#context = context;
  }

  /**
   * Returns the stream of updates that keeps the cache of a NATS bucket current. The stream for heartbeats also reports
   * jumps of the server's clock.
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
   * Returns the up-to-date documents needed to decide whether to send a device an agent upgrade. The heartbeat always
   * comes from the cache.
   *
   * @param distrustsCache Whether to read from NATS even if the cache has caught up
   */
  async readForAttempt(record: DeviceRecord, distrustsCache: boolean): Promise<Documents> {
    const confirmed = distrustsCache ? undefined : await this.#confirmCached(record.id, UPGRADE_BUCKETS);
    if (confirmed !== undefined) return confirmed;
    const read = await this.#readUpgrade(record.id);
    return { ...record.documents, ...read };
  }

  /**
   * Returns a device's cached documents after confirming that they are up to date, or undefined if it cannot confirm
   * that. The buckets are checked separately, so an update during the check could leave a mix of old and new documents.
   * A check therefore counts only if no document changed while it ran.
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
    // Read the upgrade status first. A device writes `device-info` before any status that depends on it, so the
    // `device-info` read afterwards cannot be too old for that status.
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
