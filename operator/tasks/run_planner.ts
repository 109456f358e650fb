/**
 * Freezes the targets of a run: gathers them, and writes the plan (DESIGN 7, Plan).
 *
 * Guarantees: whoever comes second finds the first one's plan; a group source that fails is no answer, and neither is an
 * updater of which nothing is known yet; nothing is frozen after the deadline.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/errors.ts";
import { FLEET_SIZE_MAX } from "../../contracts/limits.ts";
import type { LeftOutReason, TaskRun, TaskRunReason } from "../../contracts/task_run.ts";
import { leftOutDocuments, loadPlan, planDocuments, type TaskPlan } from "../../fleet/tasks/plan.ts";
import { decidePlanning, runDeadlineMs } from "../../fleet/tasks/run_state.ts";
import type { RunTargets } from "../../fleet/tasks/targets.ts";
import { OBSERVED } from "../runtime/observer.ts";
import { type GatherContext, gatherTargets } from "./gather_targets.ts";
import type { TaskContext } from "./task_context.ts";
import { planningFailureText } from "./task_failure_text.ts";
import type { TaskWrites } from "./task_writes.ts";

/** What became of planning a run. */
export type Planned =
  | { readonly kind: "frozen"; readonly plan: TaskPlan }
  | { readonly kind: "failed"; readonly reason: TaskRunReason; readonly error: string; readonly incapable: number }
  /** It is not known yet whether these devices, which matched, can do it. */
  | { readonly kind: "waiting"; readonly devices: readonly string[] }
  /** In observe mode, which freezes nothing. */
  | { readonly kind: "observed" };

/** What planning works with. */
export type PlannerContext = GatherContext & Pick<TaskContext, "time" | "log"> & {
  readonly writes: Pick<TaskWrites, "writePlan" | "writeLeftOut">;
};

/** Why a device is left out for good: nobody waits for it. */
const SETTLED_REASONS: ReadonlySet<string> = new Set<LeftOutReason>(["UpdaterTooOld", "SharedId"]);

/**
 * Plans a run that has no plan.
 *
 * @param context What planning works with
 * @param run The run
 * @param mayWait Whether there is time to wait for updaters of which nothing is known yet. Default no: their devices are
 *   left out
 * @throws {FleetError} when planning must be tried again
 */
export async function planRun(context: PlannerContext, run: TaskRun, mayWait = false): Promise<Planned> {
  const { bucket, fleet, log, time, writes } = context;
  const expiresAtMs = runDeadlineMs(run);
  const decide = (found: Partial<Parameters<typeof decidePlanning>[0]>) =>
    decidePlanning({ nowMs: time.nowMs(), expiresAtMs, targets: null, targetsMax: FLEET_SIZE_MAX, ...found });
  // A run whose deadline has passed fails, whether or not anybody could say who its targets are.
  const early = decide({});
  if (early.kind === "fail") return await fail(context, run, early.reason, null);
  const targets = await gatherTargets(context, run);
  const { canaries, leftOut, others } = targets;
  const unknown = leftOut.filter(({ reason }) => !SETTLED_REASONS.has(reason)).map(({ id }) => id);
  const decision = decide({
    targets: canaries.length + others.length,
    lacksCanary: leftOut.some(({ isCanary }) => isCanary),
    isUnsettled: mayWait && unknown.length > 0,
  });
  if (decision.kind === "fail") return await fail(context, run, decision.reason, targets);
  if (decision.kind === "retry") return { kind: "waiting", devices: unknown };
  const runId = run.metadata.uid;
  const nonce = crypto.randomUUID();
  const { chunks, manifest } = planDocuments({
    run,
    nonce,
    targets: { canaries, others, incapable: leftOut.length },
    // Never before the run's own creation, whatever the two clocks say: an attempt may not last for more than a week.
    createdAtMs: Math.max(time.nowMs(), Date.parse(run.metadata.creationTimestamp)),
    expiresAtMs,
  });
  const leftOutChunks = leftOutDocuments({ runId, nonce, isPlanned: true }, leftOut);
  const written = await writes.writePlan({ chunks: [...chunks, ...leftOutChunks], manifest });
  if (written === OBSERVED) return { kind: "observed" };
  if (written.ok) {
    log.info("plan frozen", {
      run: run.metadata.name,
      uid: runId,
      targets: manifest.targets,
      canaries: manifest.canaries,
      leftOut: leftOut.length,
    });
    return { kind: "frozen", plan: { manifest, canaries, others } };
  }
  const plan = await loadPlan(await bucket(BUCKETS.taskPlan), runId, (id) => fleet.device(id)?.id ?? id);
  if (plan !== null) return { kind: "frozen", plan };
  // It stands there, and this replica does not have it yet.
  throw new FleetError(`Cannot read the plan of ${run.metadata.name} yet`, {
    code: "E_TASK_PLAN_UNSETTLED",
    retry: "transient",
    failureClass: "environment",
  });
}

async function fail(
  { writes }: PlannerContext,
  run: TaskRun,
  reason: TaskRunReason,
  targets: RunTargets | null,
): Promise<Planned> {
  const { metadata: { uid: runId }, spec, status } = run;
  const leftOut = targets?.leftOut ?? [];
  // Before the run ends: who reads that devices were left out finds which.
  if (leftOut.length > 0) {
    await writes.writeLeftOut(
      runId,
      leftOutDocuments({ runId, nonce: crypto.randomUUID(), isPlanned: false }, leftOut),
    );
  }
  const error = planningFailureText(reason, spec, targets, status?.lastError);
  return { kind: "failed", reason, error, incapable: leftOut.length };
}
