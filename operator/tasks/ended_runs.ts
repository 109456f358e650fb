/**
 * What is done about a run that has ended, or is deleted: intents that no device has accepted are withdrawn, those of
 * devices that have are removed when they end, and a record stays (`Fleet tasks`, Execution; DESIGN 7).
 *
 * Nothing here changes the run: a result that comes now is counted as late, and that is all.
 *
 * @module
 */
import { BUCKETS, systemUpgradeKey } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { ENDED_RUN_LOOK_MS, WITHDRAW_BATCH } from "../../contracts/limits.ts";
import type { TaskHistoryRecord, TaskRun } from "../../contracts/task_run.ts";
import { historyRecord, lateFromMs } from "../../fleet/tasks/history.ts";
import { loadManifest } from "../../fleet/tasks/plan.ts";
import { OBSERVED } from "../runtime/observer.ts";
import type { WriteThrottle } from "../runtime/status_write.ts";
import { firstOf, soonest } from "./bounded_steps.ts";
import { goneRunRecord } from "./gone_run_record.ts";
import { RunRecords } from "./run_records.ts";
import { readResult, RunStatuses } from "./run_statuses.ts";
import type { TaskContext } from "./task_context.ts";

/** What is kept of an ended run while something is left of it. */
interface EndedRun {
  readonly statuses: RunStatuses;
  /** Devices whose intent must be looked at; that of a device that has accepted it stays until it ends. */
  readonly due: Set<string>;
  /** Devices that have ended. */
  readonly ended: Set<string>;
  /** Results that came after the end of the run. */
  readonly late: { succeeded: number; failed: number };
  /** When to look for intents that are gone for their age, by the broker's clock, in ms. */
  agedAtMs: number;
}

/** Runs that have ended. */
export class EndedRuns {
  readonly #context: TaskContext;
  readonly #signal: AbortSignal;
  readonly #open = new Map<string, EndedRun>();
  readonly #records: RunRecords;
  /** Records of runs that are gone, while something is left of them. */
  readonly #gone = new Map<string, TaskHistoryRecord | null>();
  /** Runs that have a plan and are not known. */
  readonly #planned = new Set<string>();
  /** When something of a run that is not known was first seen, by the monotonic clock. */
  readonly #orphanSinceMs = new Map<string, number>();

  /**
   * @param context What it works with
   * @param throttle Spaces out the writes of each run's record
   * @param signal Ends what it follows
   */
  constructor(context: TaskContext, throttle: WriteThrottle, signal: AbortSignal) {
    this.#context = context;
    this.#records = new RunRecords(context, throttle);
    this.#signal = signal;
  }

  /** Runs of which something is left. */
  get size(): number {
    return this.#open.size;
  }

