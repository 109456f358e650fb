/**
 * Creates task runs from schedules. A watch event only triggers a check of the schedule. The check reads directly from
 * the store, because a cache could lack a run that was just created. The schedule would then start its task twice.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { tickKey } from "../../contracts/history/history_records.ts";
import { TASK_HISTORY_MAX_AGE_S } from "../../contracts/core/limits.ts";
import { isTerminalRun, STARTED_BY_ANNOTATION, type TaskRun } from "../../contracts/tasks/task_run.ts";
import { SCHEDULE_UID_LABEL, type TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { pastTicksIn, readAndPlan, tickRecords } from "../../fleet/schedules/past_ticks.ts";
import { RUN_CLAIM_MS } from "../../fleet/schedules/schedule_plan.ts";
import { storeSource } from "../../fleet/stores/store_source.ts";
import { scheduledStarter } from "../../fleet/tasks/starter.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import type { Recorder } from "../history/records.ts";
import { wasObserved } from "../runtime/observe.ts";

/**
 * The longest wait between two checks of a schedule, in ms. Timers ignore jumps of the wall clock, so one long timer
 * could fire at the wrong time.
 */
const SCHEDULE_LOOK_MS = 60 * 1_000;
/**
 * The maximum number of ended runs kept per schedule, so that the store does not fill up. Older runs remain in the task
 * history.
 */
export const SCHEDULE_RUNS_KEPT = 30;

export interface SchedulesOptions extends Pick<OperatorContext, "foreignWriteSettleMs" | "inform" | "log" | "queue"> {
  readonly store: Pick<OperatorContext["store"], "create" | "delete" | "get" | "replaceStatus" | "watch">;
  readonly time: Pick<OperatorContext["time"], "nowMs">;
  /** Opens the bucket that records when each schedule fired. If it is omitted, only the schedule's status is used. */
  readonly bucket?: OperatorContext["bucket"];
  /** Writes to the history what happened each time that a schedule was due. */
  readonly record?: Recorder;
}

export class Schedules {
  readonly #options: SchedulesOptions;
  readonly #queue: Queue;
  readonly #schedules = new Map<string, TaskSchedule>();
  /** The names of the schedules, by UID. */
  readonly #names = new Map<string, string>();
  /** Maps a run's name to the UID of the schedule that created it. */
  readonly #owners = new Map<string, string>();
  /** The schedules' runs, by the schedule's UID and then by the run's name. */
  readonly #runs = new Map<string, Map<string, TaskRun>>();

  constructor(options: SchedulesOptions) {
    const { inform, queue, store } = this.#options = options;
    this.#queue = queue("schedule", (name) => this.#reconcile(name));
    inform(storeSource(store, "TaskSchedule"), {
      cachedKeys: () => new Set(this.#schedules.keys()),
      onPut: ({ key, resource }) => this.#onSchedule(key, resource),
      onDelete: (name) => this.#onSchedule(name, undefined),
    });
    inform(storeSource(store, "TaskRun"), {
      cachedKeys: () => new Set(this.#owners.keys()),
      onPut: ({ key, resource }) => this.#onRun(key, resource),
      onDelete: (name) => this.#onRun(name, undefined),
    });
  }

  get byName(): ReadonlyMap<string, TaskSchedule> {
    return this.#schedules;
  }

  /** Enqueues every schedule after an outage. */
  resync(): void {
    for (const name of this.#schedules.keys()) this.#queue.add(name);
  }

  #onSchedule(name: string, schedule: TaskSchedule | undefined): void {
    const before = this.#schedules.get(name)?.metadata;
    if (before !== undefined) this.#names.delete(before.uid);
    if (schedule === undefined) this.#schedules.delete(name);
    else {
      this.#schedules.set(name, schedule);
      this.#names.set(schedule.metadata.uid, name);
      this.#recordTicks(schedule);
    }
    const isSameSpec = before?.uid === schedule?.metadata.uid && before?.generation === schedule?.metadata.generation;
    this.#queue.addAfter(name, isSameSpec ? this.#options.foreignWriteSettleMs : 0);
  }

  #recordTicks(schedule: TaskSchedule): void {
    const { record, time } = this.#options;
    for (const tick of tickRecords(schedule)) {
      if (time.nowMs() - Date.parse(tick.dueAt) <= TASK_HISTORY_MAX_AGE_S * 1_000) record?.(tickKey(tick), tick);
    }
  }

  #onRun(name: string, run: TaskRun | undefined): void {
    const previousUid = this.#owners.get(name) ?? "";
    this.#owners.delete(name);
    const siblings = this.#runs.get(previousUid);
    if (siblings?.delete(name) && siblings.size === 0) this.#runs.delete(previousUid);
    const uid = run?.metadata.labels?.[SCHEDULE_UID_LABEL];
    if (run !== undefined && uid !== undefined) {
      this.#owners.set(name, uid);
      this.#runs.set(uid, (this.#runs.get(uid) ?? new Map()).set(name, run));
    }
    const schedule = this.#names.get(uid ?? previousUid);
    if (schedule !== undefined) this.#queue.add(schedule);
  }

  async #reconcile(name: string): Promise<number | null> {
    const { bucket, foreignWriteSettleMs, log, store, time } = this.#options;
    const schedule = await store.get("TaskSchedule", name);
    if (schedule === null) return null;
    const pastTicks = bucket && pastTicksIn(() => bucket(BUCKETS.taskHistory));
    const { againAtMs, create, nowMs, status } = await readAndPlan(schedule, store, pastTicks, () => time.nowMs());
    if (!sameJson(schedule.status, status)) {
      const written = await store.replaceStatus("TaskSchedule", name, status, schedule.metadata.resourceVersion);
      if (!written.ok && !wasObserved(written)) return foreignWriteSettleMs;
      if (written.ok && !sameJson(schedule.status?.lastSkipped, status.lastSkipped)) {
        log.info("run skipped", {
          schedule: name,
          dueAt: status.lastSkipped?.dueAt,
          reason: status.lastSkipped?.reason,
        });
      }
    }
    // This process has claimed the due run in the schedule's status, so that no other operator creates it. The claim
    // lasts `RUN_CLAIM_MS`. Create the run only in the first half of that time, so that the write reaches the store
    // before the claim expires.
    if (create !== undefined && time.nowMs() - nowMs < RUN_CLAIM_MS / 2) {
      const labels = { [SCHEDULE_UID_LABEL]: schedule.metadata.uid };
      const annotations = { [STARTED_BY_ANNOTATION]: scheduledStarter({ ...schedule, status }) };
      const created = await store.create("TaskRun", {
        name: create,
        labels,
        annotations,
        spec: schedule.spec.template,
      });
      if (created.ok) log.info("run created", { schedule: name, run: create });
      if (!wasObserved(created)) return 0;
    }
    await this.#prune(schedule);
    return Math.min(againAtMs - time.nowMs(), SCHEDULE_LOOK_MS);
  }

  async #prune({ metadata }: TaskSchedule): Promise<void> {
    const ended = [...this.#runs.get(metadata.uid)?.values() ?? []]
      .filter(({ status }) => status !== undefined && isTerminalRun(status.phase))
      .map((run) => run.metadata)
      .sort((a, b) => a.creationTimestamp < b.creationTimestamp ? 1 : -1);
    for (const { name, resourceVersion } of ended.slice(SCHEDULE_RUNS_KEPT)) {
      await this.#options.store.delete("TaskRun", name, resourceVersion);
    }
  }
}
