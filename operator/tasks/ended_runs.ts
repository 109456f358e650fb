/**
 * Cleans up after a task run has ended or was deleted. It records the run in the history, and removes the requests
 * (*intents*) that told devices to run the task. If a device has already accepted the task, its request stays until the
 * device finishes. That device's result counts as late, and does not change the run's status.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { TaskHistoryRecord, TaskRun } from "../../contracts/tasks/task_run.ts";
import { historyRecord, lateFromMs } from "../../fleet/tasks/run_record.ts";
import { loadManifest } from "../../fleet/tasks/plan.ts";
import type { AttemptKey, TaskWorkload } from "../../fleet/tasks/workload.ts";
import { soonest } from "../../lib/async.ts";
import { wasObserved } from "../runtime/observe.ts";
import type { RequeueMs, TaskContext } from "./context.ts";
import { RunHistory } from "./run_recorder.ts";
import { removeIntent } from "./intents.ts";
import { RunResults } from "./progress.ts";

/** The maximum number of intents (requests that a device run a task) that are removed before yielding to other work. */
export const WITHDRAW_BATCH = 64;
/**
 * How often to check the task requests that an ended run has left behind, in ms. A device's result triggers a check
 * sooner.
 */
const ENDED_RUN_LOOK_MS = 60 * 60_000;

/** A task run that has ended but still needs cleanup: requests to devices to remove, or late results to record. */
interface DrainingRun {
  readonly results: RunResults;
  /** The devices to check next, to see whether their task request can be removed. */
  readonly due: Set<string>;
  readonly finished: Set<string>;
  /** When each device that is still rebooting began to. */
  readonly rebootingSinceMs: Map<string, number>;
  readonly late: { succeeded: number; failed: number };
  /** When to next look for task requests that have expired, on the monotonic clock. */
  ageCheckAtMs: number;
}

export class EndedRuns {
  readonly #context: TaskContext;
  readonly #history: RunHistory;
  readonly #draining = new Map<string, DrainingRun>();
  /** The history records of deleted task runs, kept until those runs are cleaned up. */
  readonly #gone = new Map<string, TaskHistoryRecord | null>();
  /** The IDs of task runs whose plan is still stored in NATS, although no matching TaskRun resource is known. */
  readonly #planned = new Set<string>();
  /** When each run's TaskRun resource was first found missing, on the monotonic clock. */
  readonly #orphanSinceMs = new Map<string, number>();

  constructor(context: TaskContext) {
    this.#context = context;
    this.#history = new RunHistory(context);
  }

  onIntent({ deviceId, runId }: AttemptKey): void {
    this.#draining.get(runId)?.due.add(deviceId);
  }

  /** The devices of an ended run that have not reported the end of their reboot, and when each reboot began. */
  rebootsOf(runId: string): Iterable<readonly [deviceId: string, sinceMs: number]> {
    return this.#draining.get(runId)?.rebootingSinceMs ?? [];
  }

  onOrphanedPlan(runId: string): void {
    this.#planned.add(runId);
  }

  async cleanUp(run: TaskRun): Promise<RequeueMs> {
    const runId = run.metadata.uid;
    // A run that seemed deleted can reappear when the resource store is restored. Drop what was cached about its
    // deletion.
    if (this.#gone.delete(runId)) this.#history.forget(runId);
    this.#planned.delete(runId);
    return await this.#drain(runId, historyRecord(run));
  }

  /** Cleans up after a run that is not in the cache, once it is certain that the run no longer exists. */
  async cleanUpMissing(runId: string): Promise<RequeueMs> {
    const { intents, runs } = this.#context;
    if (!this.#gone.has(runId)) {
      if (intents.of(runId).size === 0 && runs.goneRun(runId) === undefined) {
        // No device has a request for this run. Work remains only if the run left a stored plan behind and is missing
        // from the history, which is rare.
        if (!this.#planned.has(runId) || await this.#history.has(runId)) return this.#forget(runId);
      }
      const waitMs = runs.isDeleted(runId) ? null : await this.#orphanWaitMs(runId);
      if (waitMs !== null) return waitMs;
      this.#gone.set(runId, await this.#history.reconstructRecord(runId));
    }
    const againMs = await this.#drain(runId, this.#gone.get(runId) ?? null);
    // Forget the run only when all its task requests (intents) are gone. In observe mode the operator removes nothing,
    // so requests can remain even after `#drain` has finished.
    return againMs === null && intents.of(runId).size === 0 ? this.#forget(runId) : againMs;
  }

  async close(): Promise<void> {
    await Promise.all(this.#draining.values().map(({ results }) => results.stop()));
    this.#draining.clear();
  }

  #forget(runId: string): null {
    this.#history.forget(runId);
    this.#orphanSinceMs.delete(runId);
    this.#gone.delete(runId);
    this.#planned.delete(runId);
    this.#context.runs.forget(runId);
    return null;
  }

  /**
   * Returns how much longer to wait for a run's missing TaskRun resource to appear. Null means that the run can be
   * treated as deleted.
   */
  async #orphanWaitMs(runId: string): Promise<number | null> {
    const { clock, enqueue, intents, log, runs, settleMs, store } = this.#context;
    const nowMs = clock.monotonicMs();
    const sinceMs = this.#orphanSinceMs.get(runId) ?? nowMs;
    this.#orphanSinceMs.set(runId, sinceMs);
    const waitMs = sinceMs + settleMs - nowMs;
    if (waitMs > 0) return waitMs;
    if (await this.#mayBeMalformed(runId)) return settleMs;
    const found = (await store.list("TaskRun")).find(({ metadata }) => metadata.uid === runId);
    if (found !== undefined) {
      // The list can be older than what the watch has reported meanwhile, so it may only fill a gap in the cache.
      const isReported = runs.isDeleted(runId) || runs.names().has(found.metadata.name);
      if (!isReported) runs.put(found).forEach(enqueue);
      return settleMs;
    }
    const fields = { uid: runId, intents: intents.of(runId).size };
    log.state(`orphan ${runId}`, "cleaning up after a run that no longer exists", fields, "warn");
    return null;
  }

  /**
   * Whether a run that seems deleted could still exist as a TaskRun that failed to decode. Only the names of those
   * resources are known, so the run's ID is first resolved to a name.
   */
  async #mayBeMalformed(runId: string): Promise<boolean> {
    const { bucket, runs } = this.#context;
    if (runs.malformed.size === 0) return false;
    try {
      const name = runs.goneRun(runId)?.metadata.name ??
        (await loadManifest(await bucket(BUCKETS.taskPlan), runId))?.name;
      return name === undefined || runs.malformed.has(name);
    } catch (error) {
      if (!isFleetError(error, "E_TASK_PLAN_LOST")) throw error;
      return true;
    }
  }

  async #drain(runId: string, record: TaskHistoryRecord | null): Promise<RequeueMs> {
    try {
      // Write the history record first. Its device counts can be derived from the task requests (intents), which are
      // removed below.
      await this.#record(record);
    } catch (error) {
      // Ignore the failed write, which is retried below. The run's task requests must be removed even if the history
      // bucket is full, or devices would still start the task.
      if (!isFleetError(error)) throw error;
    }
    const againMs = await this.#withdraw(runId, record === null ? 0 : lateFromMs(record));
    if (againMs === 0) return 0;
    const recordMs = await this.#record(record);
    if (recordMs === null && this.#context.intents.of(runId).size === 0) {
      await this.#draining.get(runId)?.results.stop();
      this.#draining.delete(runId);
    }
    return soonest(againMs, recordMs);
  }

