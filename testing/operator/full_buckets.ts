/**
 * Fills the buckets that deployments write to.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Bus } from "../../lib/bus/port.ts";

/** Small enough to fill at once. */
export const SMALL_SPECS = BUCKET_SPECS.map((spec) => ({ ...spec, baseBytes: 600_000, bytesPerDevice: 0 }));

const WRITTEN = [BUCKETS.resources, BUCKETS.desiredState, BUCKETS.releaseRollout, BUCKETS.taskHistory];

/** Leaves no room for the smallest value. */
export async function fillBuckets(bus: Pick<Bus, "bucket">, names: readonly BucketName[] = WRITTEN): Promise<void> {
  for (const name of names) {
    const bucket = await bus.bucket(name);
    // Operators never drop their own keys from the history.
    const prefix = name === BUCKETS.taskHistory ? "operator" : "_filler";
    for (const sizeBytes of [Math.min(100_000, documentMaxBytes(name)), 10_000, 1_000, 100, 1]) {
      try {
        for (;;) await bucket.put(`${prefix}.${crypto.randomUUID()}`, new Uint8Array(sizeBytes));
      } catch (error) {
        if (!isFleetError(error, "E_BUS_FULL")) throw error;
      }
    }
  }
}
