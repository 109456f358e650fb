/**
 * The task controller: informers on runs, intents and plans feed one queue of runs to reconcile.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { RECONCILE_SLICE_MS } from "../../contracts/limits.ts";
import { storeSource } from "../../fleet/stores/store_source.ts";
import { TASK_WORKLOADS } from "../../fleet/tasks/registry.ts";
import type { AttemptKey, TaskWorkload } from "../../fleet/tasks/workload.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import { Informer, type RunnableInformer } from "../../lib/informer.ts";
import type { WorkQueue } from "../runtime/work_queue.ts";
import { IntentCache, RunCache } from "./caches.ts";
import type { RequeueMs, TaskContext } from "./context.ts";
import { RunReconciler } from "./reconciler.ts";

export interface TasksOptions extends Omit<TaskContext, "runs" | "intents" | "enqueue"> {
  /** Creates a queue with the operator's limits. */
  readonly queue: (what: string, handle: (key: string) => Promise<RequeueMs>) => WorkQueue;
}

export class Tasks {
  /** To be synced in this order, so that a run is known before its intents and its plan. */
  readonly informers: readonly RunnableInformer[];
  readonly #context: TaskContext;
  readonly #reconciler: RunReconciler;
  readonly #queue: WorkQueue;

  constructor(options: TasksOptions) {
    this.#context = {
      ...options,
      sliceMs: RECONCILE_SLICE_MS,
      runs: new RunCache(),
      intents: new IntentCache((deviceId) => options.fleet.device(deviceId)?.id ?? deviceId),
      enqueue: (runId) => this.#queue.add(runId),
    };
    this.#reconciler = new RunReconciler(this.#context);
    this.#queue = options.queue("run", (runId) => this.#reconciler.reconcile(runId));
    this.informers = [
      this.#runInformer(),
      ...TASK_WORKLOADS.map((workload) => this.#intentInformer(workload)),
      this.#planInformer(),
    ];
  }

  get figures(): Readonly<Record<"waiting" | "failing", number>> {
    return { waiting: this.#queue.size, failing: this.#queue.failing };
  }

  pause(): void {
    this.#queue.pause();
  }

  /** Also enqueues every run, since anything may have happened during the pause. */
  resume(): void {
    const { enqueue, intents, runs } = this.#context;
    this.#queue.resume();
    for (const runId of [...runs.runIds, ...intents.runIds]) enqueue(runId);
  }

  /** Runs until the signal aborts and the reconciles in progress have finished. */
  async run(signal: AbortSignal): Promise<void> {
    try {
      await this.#queue.run(signal);
    } finally {
      await this.#reconciler.close();
    }
  }

  #runInformer(): RunnableInformer {
    const { enqueue, runs, store } = this.#context;
    return new Informer(storeSource(store, "TaskRun"), {
      cachedKeys: () => runs.names(),
      onPut: ({ key, resource }) => {
        if (resource === undefined) runs.putMalformed(key);
        else runs.put(resource).forEach(enqueue);
      },
      onDelete: (name, how) => runs.delete(name, how).forEach(enqueue),
    }, this.#context);
  }

  #intentInformer(workload: TaskWorkload): RunnableInformer {
    const { bucket, intents, log } = this.#context;
    const source = bucketSource(workload.intentBucket, () => bucket(workload.intentBucket), "*.*");
    const onIntent = (attempt: AttemptKey) => this.#queue.addAfter(attempt.runId, this.#reconciler.onIntent(attempt));
    return new Informer(source, intents.handlers(workload, onIntent, log), this.#context);
  }

  #planInformer(): RunnableInformer {
    // Matches manifests only: the keys of chunks have more tokens.
    const source = bucketSource(BUCKETS.taskPlan, () => this.#context.bucket(BUCKETS.taskPlan), "*");
    return new Informer(source, { onPut: ({ key }) => this.#reconciler.onPlan(key) }, this.#context);
  }
}
