/**
 * The port between the rollouts and a kind of resource.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import type { ResourceKind } from "../../contracts/resource.ts";
import type { ResourceOf } from "../../fleet/resource_store.ts";
import type { Target } from "../../fleet/rollout/canaries.ts";
import type { Change } from "../../fleet/rollout/rollout.ts";
import type { RolloutIndex } from "../../fleet/rollout/rollout_index.ts";
import type { Priority } from "../runtime/work_queue.ts";

/** What a kind of resource supplies to be rolled out. `name` is that of a resource. */
export interface RolloutKind<R extends Resource> {
  /** Holds the records, by name. */
  readonly bucket: BucketName;
  /** Comes before each name, if the bucket is shared. It begins with `_`, which no name does. */
  readonly keyPrefix?: string;
  readonly index: RolloutIndex;
  change(resource: R): Change;
  /** Bypasses the caches. */
  read(name: string): Promise<R | null>;
  hasTargets(resource: R): boolean;
  /** Whether the resource goes back to content that has run well. Asked only while canaries are being chosen. */
  isReturn(resource: R): boolean;
  /** Every device that may be a target. */
  reach(name: string): Iterable<string>;
  /** The targets that are known to refuse the change, for a kind that has such. */
  unfit?(name: string): Iterable<string>;
  /** Undefined if the device is not a target. */
  target(name: string, deviceId: string): Target | undefined;
  /** Never from a lagging cache. @throws {FleetError} if the device or its groups cannot be read */
  readTarget(name: string, deviceId: string): Promise<Target | undefined>;
  heartbeatIntervalMs(): number;
  /** Asks for a call of `Rollouts.step`. */
  enqueue(name: string): void;
  /** The device's gate may have changed. */
  enqueueDevice(id: string, priority?: Priority): void;
}

export type Resource = ResourceOf[ResourceKind];
