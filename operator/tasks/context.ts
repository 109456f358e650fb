import { BUCKETS } from "../../contracts/buckets.ts";
import type { TaskPlan } from "../../fleet/ports/fleet_access.ts";
import { loadPlan } from "../../fleet/tasks/plan.ts";
import type { InformerOptions } from "../../lib/informer.ts";
import type { DeploymentCache } from "../cache/deployment_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import type { WatchedTime } from "../runtime/broker_time.ts";
import type { IntentCache, RunCache } from "./caches.ts";
import type { UpgradeTimes } from "./upgrade_times.ts";

/** The caches, clocks and connections that all parts of the task controller share. */
export interface TaskContext
  extends
    InformerOptions,
    Pick<OperatorContext, "store" | "bucket" | "durations" | "fleet" | "groups" | "statusWriteIntervalMs"> {
  readonly runs: RunCache;
  /** The devices' deployments, for the canaries' health checks. If absent, canaries count as having no deployments. */
  readonly deployments?: Pick<DeploymentCache, "desiredState" | "reports">;
  readonly upgradeTimes?: Pick<UpgradeTimes, "recordAttempt">;
  readonly intents: IntentCache;
  /** The NATS server's clock. */
  readonly time: Pick<WatchedTime, "nowMs">;
  /**
   * How long to wait for missing data that could still arrive, such as a task run's plan or a device's capabilities.
   */
  readonly settleMs: number;
  readonly enqueue: (runId: string) => void;
}

/**
 * Loads a task run's plan. To save memory, the plan reuses the id strings in the device cache instead of keeping
 * copies.
 */
export async function readPlan(
  { bucket, fleet }: Pick<TaskContext, "bucket" | "fleet">,
  runId: string,
): Promise<TaskPlan | null> {
  return await loadPlan(await bucket(BUCKETS.taskPlan), runId, (id) => fleet.device(id)?.id ?? id);
}

/** When to reconcile a task run again if no event comes first, in ms from now; null for never. */
export type RequeueMs = number | null;
