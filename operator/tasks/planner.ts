/**
 * Creates a task run's plan: the list of its target devices, which never changes afterwards.
 *
 * If two processes plan the same run, both use the plan that was stored first. If a group lookup fails or an updater
 * has not reported yet, planning is delayed, so that the missing data is not mistaken for a run without targets. No
 * plan is created after the run's deadline.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes, runKey } from "../../contracts/buckets.ts";
import { object, optional } from "../../contracts/core/codec.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { instant, resourceName, uuid } from "../../contracts/core/formats.ts";
import { FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import type { LeftOutReason, TaskRun, TaskRunReason } from "../../contracts/tasks/task_run.ts";
import { someNames } from "../../fleet/display/format.ts";
import { decodeEntry, type LeftOutDevice, reportedValue, type TaskPlan } from "../../fleet/ports/fleet_access.ts";
import { openRunName } from "../../fleet/schedules/schedule_plan.ts";
import {
  leftOutDocuments,
  PLAN_CHUNKS_AT_ONCE,
  type PlanChunkDocument,
  planDocuments,
} from "../../fleet/tasks/plan.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import { type RunOrigins, whyNotToStart } from "../../fleet/tasks/restored_runs.ts";
import { decidePlanning, type PlanningFacts, runDeadlineMs } from "../../fleet/tasks/run_state.ts";
import { missingCanaries, type RunTargets, whyAllLeftOut } from "../../fleet/tasks/targets.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { documentBytes } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";
import { takeBaseline } from "./canary_checks.ts";
import { readPlan, type RequeueMs, type TaskContext } from "./context.ts";
import { gatherTargets, hasReportedCapabilities } from "./placement.ts";

/** Polling interval while planning waits for updaters to report their capabilities, in ms. */
export const UPDATER_LOOK_MS = 1_000;

type PlanOutcome =
  | { readonly kind: "frozen"; readonly plan: TaskPlan }
  | { readonly kind: "failed"; readonly reason: TaskRunReason; readonly error: string; readonly incapable: number }
  /** The run seems to be an old one that was restored from a backup. It must not start again. */
  | { readonly kind: "copy"; readonly error: string }
  /** These devices match the run's selector, but their updaters have not reported their capabilities yet. */
  | { readonly kind: "waiting"; readonly devices: readonly string[] }
  | { readonly kind: "later"; readonly afterMs: RequeueMs };

type PlannerContext = Pick<
  TaskContext,
  "clock" | "deployments" | "fleet" | "groups" | "store" | "bucket" | "time" | "log"
>;

/**
 * A device that is skipped for one of these reasons is skipped at once, because waiting would not help. For any other
 * reason, planning first waits a while for the device to report.
 */
const SETTLED_REASONS: ReadonlySet<string> = new Set<LeftOutReason>([
  "CannotUpgradeSystem",
  "CannotReboot",
  "SharedId",
  "OnHold",
]);

/**
 * Reads or creates each task run's plan, the fixed list of its target devices. Also times how long each run has waited
 * for it.
 */
export class Planner {
  readonly #context: TaskContext;
  readonly #lostSinceMs = new Map<string, number>();
  readonly #waiting = new Map<string, { readonly sinceMs: number; readonly devices: readonly string[] }>();

  constructor(context: TaskContext) {
    this.#context = context;
  }

