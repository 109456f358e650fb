/**
 * Reads what devices report about their deployments, once or continuously.
 *
 * @module
 */
import { BUCKETS, deploymentStatusFilter, deploymentStatusKey } from "../../contracts/buckets.ts";
import { deploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { DEPLOYMENT_STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import { forEachConcurrently } from "../../lib/async.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import { isKey } from "../../lib/bus/key.ts";
import type { Buckets, BucketSpace, BusEntry } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import { silentLogger } from "../../lib/log.ts";
import { decodeEntry, type FleetAccess, type ReceivedStatus, reportedValue } from "../ports/fleet_access.ts";
import { DEVICE_READS_AT_ONCE, type DeviceRead, isCheaperOneByOne, KEY_READS_AT_ONCE } from "./one_by_one.ts";

/** The most devices that get a watch each. More share one watch of the whole bucket. */
const WATCHED_ONE_BY_ONE_MAX = 8;
/** What reading one device's statuses costs. A consumer takes about as long as 32 KiB of a listing. */
const ONE_DEVICE: DeviceRead = { bucket: BUCKETS.deploymentStatus, alwaysUpTo: 8, costBytes: 32 * 1_024 };
/**
 * The most devices that get a snapshot each. It covers a page of the dashboard, which keeps its snapshots. For more
 * devices, it takes fewer round trips to list the bucket's keys, and to get theirs. One consumer with a filter for each
 * device is no cure, because it costs the server more than a listing of the whole bucket.
 */
const SNAPSHOTS_MAX = 128;
/** The shortest and longest delay before a failed watch is reopened. */
const WATCH_RETRY = { minMs: 1_000, maxMs: 30_000 };

function filtersFor(ids: readonly string[] | undefined): string[] {
  return ids !== undefined && ids.length <= WATCHED_ONE_BY_ONE_MAX ? ids.map(deploymentStatusFilter) : ["*.*"];
}

function deviceOf(key: string): string {
  return key.slice(0, key.indexOf("."));
}

/** Holds the valid deployment statuses, by device ID and then by NATS key. */
class Statuses {
  readonly #byDevice = new Map<string, Map<string, ReceivedStatus>>();

  take(entry: BusEntry): void {
    const { deleted, key, receivedAtMs } = entry;
    const status = reportedValue(decodeEntry(deleted ? null : entry, deploymentStatus, DEPLOYMENT_STATUS_MAX_BYTES));
    // A device can write any content, but only under its own key. So only the key proves who wrote the status.
    const isOwn = status !== undefined && key === deploymentStatusKey(status.deviceId, status.deploymentId);
    if (!isOwn) return this.delete(key);
    const own = this.#byDevice.get(status.deviceId) ?? new Map<string, ReceivedStatus>();
    own.set(key, { ...status, receivedAtMs });
    this.#byDevice.set(status.deviceId, own);
  }

  delete(key: string): void {
    const own = this.#byDevice.get(deviceOf(key));
    own?.delete(key);
    if (own?.size === 0) this.#byDevice.delete(deviceOf(key));
  }

  keys(): Set<string> {
    return new Set(this.#byDevice.values().flatMap((own) => own.keys()));
  }

  /** The statuses of these devices, sorted by deployment name. Leaves out the devices that report none. */
  of(ids: readonly string[]): [deviceId: string, ReceivedStatus[]][] {
    return ids.flatMap((id) => {
      const own = [...this.#byDevice.get(id)?.values() ?? []].sort((a, b) => (a.name ?? "") < (b.name ?? "") ? -1 : 1);
      return own.length === 0 ? [] : [[id, own]];
    });
  }
}

export async function readDeploymentStatuses(bus: Buckets, space: BucketSpace | undefined, ids: readonly string[]) {
  const bucket = await bus.bucket(BUCKETS.deploymentStatus);
  const wanted = new Set(ids);
  const statuses = new Statuses();
  const take = (entry: BusEntry | null) => {
    if (entry !== null && wanted.has(deviceOf(entry.key))) statuses.take(entry);
  };
  if (!await isCheaperOneByOne(space, ONE_DEVICE, ids.length)) {
    await bucket.snapshot("*.*", take);
  } else if (space === undefined || ids.length <= SNAPSHOTS_MAX) {
    await forEachConcurrently(ids, DEVICE_READS_AT_ONCE, (id) => bucket.snapshot(deploymentStatusFilter(id), take));
  } else {
    // A device can write under a key that `get` refuses. No valid status has such a key.
    const keys = (await space.keys(bucket.name)).filter((key) => wanted.has(deviceOf(key)) && isKey(key));
    await forEachConcurrently(keys, KEY_READS_AT_ONCE, async (key) => take(await bucket.get(key)));
  }
  return { found: new Map(statuses.of(ids)) };
}

/**
 * Returns a function that reads deployment statuses from a cache, which NATS watches keep up to date. While the cache
 * is behind, the function reads from NATS directly, so the caller promptly gets either fresh data or the real error.
 */
export function followDeploymentStatuses(
  bus: Buckets,
  space: BucketSpace | undefined,
  ids: readonly string[] | undefined,
  signal: AbortSignal,
): FleetAccess["deploymentStatuses"] {
  const watches = filtersFor(ids).map((filter) => watchStatuses(bus, filter));
  let hasStarted = false;
  return async (wanted) => {
    if (watches.every(({ informer }) => informer.isCurrent)) {
      return { found: new Map(watches.flatMap(({ statuses }) => statuses.of(wanted))) };
    }
    const listing = await readDeploymentStatuses(bus, space, wanted);
    if (!hasStarted) watches.forEach(({ informer }) => void informer.run(signal));
    hasStarted = true;
    return listing;
  };
}

function watchStatuses(bus: Buckets, filter: string) {
  const statuses = new Statuses();
  const source = bucketSource("deployment statuses", () => bus.bucket(BUCKETS.deploymentStatus), filter);
  const informer = new Informer(source, {
    cachedKeys: () => statuses.keys(),
    onPut: (entry) => statuses.take(entry),
    onDelete: (key) => statuses.delete(key),
  }, { retry: WATCH_RETRY, clock: systemClock, log: silentLogger });
  return { informer, statuses };
}
