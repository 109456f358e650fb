/**
 * Takes a backup of a bucket whose keys change before the server has read them, and lists buckets for comparing.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { backUp } from "../../fleetctl/nats/backup/backup.ts";
import { Folder } from "../../fleetctl/nats/folder/folder.ts";
import { forEachConcurrently } from "../../lib/async.ts";
import type { Bus, BusEntry } from "../../lib/bus/port.ts";
import { bytes } from "../bytes.ts";
import type { TestBus } from "../servers/nats/test_bus.ts";

/** The bucket that changes. It is saved first, and none of its entries expires. */
export const BUSY_BUCKET = BUCKETS.logins;
/** With values of 40 KB, far more than the 8 MiB that a server sends before it waits for the client. */
const KEYS = 600;
/** The fleet size that gives the bucket room for those keys. */
export const BUSY_FLEET_SIZE = 15_000;

/**
 * Fills {@link BUSY_BUCKET}, and saves a backup to `path`. As soon as the bucket's archive begins to arrive, keys near
 * both of its ends are rewritten and deleted, and a key is created.
 */
export async function takeBusyBackup(bus: TestBus, path: string): Promise<void> {
  await bus.ensureBuckets(BUCKET_SPECS, BUSY_FLEET_SIZE, bus.core.clustered ? 3 : 1);
  const bucket = await bus.bucket(BUSY_BUCKET);
  await forEachConcurrently(Array(KEYS).keys(), 8, async (at) => void await bucket.put(`k${at}`, randomBytes(40_000)));
  let hasChanged = false;
  await backUp(bus.core, new Folder(path), {
    onBucket: () => Promise.resolve(),
    saveKeys: () => Promise.resolve(),
    async beforeWrite(size) {
      if (size === 0 || hasChanged) return;
      hasChanged = true;
      for (const at of [0, KEYS - 1]) await bucket.put(`k${at}`, bytes("rewritten"));
      for (const at of [1, KEYS - 2]) await bucket.delete(`k${at}`);
      await bucket.put(`k${KEYS - 1}`, bytes("rewritten again"));
      await bucket.put("created", bytes("new"));
    },
  });
}

/** An entry with the digest of its value in place of that value. */
export type ListedEntry = Omit<BusEntry, "value"> & { readonly digest: string };

/** Lists every value and delete marker of a bucket, by key. */
export async function listEntries(bus: Bus, name: BucketName): Promise<Map<string, ListedEntry>> {
  const entries = new Map<string, ListedEntry>();
  const bucket = await bus.bucket(name);
  await bucket.snapshot(
    ">",
    ({ value, ...entry }) => entries.set(entry.key, { ...entry, digest: sha256Hex(value) }),
    1,
  );
  return entries;
}