  /**
   * Reads a run's plan, or tries to create one.
   *
   * @throws {FleetError} when planning must be retried
   */
  async planOf(run: TaskRun): Promise<PlanOutcome> {
    const runId = run.metadata.uid;
    try {
      const plan = await readPlan(this.#context, runId);
      if (plan !== null) return { kind: "frozen", plan };
    } catch (error) {
      if (!isFleetError(error, "E_TASK_PLAN_LOST")) throw error;
      return this.#handleMissingPlan(runId, error.message);
    }
    if (run.status?.phase === "Running") {
      return this.#handleMissingPlan(runId, "Cannot read the frozen plan: its manifest is gone");
    }
    const refusal = await whyNotToStart(run, runOrigins(this.#context, run));
    if (refusal !== undefined) return { kind: "copy", error: refusal };
    return await this.#create(run);
  }

  forget(runId: string): void {
    this.#lostSinceMs.delete(runId);
    this.#waiting.delete(runId);
  }

  async #create(run: TaskRun): Promise<PlanOutcome> {
    const { clock, settleMs } = this.#context;
    const nowMs = clock.monotonicMs();
    const { devices = [], sinceMs = nowMs } = this.#waiting.get(run.metadata.uid) ?? {};
    // Give the updaters `settleMs` to report their capabilities. A short run gives them only a quarter of its time
    // limit, because the devices need the rest for the task.
    const mayWait = nowMs - sinceMs < Math.min(settleMs, run.spec.deadlineSeconds * 1_000 / 4);
    if (mayWait && !devices.every((id) => hasReportedCapabilities(this.#context, id))) {
      return { kind: "later", afterMs: UPDATER_LOOK_MS };
    }
    const planned = await planRun(this.#context, run, mayWait);
    if (planned.kind === "waiting") this.#waiting.set(run.metadata.uid, { sinceMs, devices: planned.devices });
    return planned;
  }

  /**
   * Handles a task plan that cannot be read. Retries for a while before failing the run, in case a NATS replica is just
   * behind.
   */
  #handleMissingPlan(runId: string, error: string): PlanOutcome {
    const nowMs = this.#context.clock.monotonicMs();
    const sinceMs = this.#lostSinceMs.get(runId) ?? nowMs;
    this.#lostSinceMs.set(runId, sinceMs);
    const afterMs = sinceMs + this.#context.settleMs - nowMs;
    return afterMs > 0 ? { kind: "later", afterMs } : { kind: "failed", reason: "PlanLost", error, incapable: 0 };
  }
}

/**
 * Plans a run that has no plan.
 *
 * @param mayWait Whether to wait for updaters that have not reported yet, instead of leaving their devices out
 * @throws {FleetError} when planning must be retried
 */
export async function planRun(context: PlannerContext, run: TaskRun, mayWait = false): Promise<PlanOutcome> {
  const limits = { expiresAtMs: runDeadlineMs(run), targetsMax: FLEET_SIZE_MAX };
  const decide = (found: Pick<PlanningFacts, "targets" | "lacksCanary" | "isUnsettled">) =>
    decidePlanning({ nowMs: context.time.nowMs(), ...limits, ...found });
  // Check the deadline before looking up the target devices. Otherwise a lookup that keeps throwing would keep an
  // expired run from ever failing.
  const early = decide({ targets: null });
  if (early.kind === "fail") return await fail(context, run, early.reason, []);
  const targets = await gatherTargets(context, run);
  const { canaries, leftOut, others } = targets;
  const unknown = leftOut.filter(({ reason }) => !SETTLED_REASONS.has(reason)).map(({ id }) => id);
  const decision = decide({
    targets: canaries.length + others.length,
    lacksCanary: missingCanaries(targets).length > 0,
    isUnsettled: mayWait && unknown.length > 0,
  });
  if (decision.kind === "fail") return await fail(context, run, decision.reason, leftOut);
  if (decision.kind === "retry") return { kind: "waiting", devices: unknown };
  return await freeze(context, run, targets);
}

async function freeze(
  context: PlannerContext,
  run: TaskRun,
  { canaries, leftOut, others }: RunTargets,
): Promise<PlanOutcome> {
  const { bucket, log, time } = context;
  const { creationTimestamp, name, uid: runId } = run.metadata;
  const nonce = crypto.randomUUID();
  const baseline = takeBaseline(context, canaries);
  const { chunks, manifest } = planDocuments({
    run,
    nonce,
    targets: { canaries, others, incapable: leftOut.length },
    baseline,
    // Never date the plan before the run's creation, even if clocks disagree. The time until `expiresAtMs` could
    // otherwise exceed one week, the maximum for a task.
    createdAtMs: Math.max(time.nowMs(), Date.parse(creationTimestamp)),
    expiresAtMs: runDeadlineMs(run),
  });
  const plans = await bucket(BUCKETS.taskPlan);
  await putAll(plans, [...chunks, ...leftOutDocuments({ runId, nonce, isPlanned: true }, leftOut)]);
  // An `update()` at revision 0 succeeds only if the key has never been written. `create()` would also succeed after
  // the key was deleted, so the same run could be planned twice.
  const written = await plans.update(runKey(runId), documentBytes(manifest), 0);
  if (wasObserved(written)) return { kind: "later", afterMs: null };
  if (written.ok) {
    const counts = { targets: manifest.targets, canaries: manifest.canaries, leftOut: leftOut.length };
    log.info("plan frozen", { run: name, uid: runId, ...counts });
    return { kind: "frozen", plan: { manifest, canaries, others, ...baseline.length > 0 && { baseline } } };
  }
  const plan = await readPlan(context, runId);
  if (plan !== null) return { kind: "frozen", plan };
  // Another process stored a plan for this run first, but the NATS replica that answered does not have it yet.
  throw new FleetError(`Cannot read the plan of ${name} yet`, {
    code: "E_TASK_PLAN_UNSETTLED",
    retry: "transient",
    failureClass: "environment",
  });
}

async function fail(
  { bucket }: PlannerContext,
  run: TaskRun,
  reason: TaskRunReason,
  leftOut: readonly LeftOutDevice[],
): Promise<PlanOutcome> {
  if (leftOut.length > 0) {
    // Store the list of skipped devices before the run's status reports their number.
    //
    // The list spans several documents, and a reader opens the last one first. Write that document last, so that a
    // reader never finds an incomplete list.
    const list = leftOutDocuments({ runId: run.metadata.uid, nonce: crypto.randomUUID(), isPlanned: false }, leftOut);
    const plans = await bucket(BUCKETS.taskPlan);
    await putAll(plans, list.slice(0, -1));
    await putAll(plans, list.slice(-1));
  }
  return { kind: "failed", reason, error: failureText(run, reason, leftOut), incapable: leftOut.length };
}

/**
 * Writes the chunks of a task's device list. Concurrent writers cannot overwrite each other, because each writer puts
 * its own random nonce in the keys.
 */
async function putAll(plans: KvBucket, documents: readonly PlanChunkDocument[]): Promise<void> {
  for (let from = 0; from < documents.length; from += PLAN_CHUNKS_AT_ONCE) {
    const batch = documents.slice(from, from + PLAN_CHUNKS_AT_ONCE);
    await Promise.all(batch.map(({ bytes, key }) => plans.put(key, bytes)));
  }
}

function failureText({ spec, status }: TaskRun, reason: TaskRunReason, leftOut: readonly LeftOutDevice[]): string {
  const listDevices = (devices: readonly LeftOutDevice[]) =>
    someNames(devices.map(({ id, reason }) => `${id} (${reason})`));
  switch (reason) {
    case "DeadlineExceeded": {
      const cause = status?.lastError === undefined ? "" : `: ${status.lastError}`;
      return `the deadline passed before the plan could be made${cause}`;
    }
    case "TooManyTargets":
      return `more than ${FLEET_SIZE_MAX} devices match`;
    case "CanaryIncapable":
      return `canaries that cannot be ${workloadOf(spec).words.done}: ${
        listDevices(leftOut.filter(({ isCanary }) => isCanary))
      }`;
    default:
      if (spec.targetSelector.matchExpressions !== undefined) {
        return "targetSelector.matchExpressions is not supported, so no device matches";
      }
      if (leftOut.length === 0) return "no device matches allowedGroups and targetSelector";
      return `${whyAllLeftOut(spec, leftOut)}; left out: ${listDevices(leftOut)}`;
  }
}

/**
 * Decodes the identity of a task run from either its history record or its stored plan. Only plans have `runCreatedAt`.
 */
const trace = object({ runId: uuid, name: resourceName, createdAt: instant, runCreatedAt: optional(instant) });

/**
 * Returns the functions that look up where a task run came from. The planner uses them to detect a run that was
 * restored from a backup, because starting that run would repeat an old task.
 */
function runOrigins(
  { bucket, fleet, store }: Pick<TaskContext, "bucket" | "fleet" | "store">,
  { metadata }: TaskRun,
): RunOrigins {
  return {
    async openRunOf(uid) {
      const listed = (await store.list("TaskSchedule")).find((schedule) => schedule.metadata.uid === uid);
      // Read the schedule again by name. A lagging replica can answer `store.list`, so `listed` might not show yet that
      // the schedule has started this run.
      const schedule = listed && await store.get("TaskSchedule", listed.metadata.name);
      return schedule ? openRunName(schedule) : undefined;
    },
    storeFilledAt() {
      if (store.id.kind === "embedded") return undefined;
      let oldest: string | undefined;
      for (const id of fleet.deviceIds) {
        const createdAt = fleet.device(id)?.device?.metadata.creationTimestamp;
        if (createdAt !== undefined && (oldest === undefined || createdAt < oldest)) oldest = createdAt;
      }
      return oldest;
    },
    async namesakeCreatedAt() {
      const times: string[] = [];
      // Look for other runs with this run's name. The history has only finished runs, so search the plans too. They
      // reveal a run that never finished because its Kubernetes cluster was lost.
      for (const name of [BUCKETS.taskHistory, BUCKETS.taskPlan]) {
        await (await bucket(name)).snapshot("*", (entry) => {
          const run = reportedValue(decodeEntry(entry, trace, documentMaxBytes(name)));
          if (run?.name === metadata.name && run.runId !== metadata.uid) times.push(run.runCreatedAt ?? run.createdAt);
        });
      }
      return times.sort().at(-1);
    },
  };
}
