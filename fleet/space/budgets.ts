/**
 * How much of each bucket the deployments need once they have reached all their targets.
 *
 * A bucket's current use can be lower, because earlier rollouts might not have reached all their targets yet.
 *
 * @module
 */
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { STABLE_VERSIONS_MAX } from "../../contracts/history/stable_versions.ts";
import { LIST_MAX_BYTES } from "../rollout/stable.ts";

/**
 * The estimated storage overhead of assigning a deployment to one device: the NATS key, the headers and version
 * bookkeeping. The container specs are counted separately.
 */
const ENTRY_BYTES = 768;
/** The estimated size of a device's report on a deployment. Each container adds `CONTAINER_REPORT_BYTES`. */
const REPORT_BYTES = 512;
const CONTAINER_REPORT_BYTES = 192;
/**
 * The estimated base size of a rollout's record. The record also lists the devices in the waves of 10, 100 and 1,000,
 * and each listed device adds `LISTED_DEVICE_BYTES`.
 */
const RECORD_BYTES = 1_024;
const LISTED_DEVICE_BYTES = 32;
const LISTED_DEVICES_MAX = 1_110;
/**
 * The maximum number of bytes by which a workload may grow without counting as larger. It allows for a longer image tag
 * or one more variable.
 */
const SLIGHT_GROWTH_BYTES = 1_024;

export function jsonBytes(value: unknown): number {
  return new TextEncoder().encode(JSON.stringify(value)).length;
}

/** Whether a workload needs noticeably more space than the one that it replaces. */
export function isLarger(workload: PodmanV0, before: PodmanV0): boolean {
  return jsonBytes(workload) > jsonBytes(before) + SLIGHT_GROWTH_BYTES;
}

/** The NATS buckets in which a deployment needs more space the more devices it targets. */
export const DEPLOYMENT_BUCKETS = [BUCKETS.desiredState, BUCKETS.deploymentStatus, BUCKETS.releaseRollout] as const;

/**
 * Estimates how many bytes a deployment needs in each NATS bucket. This includes room for the earlier versions that
 * will be kept for an undo.
 */
export function deploymentNeeds(
  workload: PodmanV0,
  targets: number,
): Record<typeof DEPLOYMENT_BUCKETS[number], number> {
  const workloadBytes = jsonBytes(workload);
  const stableBytes = Math.max(2 * workloadBytes, Math.min(STABLE_VERSIONS_MAX * workloadBytes, LIST_MAX_BYTES));
  const rolloutBytes = stableBytes + LISTED_DEVICE_BYTES * Math.min(targets, LISTED_DEVICES_MAX);
  return {
    [BUCKETS.desiredState]: targets * (workloadBytes + ENTRY_BYTES),
    [BUCKETS.deploymentStatus]: targets * (REPORT_BYTES + CONTAINER_REPORT_BYTES * workload.containers.length),
    [BUCKETS.releaseRollout]: RECORD_BYTES + (targets === 0 ? 0 : rolloutBytes),
  };
}

/** Returns the smallest `fleetSize` setting at which a NATS bucket can hold `maxBytes`. */
export function fleetSizeFor(bucket: BucketName, maxBytes: number): number {
  const { baseBytes = 0, bytesPerDevice = 1 } = BUCKET_SPECS.find(({ name }) => name === bucket) ?? {};
  return Math.max(1, Math.ceil((maxBytes - baseBytes) / bytesPerDevice));
}
