/**
 * Reads which versions of one source package the devices have. If several devices have the same package list, it is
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
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import { decodeEntry, type Listing, reportedValue } from "../ports/fleet_access.ts";

/**
 * The maximum number of package lists that are read in parallel. More could time out on a slow link, and fewer would
 * spend longer waiting for round trips.
 */
const READS_AT_ONCE = 64;

/** Reads the installed versions of a source package, by device id. A device that has not reported them has no entry. */
export async function readPackageVersions(bus: Bus, name: string): Promise<Listing<Map<string, string[]>>> {
  const bucket = await bus.bucket(BUCKETS.devicePackages);
  const found = new Map<string, string[]>();

  async function readGroup(sha256: string | undefined, deviceIds: readonly string[]): Promise<void> {
    for (const [index, id] of deviceIds.entries()) {
      const entry = await bucket.get(packageListKey(id));
      const list = reportedValue(decodeEntry(entry, packageList, PACKAGE_LIST_MAX_BYTES));
      if (entry === null || list === undefined) continue;
      // These devices reported the same digest, so one device's package list is valid for all of them, unless the list
      // has changed since and no longer matches that digest.
      const isShared = deviceIds.length > 1 && sha256Hex(entry.value) === sha256;
      const owners = isShared ? deviceIds.slice(index) : [id];
      // Each version is copied, because a substring would keep the whole list in memory.
      const versions = versionsIn(list, name)?.map((version) => [...version].join(""));
      if (versions !== undefined) owners.forEach((owner) => found.set(owner, versions));
      if (isShared) return;
    }
  }

  const groups = (await devicesByDigest(bucket)).entries();
  await Promise.all(Array.from({ length: READS_AT_ONCE }, async () => {
    for (const [sha256, deviceIds] of groups) await readGroup(sha256, deviceIds);
  }));
  return { found };
}

async function devicesByDigest(bucket: KvBucket): Promise<Map<string | undefined, string[]>> {
  const digests = new Map<string, string | undefined>();
  await bucket.snapshot("*", (entry) => {
    digests.set(entry.key, reportedValue(decodeEntry(entry, packageListDigest, PACKAGE_LIST_MAX_BYTES))?.sha256);
  });
  return Map.groupBy(digests.keys(), (id) => digests.get(id));
}
