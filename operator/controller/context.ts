/**
 * What the operator gives each controller (devices, releases, deployments, tasks). A controller registers its informers
 * and queues in its constructor; the operator starts, pauses and stops them.
 *
 * @module
 */
import type { BucketName } from "../../contracts/buckets.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import type { BucketSpace, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Entry, Handlers, Source } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import type { FleetCache } from "../cache/fleet_cache.ts";
import type { GroupSource } from "../cache/group_source.ts";
import type { Durations } from "../metrics/durations.ts";
import type { WatchedTime } from "../runtime/broker_time.ts";
import type { Interner, MalformedLog } from "../runtime/documents.ts";
import type { Reconcile, WorkQueue } from "../runtime/work_queue.ts";

/** The methods with which a controller adds work to its queue. */
export type Queue = Pick<WorkQueue, "add" | "addAfter">;

/**
 * Shared by all controllers of one operator. In observe mode, such as after a restore, the operator is read-only: the
 * store and the buckets refuse every write.
 */
export interface OperatorContext {
  readonly store: ResourceStore;
  readonly bucket: (name: BucketName) => Promise<KvBucket>;
  /** Measures and purges the buckets. Absent while the operator is read-only (observe mode). */
  readonly space?: BucketSpace | undefined;
  /** The optional buckets that NATS does not permit the operator to use. */
  readonly unavailable?: ReadonlySet<BucketName> | undefined;
  readonly fleet: FleetCache;
  readonly groups: GroupSource;
  readonly time: WatchedTime;
  readonly durations?: Durations;
  readonly interner: Interner;
  readonly malformed: MalformedLog;
  /** Minimum time between two status writes of one resource. */
  readonly statusWriteIntervalMs: number;
  /**
   * How long to wait before reconciling a resource that another operator process has written. That process might have
   * seen newer data, so our caches need time to catch up.
   */
  readonly foreignWriteSettleMs: number;
  readonly clock: Clock;
  readonly log: Logger;
  /**
   * Subscribes `handlers` to the changes of `source`. At startup, sources are loaded in turn, in subscription order.
   */
  readonly inform: <E extends Entry>(source: Source<E>, handlers: Handlers<E>) => void;
  /** Creates a work queue, which starts once all caches are loaded. `what` is its unique name in logs and metrics. */
  readonly queue: (what: string, reconcile: Reconcile) => Queue;
}
