/**
 * The task controller: informers on runs, intents and plans feed one queue of runs to reconcile.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { REBOOT_OVERDUE_MS } from "../../fleet/status/run_tally.ts";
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
    // Runs first, so that a run is known before its intents and its plan.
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
    // `*` matches only each plan's main document (its manifest), because the keys of its other parts contain dots.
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

  /** How many devices of an active run are overdue from their reboot. */
  countOverdueReboots(runId: string, nowMs: number): number {
    return this.#reconciler.progressOf(runId)?.rebootingBefore(nowMs - REBOOT_OVERDUE_MS) ?? 0;
  }

  /**
   * How many canaries an active run waits for that cannot answer. A canary that is rebooting is expected to be offline.
   */
  absentCanaries(runId: string, nowMs: number): number {
    const progress = this.#reconciler.progressOf(runId);
    const isAbsent = (id: string) => absenceOf(this.#context.fleet.device(id)?.device, nowMs) !== undefined;
    return progress?.missingCanaries.filter((id) => !progress.isRebooting(id) && isAbsent(id)).length ?? 0;
  }

  /** Enqueues every run after an outage. */
  resync(): void {
    const { enqueue, intents, runs } = this.#context;
    for (const runId of [...runs.runIds, ...intents.runIds]) enqueue(runId);
  }

  /** Stops the informers of individual runs. Call it once the queue has stopped. */
  close(): Promise<void> {
    return this.#reconciler.close();
  }
}
