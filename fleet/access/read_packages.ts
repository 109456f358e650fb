/**
 * Reads which versions of one source package the devices have. If many devices share their package lists, each list is
 * downloaded once. Only the requested versions stay in memory, not the lists.
 *
 * @module
 */
import { BUCKETS, packageListKey } from "../../contracts/buckets.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import {
  PACKAGE_LIST_MAX_BYTES,
  packageList,
  packageListDigest,
  versionsIn,
} from "../../contracts/devices/package_list.ts";
import type { Buckets, BusEntry, KvBucket } from "../../lib/bus/port.ts";
import { decodeEntry, type Listing, reportedValue } from "../ports/fleet_access.ts";

/**
 * The maximum number of package lists that are read in parallel. More could time out on a slow link, and fewer would
 * spend longer waiting for round trips.
 */
const READS_AT_ONCE = 64;
/**
 * If the number of different package lists exceeds this share of the devices, all lists are read in one snapshot. That
 * downloads a few lists twice, but saves a request for each.
 */
const SNAPSHOT_ABOVE_SHARE = 0.8;
/** The names of Podman's source package, which is `libpod` up to Debian 12. Either name finds both. */
const PODMAN_SOURCES = ["podman", "libpod"];

/** Reads the installed versions of a source package, by device id. A device that has not reported them has no entry. */
export async function readPackageVersions(bus: Buckets, name: string): Promise<Listing<Map<string, string[]>>> {
  const bucket = await bus.bucket(BUCKETS.devicePackages);
  const found = new Map<string, string[]>();

  async function readGroup(sha256: string | undefined, deviceIds: readonly string[]): Promise<void> {
    for (const [index, id] of deviceIds.entries()) {
      const entry = await bucket.get(packageListKey(id));
      if (entry === null) continue;
      // These devices reported the same digest, so one device's package list is valid for all of them, unless the list
      // has changed since and no longer matches that digest.
      const isShared = deviceIds.length > 1 && sha256Hex(entry.value) === sha256;
      const owners = isShared ? deviceIds.slice(index) : [id];
      const versions = versionsOf(entry, name);
      if (versions !== undefined) owners.forEach((owner) => found.set(owner, versions));
      if (isShared) return;
    }
  }

  const byDigest = await devicesByDigest(bucket);
  const deviceCount = byDigest.values().reduce((sum, ids) => sum + ids.length, 0);
  if (byDigest.size > deviceCount * SNAPSHOT_ABOVE_SHARE) return { found: await readEveryList(bucket, name) };
  const groups = byDigest.entries();
  await Promise.all(Array.from({ length: READS_AT_ONCE }, async () => {
    for (const [sha256, deviceIds] of groups) await readGroup(sha256, deviceIds);
  }));
  return { found };
}

async function readEveryList(bucket: KvBucket, name: string): Promise<Map<string, string[]>> {
  const found = new Map<string, string[]>();
  await bucket.snapshot(packageListKey("*"), (entry) => {
    const deviceId = entry.key.slice(0, entry.key.indexOf("."));
    const versions = versionsOf(entry, name);
    if (versions === undefined) found.delete(deviceId);
    else found.set(deviceId, versions);
  });
  return found;
}

/** The versions of a source package in a stored list. Undefined if the list is unreadable or a version is unknown. */
function versionsOf(entry: BusEntry, name: string): string[] | undefined {
  const list = reportedValue(decodeEntry(entry, packageList, PACKAGE_LIST_MAX_BYTES));
  if (list === undefined) return undefined;
  const sources = PODMAN_SOURCES.includes(name) ? PODMAN_SOURCES : [name];
  const versions = sources.flatMap((source) => versionsIn(list, source));
  if (!versions.every((version) => version !== undefined)) return undefined;
  // Each version is copied, because a substring would keep the whole list in memory.
  return versions.map((version) => [...version].join(""));
}

async function devicesByDigest(bucket: KvBucket): Promise<Map<string | undefined, string[]>> {
  const digests = new Map<string, string | undefined>();
  await bucket.snapshot("*", (entry) => {
    digests.set(entry.key, reportedValue(decodeEntry(entry, packageListDigest, PACKAGE_LIST_MAX_BYTES))?.sha256);
  });
  return Map.groupBy(digests.keys(), (id) => digests.get(id));
}
