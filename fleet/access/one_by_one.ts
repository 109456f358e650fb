/**
 * Chooses between reading the documents of some devices one by one, and listing their whole bucket.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { BucketSpace } from "../../lib/bus/port.ts";

/** How many devices get a snapshot at the same time. Each needs a consumer, of which the server allows only so many. */
export const DEVICE_READS_AT_ONCE = 32;
/** How many keys are read at the same time, to save round trips. A cluster drops requests once 10,000 are queued. */
export const KEY_READS_AT_ONCE = 1_024;

/** The read of one device's documents in a bucket. */
export interface DeviceRead {
  readonly bucket: BucketName;
  /** Up to this many devices are read one by one, without asking for the bucket's size. */
  readonly alwaysUpTo: number;
  /** How much of a listing takes as long as the read. */
  readonly costBytes: number;
}

/** Whether so many reads cost less than a listing of the bucket. If its size is unknown, only a few do. */
export async function isCheaperOneByOne(
  space: BucketSpace | undefined,
  { alwaysUpTo, bucket, costBytes }: DeviceRead,
  devices: number,
): Promise<boolean> {
  if (devices <= alwaysUpTo) return true;
  const usage = await space?.usage(bucket).catch((error) => isFleetError(error) ? undefined : Promise.reject(error));
  return devices * costBytes <= (usage?.usedBytes ?? 0);
}