  async #record(record: TaskHistoryRecord | null): Promise<RequeueMs> {
    if (record === null) return null;
    const { succeeded = 0, failed = 0 } = this.#draining.get(record.runId)?.late ?? {};
    return await this.#history.write({ ...record, lateSucceeded: succeeded, lateFailed: failed });
  }

  /** Removes one batch of the requests that tell devices to run this task. */
  async #withdraw(runId: string, lateFromMs: number): Promise<RequeueMs> {
    const { clock, intents, time } = this.#context;
    const workload = intents.workloadOf(runId);
    if (workload === undefined) return null;
    const run = this.#draining.get(runId) ?? this.#startDraining(runId, workload, lateFromMs);
    if (clock.monotonicMs() >= run.ageCheckAtMs) {
      intents.forgetAged(runId, time.nowMs());
      run.ageCheckAtMs = clock.monotonicMs() + ENDED_RUN_LOOK_MS;
    }
    const batch = run.due.values().take(WITHDRAW_BATCH).toArray();
    const outcomes = await Promise.all(batch.map((deviceId) => this.#withdrawOne(run, { deviceId, runId })));
    if (outcomes.includes("observed")) return null;
    if (run.due.size > 0) return 0;
    return intents.of(runId).size > 0 ? ENDED_RUN_LOOK_MS : null;
  }

  async #withdrawOne(run: DrainingRun, attempt: AttemptKey): Promise<"done" | "observed"> {
    const { intents, log } = this.#context;
    const { deviceId, runId } = attempt;
    // Read the result directly from NATS, because the device might have accepted the task a moment ago. The device then
    // needs its task request (intent) until it finishes.
    const result = intents.of(runId).has(deviceId) ? await run.results.get(deviceId) : null;
    if (result?.kind === "accepted") {
      // Keep the task request, and take the device off the list of devices to check (`due`). But if the device finished
      // during the read above, leave it on the list, so that the next batch removes its request.
      if (!run.finished.has(deviceId)) run.due.delete(deviceId);
      return "done";
    }
    const removed = await removeIntent(this.#context, attempt);
    if (wasObserved(removed)) return "observed";
    if (removed.ok) log.info(result === null ? "intent withdrawn" : "intent removed", { device: deviceId, uid: runId });
    run.due.delete(deviceId);
    return "done";
  }

  #startDraining(runId: string, workload: TaskWorkload, lateFromMs: number): DrainingRun {
    const { intents } = this.#context;
    const due = new Set(intents.of(runId).keys());
    const finished = new Set<string>();
    const rebootingSinceMs = new Map<string, number>();
    const late = { succeeded: 0, failed: 0 };
    const results = new RunResults(this.#context, {
      runId,
      workload,
      lateFromMs,
      onResult: (deviceId, result, receivedAtMs) => {
        if (result.kind === "accepted" && result.isRebooting) rebootingSinceMs.set(deviceId, receivedAtMs);
        else rebootingSinceMs.delete(deviceId);
        if (result.kind === "accepted" || finished.has(deviceId)) return;
        finished.add(deviceId);
        if (result.isLate) late[result.kind]++;
        if (intents.of(runId).has(deviceId)) due.add(deviceId);
      },
    });
    results.watch();
    const run = { results, due, finished, rebootingSinceMs, late, ageCheckAtMs: 0 };
    this.#draining.set(runId, run);
    return run;
  }
}
