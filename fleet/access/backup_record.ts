/**
 * Records in NATS when the server's backup timer last succeeded, for operators that run on other machines. There is no
 * record while the timer is off.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { object } from "../../contracts/core/codec.ts";
import { instant } from "../../contracts/core/formats.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { decodeEntry } from "../ports/fleet_access.ts";

/** The record's key in `fleet-resources`. Entries of that bucket never expire, so an old backup stays reported. */
export const BACKUP_RECORD_KEY = "operator.backup";

const backupRecord = object({ at: instant });

/** Returns the modification time of the file that the timer touches after each backup. Null if there is no such file. */
export function readBackupStamp(path: string): Promise<Date | null> {
  return Deno.stat(path).then(({ mtime }) => mtime, () => null);
}

/** Returns the recorded time of the last backup. Null if there is no record. */
export async function readBackupRecord(bus: Pick<Bus, "bucket">): Promise<Date | null> {
  const bucket = await bus.bucket(BUCKETS.resources);
  const record = decodeEntry(await bucket.get(BACKUP_RECORD_KEY), backupRecord, documentMaxBytes(bucket.name));
  return record.kind === "value" ? new Date(record.value.at) : null;
}

/** Records the time of the last backup. Null deletes the record. */
export async function writeBackupRecord(bus: Pick<Bus, "bucket">, at: Date | null): Promise<void> {
  const recorded = await readBackupRecord(bus);
  if (recorded?.getTime() === at?.getTime()) return;
  const bucket = await bus.bucket(BUCKETS.resources);
  if (at === null) await bucket.delete(BACKUP_RECORD_KEY);
  else await bucket.put(BACKUP_RECORD_KEY, new TextEncoder().encode(JSON.stringify({ at })));
}
