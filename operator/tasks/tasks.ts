/**
 * The controller for tasks, such as reboots and system upgrades. It watches TaskRuns and their documents in NATS, and
 * reconciles a run whenever either changes.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { REBOOT_OVERDUE_MS } from "../../fleet/liveness/ordered_reboot.ts";
import { SILENCE_URGENT_FOR_MS } from "../../fleet/status/outages.ts";
import { storeSource } from "../../fleet/stores/store_source.ts";
import { absenceOf } from "../../fleet/tasks/targets.ts";
import { TASK_WORKLOADS } from "../../fleet/tasks/registry.ts";
import type { AttemptKey } from "../../fleet/tasks/workload.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { IntentCache, RunCache } from "./caches.ts";
import type { TaskContext } from "./context.ts";
import { RunReconciler } from "./reconciler.ts";

export interface TasksOptions
  extends Omit<TaskContext, "runs" | "intents" | "enqueue">, Pick<OperatorContext, "inform" | "queue"> {}

export class Tasks {
  readonly #context: TaskContext;
  readonly #reconciler: RunReconciler;
  readonly #queue: Queue;

  constructor(options: TasksOptions) {
    this.#context = {
      ...options,
      runs: new RunCache(),
      intents: new IntentCache((deviceId) => options.fleet.device(deviceId)?.id ?? deviceId),
      enqueue: (runId) => this.#queue.add(runId),
    };
    this.#reconciler = new RunReconciler(this.#context);
    this.#queue = options.queue("run", (runId) => this.#reconciler.reconcile(runId));
    const { bucket, inform, log, store } = options;
    const { enqueue, intents, runs } = this.#context;
    // Watch TaskRuns first, so that each run is cached before the NATS documents that refer to it.
    inform(storeSource(store, "TaskRun"), {
      cachedKeys: () => runs.names(),
      onPut: ({ key, resource }) => {
        if (resource === undefined) runs.putMalformed(key);
        else runs.put(resource).forEach(enqueue);
      },
      onDelete: (name, how) => runs.delete(name, how).forEach(enqueue),
    });
    const onIntent = (attempt: AttemptKey) => this.#queue.addAfter(attempt.runId, this.#reconciler.onIntent(attempt));
    for (const name of new Set(TASK_WORKLOADS.map(({ intentBucket }) => intentBucket))) {
      inform(bucketSource(name, () => bucket(name), "*.*"), intents.handlers(name, onIntent, log));
    }
    // Watch only the main document of each task plan. The other documents have dots in their keys, so `*` skips them.
    const manifests = bucketSource(BUCKETS.taskPlan, () => bucket(BUCKETS.taskPlan), "*");
    inform(manifests, { onPut: ({ key }) => this.#reconciler.onPlan(key) });
  }

  onDevice(deviceId: string): void {
    this.#reconciler.onDevice(deviceId);
  }

  /** The cached runs, by UID. */
  get runs(): ReadonlyMap<string, TaskRun> {
    return this.#context.runs.byId;
  }

  /**
   * Counts the devices of a run that began to reboot and should have reported back by now. Once the run has ended, only
   * the reboots that are recent enough to be urgent count.
   */
  countOverdueReboots(runId: string, nowMs: number): number {
    const progress = this.#reconciler.progressOf(runId);
    if (progress !== undefined) return progress.rebootingBefore(nowMs - REBOOT_OVERDUE_MS);
    return [...this.#reconciler.ended.rebootsOf(runId)].filter(([id, sinceMs]) => {
      const isRevoked = this.#context.fleet.device(id)?.device?.spec.retired?.revokedAt !== undefined;
      return !isRevoked && nowMs - sinceMs > REBOOT_OVERDUE_MS && nowMs - sinceMs <= SILENCE_URGENT_FOR_MS;
    }).length;
  }

  /**
   * Counts the unavailable canary devices that a task run is waiting for. Rebooting devices do not count, because they
   * are expected to be offline.
   */
  absentCanaries(runId: string, nowMs: number): number {
    const progress = this.#reconciler.progressOf(runId);
    const isAbsent = (id: string) => absenceOf(this.#context.fleet.device(id)?.device, nowMs) !== undefined;
    return progress?.missingCanaries.filter((id) => !progress.isRebooting(id) && isAbsent(id)).length ?? 0;
  }

  /** Queues every task run for reconciliation, to catch up after an outage. */
  resync(): void {
    const { enqueue, intents, runs } = this.#context;
    for (const runId of [...runs.runIds, ...intents.runIds]) enqueue(runId);
  }

  /** Stops the watches that were opened for individual task runs. Call it after the work queue has stopped. */
  close(): Promise<void> {
    return this.#reconciler.close();
  }
}
