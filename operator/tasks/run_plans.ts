/**
 * Finds the plan of a run, or has it made; says when to look again while neither can be done.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { UPDATER_LOOK_MS } from "../../contracts/limits.ts";
import type { TaskRun, TaskRunReason } from "../../contracts/task_run.ts";
import { loadPlan, type TaskPlan } from "../../fleet/tasks/plan.ts";
import { knownCapabilities } from "../../fleet/tasks/targets.ts";
import { planRun } from "./run_planner.ts";
import type { TaskContext } from "./task_context.ts";

/** What became of a look for a plan. */
export type PlanFound =
  | { readonly kind: "found"; readonly plan: TaskPlan }
  | { readonly kind: "failed"; readonly reason: TaskRunReason; readonly error: string; readonly incapable?: number }
  /** Nothing to do until then, in ms from now; null for an event. */
  | { readonly kind: "later"; readonly afterMs: number | null }
  /** It is not known yet what the updaters of these devices can do. */
  | { readonly kind: "waiting"; readonly afterMs: number; readonly devices: readonly string[] };

interface Waiting {
  /** By the monotonic clock. */
  readonly sinceMs: number;
  readonly devices: readonly string[];
}

/** Plans of runs that are not worked on yet. */
export class RunPlans {
  readonly #context: TaskContext;
  /** Since when the plan of a running run is not found, by the monotonic clock. */
  readonly #lostSinceMs = new Map<string, number>();
  readonly #waiting = new Map<string, Waiting>();

  /** @param context What it works with */
  constructor(context: TaskContext) {
    this.#context = context;
  }

  /** Forgets a run: its plan is found, or it is over. */
  forget(runId: string): void {
    this.#lostSinceMs.delete(runId);
    this.#waiting.delete(runId);
  }

  /**
   * Looks for the plan of a run that has not ended.
   *
   * @param run The run
   * @throws {FleetError} when it must be tried again
   */
  async find(run: TaskRun): Promise<PlanFound> {
    const { bucket, fleet } = this.#context;
    const runId = run.metadata.uid;
    try {
      const plan = await loadPlan(await bucket(BUCKETS.taskPlan), runId, (id) => fleet.device(id)?.id ?? id);
      if (plan !== null) return { kind: "found", plan };
    } catch (error) {
      if (!isFleetError(error, "E_TASK_PLAN_LOST")) throw error;
      return this.#lost(runId, error.message);
    }
    if (run.status?.phase === "Running") return this.#lost(runId, "Cannot read the frozen plan: its manifest is gone");
    return await this.#make(run);
  }

  async #make(run: TaskRun): Promise<PlanFound> {
    const nowMs = this.#context.clock.monotonicMs();
    const runId = run.metadata.uid;
    const { devices = [], sinceMs = nowMs } = this.#waiting.get(runId) ?? {};
    // Of a short run a part is waited for: its devices need the rest.
    const mayWait = nowMs - sinceMs < Math.min(this.#context.settleMs, run.spec.deadlineSeconds * 1_000 / 4);
    if (mayWait && devices.some((id) => !this.#isKnown(id))) return { kind: "later", afterMs: UPDATER_LOOK_MS };
    const planned = await planRun(this.#context, run, mayWait);
    if (planned.kind === "frozen") return { kind: "found", plan: planned.plan };
    if (planned.kind === "observed") return { kind: "later", afterMs: null };
    if (planned.kind === "failed") return planned;
    this.#waiting.set(runId, { sinceMs, devices: planned.devices });
    return { kind: "waiting", afterMs: UPDATER_LOOK_MS, devices: planned.devices };
  }

  /** Whether this operator has heard what the updater of a device can do. */
  #isKnown(deviceId: string): boolean {
    const { device, documents } = this.#context.fleet.device(deviceId) ?? {};
    const said = documents?.[BUCKETS.deviceInfo]?.value?.updater?.capabilities;
    return typeof knownCapabilities(said, device?.status?.capabilities, true) !== "string";
  }

  /** A plan that cannot be read now may only not be there yet, on a replica that lags. */
  #lost(runId: string, error: string): PlanFound {
    const nowMs = this.#context.clock.monotonicMs();
    const sinceMs = this.#lostSinceMs.get(runId) ?? nowMs;
    this.#lostSinceMs.set(runId, sinceMs);
    const afterMs = sinceMs + this.#context.settleMs - nowMs;
    return afterMs > 0 ? { kind: "later", afterMs } : { kind: "failed", reason: "PlanLost", error };
  }
}