  /** Ends what it follows. */
  async close(): Promise<void> {
    await Promise.all([...this.#open.values()].map(({ statuses }) => statuses.stop()));
    this.#open.clear();
  }

  /**
   * Looks at an ended run.
   *
   * @param run The run
   * @returns when to look again without an event, in ms; null for never
   */
  async tidy(run: TaskRun): Promise<number | null> {
    const runId = run.metadata.uid;
    // It was taken for deleted, and is back with the store that it stood in.
    if (this.#gone.delete(runId)) this.#records.forget(runId);
    this.#planned.delete(runId);
    return await this.#tidy(runId, historyRecord(run));
  }

  /**
   * Looks at a run that does not exist.
   *
   * @param runId Its uid
   * @returns when to look again without an event, in ms; null for never
   */
  async tidyDeleted(runId: string): Promise<number | null> {
    const { intents, runs } = this.#context;
    if (!this.#gone.has(runId)) {
      if (intents.of(runId).size === 0 && runs.goneRun(runId) === undefined) {
        // Most of those that are only known by their plan were deleted long ago.
        if (!this.#planned.has(runId) || await this.#records.has(runId)) return this.#forget(runId);
      }
      const waitMs = runs.isDeleted(runId) ? null : await this.#orphanWaitMs(runId);
      if (waitMs !== null) return waitMs;
      this.#gone.set(runId, await goneRunRecord(this.#context, runId));
    }
    const againMs = await this.#tidy(runId, this.#gone.get(runId) ?? null);
    // What observe mode leaves there stays known.
    return againMs === null && intents.of(runId).size === 0 ? this.#forget(runId) : againMs;
  }

  #forget(runId: string): null {
    this.#records.forget(runId);
    this.#orphanSinceMs.delete(runId);
    this.#gone.delete(runId);
    this.#planned.delete(runId);
    this.#context.runs.forget(runId);
    return null;
  }

  /** Takes that a run has a frozen plan. @returns whether to look at it: nobody knows the run */
  takePlan(runId: string): boolean {
    if (this.#context.runs.run(runId) !== undefined) return false;
    this.#planned.add(runId);
    return true;
  }

  /** Writes the record, late results included, if its turn has come. @returns when to look again for it, in ms */
  async #record(runId: string, record: TaskHistoryRecord | null): Promise<number | null> {
    if (record === null) return null;
    const { succeeded = 0, failed = 0 } = this.#open.get(runId)?.late ?? {};
    return await this.#records.write({ ...record, lateSucceeded: succeeded, lateFailed: failed });
  }

  /** @returns when to look again without an event, in ms; null when nothing is left of the run */
  async #tidy(runId: string, record: TaskHistoryRecord | null): Promise<number | null> {
    const { intents } = this.#context;
    try {
      // First, so that it stays whatever happens to the run meanwhile.
      await this.#record(runId, record);
    } catch (error) {
      // It is tried again below: a full history must not let devices begin what nobody wants any more.
      if (!isFleetError(error)) throw error;
    }
    const againMs = await this.#withdraw(runId, record === null ? 0 : lateFromMs(record));
    if (againMs === 0) return 0;
    const recordMs = await this.#record(runId, record);
    if (recordMs === null && intents.of(runId).size === 0) this.#open.delete(runId);
    return soonest(againMs, recordMs);
  }

  /** How long to wait before an unknown run is taken for a deleted one; null for no longer. */
  async #orphanWaitMs(runId: string): Promise<number | null> {
    const { clock, log, look, runs, settleMs, store } = this.#context;
    const nowMs = clock.monotonicMs();
    const sinceMs = this.#orphanSinceMs.get(runId) ?? nowMs;
    this.#orphanSinceMs.set(runId, sinceMs);
    const waitMs = sinceMs + settleMs - nowMs;
    if (waitMs > 0) return waitMs;
    // A run that cannot be read exists all the same, and may be this one.
    if (runs.hasUnreadable && await this.#mayBeUnreadable(runId)) return settleMs;
    const found = (await store.list("TaskRun")).find(({ metadata }) => metadata.uid === runId);
    if (found === undefined) {
      const intents = this.#context.intents.of(runId).size;
      log.state(`orphan ${runId}`, "a run that does not exist has left something", { uid: runId, intents }, "warn");
      return null;
    }
    for (const id of runs.put(found)) look(id);
    return settleMs;
  }

  /** Whether an unknown run may be one of those that cannot be read, of which only the names are known. */
  async #mayBeUnreadable(runId: string): Promise<boolean> {
    const { bucket, runs } = this.#context;
    try {
      const name = runs.goneRun(runId)?.metadata.name ??
        (await loadManifest(await bucket(BUCKETS.taskPlan), runId))?.name;
      return name === undefined || runs.isUnreadable(name);
    } catch (error) {
      if (!isFleetError(error, "E_TASK_PLAN_LOST")) throw error;
      return true;
    }
  }

  /** Takes that an intent stands in its bucket. */
  takeIntent(runId: string, deviceId: string): void {
    this.#open.get(runId)?.due.add(deviceId);
  }

  /** Removes what may be removed. @returns 0 when there is more to do, null when nothing is left */
  async #withdraw(runId: string, lateFromMs: number): Promise<number | null> {
    const { intents, time } = this.#context;
    if (intents.of(runId).size > 0) {
      const run = this.#opened(runId, lateFromMs);
      const nowMs = time.nowMs();
      if (nowMs >= run.agedAtMs) {
        intents.forgetAged(runId, nowMs);
        run.agedAtMs = nowMs + ENDED_RUN_LOOK_MS;
      }
      const some = firstOf(run.due, WITHDRAW_BATCH);
      const done = await Promise.all(some.map((deviceId) => this.#withdrawOne(run, runId, deviceId)));
      if (done.includes("observed")) return null;
      if (run.due.size > 0) return 0;
    }
    if (intents.of(runId).size > 0) return ENDED_RUN_LOOK_MS;
    await this.#close(runId);
    return null;
  }

  async #withdrawOne(run: EndedRun, runId: string, deviceId: string): Promise<"done" | "observed"> {
    const { bucket, intents, log, writes } = this.#context;
    const intent = intents.of(runId).get(deviceId);
    // As it stands now: a device that has accepted it goes on, and needs its intent to the end.
    const entry = intent === undefined
      ? null
      : await (await bucket(BUCKETS.systemUpgradeStatus)).get(systemUpgradeKey(deviceId, runId));
    const result = entry === null ? null : readResult(entry, { deviceId, runId }, 0);
    if (result?.kind === "accepted") {
      // Its end may have come by the watch since; then it is looked at once more.
      if (!run.ended.has(deviceId)) run.due.delete(deviceId);
      return "done";
    }
    if (intent !== undefined) {
      const removed = await writes.removeIntent(deviceId, runId, intent.revision);
      if (removed === OBSERVED) return "observed";
      // Otherwise what stands there now came by the watch, or will.
      if (removed.ok) {
        log.info(result === null ? "intent withdrawn" : "intent removed", { device: deviceId, uid: runId });
        intents.remove(runId, deviceId);
      }
    }
    run.due.delete(deviceId);
    return "done";
  }

  #opened(runId: string, lateFromMs: number): EndedRun {
    const known = this.#open.get(runId);
    if (known !== undefined) return known;
    const { intents, look } = this.#context;
    const due = new Set(intents.of(runId).keys());
    const ended = new Set<string>();
    const late = { succeeded: 0, failed: 0 };
    const statuses = new RunStatuses(this.#context, {
      runId,
      lateFromMs,
      onResult: (deviceId, result) => {
        if (result.kind === "accepted" || result.kind === "ignored" || ended.has(deviceId)) return;
        ended.add(deviceId);
        if (result.isLate) late[result.kind]++;
        if (intents.of(runId).has(deviceId)) due.add(deviceId);
      },
      onNews: () => look(runId),
    }, this.#signal);
    const opened: EndedRun = { statuses, due, ended, late, agedAtMs: 0 };
    this.#open.set(runId, opened);
    return opened;
  }

  async #close(runId: string): Promise<void> {
    const ended = this.#open.get(runId);
    if (ended === undefined) return;
    // Its late results are in the record, which is written after this: they are kept until then.
    await ended.statuses.stop();
  }
}
