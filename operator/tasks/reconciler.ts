/**
 * Drives a task run, such as a system upgrade, from planning to completion. The decisions are pure functions in
 * `fleet/tasks/run_state.ts`.
 *
 * Every write is idempotent or a compare-and-set. Several processes can therefore run this code at once, and any of
 * them can safely be killed. Devices are sent requests ("intents") only while the run's stored phase is `Running`. A
 * final phase is never overwritten.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { isTerminalRun, type TaskRun, type TaskRunReason, type TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { heldCanaryText } from "../../fleet/devices/health/settings.ts";
import { joined, someNames } from "../../fleet/display/format.ts";
import type { TaskPlan } from "../../fleet/ports/fleet_access.ts";
import type { StoreWrite } from "../../fleet/ports/resource_store.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import {
  decideRun,
  isTimeout,
  nextRunStatus,
  runDeadlineMs,
  runningReason,
  type RunStatusFacts,
  type Wave,
  type WaveCounts,
} from "../../fleet/tasks/run_state.ts";
import { absenceOf } from "../../fleet/tasks/targets.ts";
import type { AttemptKey } from "../../fleet/tasks/workload.ts";
import { soonest } from "../../lib/async.ts";
import { CachedVersion } from "../cache/cached_version.ts";
import { StatusWriter } from "../controller/status_write.ts";
import { wasObserved } from "../runtime/observe.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";
import { CANARY_POLL_MS, CanaryChecks } from "./canary_checks.ts";
import type { RequeueMs, TaskContext } from "./context.ts";
import { EndedRuns, WITHDRAW_BATCH } from "./ended_runs.ts";
import { type ReleasedRun, releaseWave, removeIntent } from "./intents.ts";
import { GROUPS_UNKNOWN } from "./placement.ts";
import { Planner, UPDATER_LOOK_MS } from "./planner.ts";
import { RunProgress, RunResults } from "./progress.ts";

/**
 * How long to wait after a run's deadline before declaring a timeout, in ms. Results that NATS received in time may
 * still be on their way to the operator.
 */
const DEADLINE_SETTLE_MS = 2_000;

interface ActiveRun extends ReleasedRun {
  readonly expiresAtMs: number;
  readonly results: RunResults;
  readonly checks: CanaryChecks;
  /** Devices that have finished the task. Their intents (task requests) may still need to be deleted from NATS. */
  readonly finished: Set<string>;
  /** Devices that were retired or put on hold. Their unanswered task requests (intents) must be withdrawn. */
  readonly barred: Set<string>;
}

type StatusChange = Pick<RunStatusFacts, "phase" | "reason"> & Partial<RunStatusFacts>;

export class RunReconciler {
  readonly #context: TaskContext;
  readonly #writer: StatusWriter<"TaskRun">;
  readonly #planner: Planner;
  readonly #active = new Map<string, ActiveRun>();
  readonly #ended: EndedRuns;

  constructor(context: TaskContext) {
    this.#context = context;
    this.#writer = new StatusWriter("TaskRun", context, {
      get: ({ uid }) => context.runs.run(uid),
      put: (written) => context.runs.refresh(written),
    });
    this.#planner = new Planner(context);
    this.#ended = new EndedRuns(context);
  }

  /**
   * Records that a device has been asked to run a task. Called for each such request ("intent") seen in NATS.
   *
   * @returns how soon to reconcile the task run, in ms
   */
  onIntent(attempt: AttemptKey): number {
    const { deviceId, runId } = attempt;
    this.#ended.onIntent(attempt);
    const active = this.#active.get(runId);
    if (active === undefined) return 0;
    active.progress.release(deviceId);
    if (active.progress.hasEnded(deviceId)) active.finished.add(deviceId);
    else if (this.#isBarred(deviceId)) active.barred.add(deviceId);
    // The watch also reports the intents that this process wrote, so starting a wave causes many calls of this method.
    // A short delay batches them into one reconcile.
    return LOST_RACE_PAUSE_MS;
  }

  /**
   * Queues the active runs that target this device. Call it when the device changes, because it might have been put on
   * hold or taken off hold.
   */
  onDevice(deviceId: string): void {
    for (const [runId, { barred, progress }] of this.#active) {
      if (progress.stateOf(deviceId) === undefined) continue;
      if (this.#isBarred(deviceId)) barred.add(deviceId);
      this.#context.enqueue(runId);
    }
  }

  get ended(): Pick<EndedRuns, "rebootsOf"> {
    return this.#ended;
  }

  progressOf(runId: string): RunProgress | undefined {
    return this.#active.get(runId)?.progress;
  }

  /**
   * Schedules the cleanup of a stored plan (a task run's list of devices) if the run no longer exists. This catches
   * runs that were deleted while the control plane was down.
   */
  onPlan(runId: string): void {
    if (this.#context.runs.run(runId) !== undefined) return;
    this.#ended.onOrphanedPlan(runId);
    this.#context.enqueue(runId);
  }

  /**
   * Plans, advances or cleans up a run, depending on its phase.
   *
   * @throws {FleetError} when the reconcile must be retried
   */
  async reconcile(runId: string): Promise<RequeueMs> {
    const run = this.#context.runs.run(runId);
    if (run === undefined || isTerminalRun(run.status?.phase ?? "Planning")) {
      await this.#deactivate(runId);
      return run === undefined ? await this.#ended.cleanUpMissing(runId) : await this.#ended.cleanUp(run);
    }
    const active = this.#active.get(runId);
    return active === undefined ? await this.#plan(run) : await this.#advance(run, active);
  }

  /** Stops watching for results. Call it after the last reconcile has finished. */
  async close(): Promise<void> {
    await Promise.all([...this.#active.keys()].map((runId) => this.#deactivate(runId)));
    await this.#ended.close();
  }

  async #plan(run: TaskRun): Promise<RequeueMs> {
    let planned;
    try {
      planned = await this.#planner.planOf(run);
    } catch (error) {
      const reason = isFleetError(error, GROUPS_UNKNOWN) ? "WaitingForGroups" : "PlanNotWritten";
      if (isFleetError(error)) await this.#reportPlanning(run, { reason, lastError: errorText(error) });
      throw error;
    }
    switch (planned.kind) {
      case "frozen":
        return await this.#activate(run, planned.plan);
      case "later":
        return planned.afterMs;
      case "waiting": {
        const waitsFor = `waiting for updaters to report their capabilities: ${someNames(planned.devices)}`;
        await this.#reportPlanning(run, { reason: "WaitingForUpdaters", waitsFor });
        return UPDATER_LOOK_MS;
      }
      case "copy":
        // This run seems to be an old one that was restored from a backup, so it must not start again. It fails with
        // the existing reason `PlanLost`, because older versions of Harmony Fleet could not decode a new reason.
        return await this.#end(run, {
          phase: "Failed",
          reason: "PlanLost",
          lastError: planned.error,
          refusedCopy: true,
        });
      case "failed": {
        const { error, incapable, reason } = planned;
        return await this.#end(run, { phase: "Failed", reason, lastError: error, incapable });
      }
    }
  }

  /**
   * Sets the run's phase to `Running` and starts watching the devices' results. The run is reconciled again once the
   * existing results have been read.
   */
  async #activate(run: TaskRun, plan: TaskPlan): Promise<RequeueMs> {
    const { manifest } = plan;
    const runId = run.metadata.uid;
    this.#planner.forget(runId);
    const progress = new RunProgress(plan);
    if (run.status?.phase !== "Running") {
      const { canaries, others } = progress.counts;
      const reason = runningReason(canaries, others);
      const written = await this.#writeNow(run, { phase: "Running", reason, manifest, canaries, others });
      if (!written.ok && !wasObserved(written)) return LOST_RACE_PAUSE_MS;
    }
    for (const deviceId of this.#context.intents.of(runId).keys()) progress.release(deviceId);
    const finished = new Set<string>();
    const barred = new Set(this.#context.intents.of(runId).keys().filter((id) => this.#isBarred(id)));
    const expiresAtMs = Date.parse(manifest.expiresAt);
    const checks = new CanaryChecks(this.#context, plan);
    const results = new RunResults(this.#context, {
      runId,
      workload: workloadOf(run.spec),
      lateFromMs: expiresAtMs,
      onResult: (deviceId, result, receivedAtMs, effects) => {
        checks.recordResult(deviceId, result, receivedAtMs, effects);
        const hadEnded = progress.hasEnded(deviceId);
        progress.recordResult(deviceId, result, receivedAtMs);
        if (!progress.hasEnded(deviceId)) return;
        finished.add(deviceId);
        if (!hadEnded) this.#context.durations?.onTaskResult(result, receivedAtMs);
      },
    });
    results.watch();
    this.#active.set(runId, { plan, expiresAtMs, progress, results, checks, finished, barred, checkedWave: null });
    return null;
  }

  async #deactivate(runId: string): Promise<void> {
    this.#planner.forget(runId);
    const active = this.#active.get(runId);
    this.#active.delete(runId);
    await active?.results.stop();
  }

  async #advance(run: TaskRun, active: ActiveRun): Promise<RequeueMs> {
    const { time } = this.#context;
    const { checks, expiresAtMs, progress, results } = active;
    // Wait until all stored results have been read. Otherwise finished devices would look unfinished.
    if (!results.hasSynced) return null;
    const runId = run.metadata.uid;
    const removeMs = soonest(
      await this.#removeFinishedIntents(runId, active),
      await this.#withdrawBarred(runId, active),
    );
    const decide = () => {
      const nowMs = time.nowMs();
      if (progress.counts.others.released > 0) checks.end();
      checks.check(nowMs);
      const { awaited, safeFailures, heldCanary } = checks;
      const canaryFacts = { safeFailures, hasHeldCanary: heldCanary !== undefined };
      return decideRun({ nowMs, expiresAtMs, recoverByMs: awaited?.untilMs, ...canaryFacts, ...progress.counts });
    };
    let decision = decide();
    if (decision.kind === "fail" && isTimeout(decision.reason)) {
      const waitMs = expiresAtMs + DEADLINE_SETTLE_MS - time.nowMs();
      if (waitMs > 0) return soonest(await this.#reportRunning(run, active), waitMs, removeMs);
      // Reread the devices' results before declaring a timeout. A lagging watch may lack some that arrived in time.
      await results.list();
      decision = decide();
    }
    const againMs = soonest(removeMs, checks.isWatching ? CANARY_POLL_MS : null);
    switch (decision.kind) {
      case "complete":
        return await this.#end(run, { phase: "Complete", reason: "AllSucceeded" });
      case "fail":
        return await this.#end(run, this.#failureStatus(run, active, decision.reason));
      case "release":
        return soonest(await this.#release(run, active, decision.wave), againMs);
      case "wait":
        return soonest(await this.#reportRunning(run, active), Math.max(0, decision.untilMs - time.nowMs()), againMs);
    }
  }

  /** Builds the status of a run that has failed. */
  #failureStatus(run: TaskRun, { checks, expiresAtMs, progress }: ActiveRun, reason: TaskRunReason): StatusChange {
    const nowMs = this.#context.time.nowMs();
    // The status field `unprovenCanary` names a canary that the task might have broken. Before the run's deadline, skip
    // canaries that still have time to recover. After the deadline none has time left, so `Infinity` includes them.
    const byMs = nowMs >= expiresAtMs ? Infinity : nowMs;
    const failure = { phase: "Failed", reason, unprovenCanary: checks.unprovenCanary(byMs) } as const;
    const { awaited } = checks;
    if (awaited === undefined || awaited.untilMs > byMs) {
      const { heldCanary } = checks;
      const held = heldCanary && `${heldCanary.device}: ${heldCanaryText(heldCanary.version)}`;
      const lastError = joined([this.#offlineText(reason, progress), failureText(reason, progress), held], "; ");
      return { ...failure, lastError };
    }
    const { deployment: name, device, problem } = awaited;
    const { noun } = workloadOf(run.spec).words;
    const lastError = `${device}: deployment ${name} did not recover from the ${noun}: ${problem}`;
    return { ...failure, lastError, awaitedDeployment: { name, device } };
  }

  async #release(run: TaskRun, active: ActiveRun, wave: Wave): Promise<RequeueMs> {
    let released;
    try {
      released = await releaseWave(this.#context, run, active, wave);
    } catch (error) {
      if (isFleetError(error, GROUPS_UNKNOWN)) await this.#reportRunning(run, active, errorText(error));
      throw error;
    }
    switch (released.kind) {
      case "revoked": {
        const lastError = `${released.deviceId}: lost its authorization before it was sent the task`;
        return await this.#end(run, { phase: "Failed", reason: "TargetRevoked", lastError });
      }
      case "deviceHold": {
        const reportMs = await this.#reportRunning(run, active, active.progress.tally.lastError ?? released.why);
        return soonest(reportMs, released.waitMs, Math.max(0, active.expiresAtMs - this.#context.time.nowMs()));
      }
      case "observed":
        return null;
      case "over":
        return LOST_RACE_PAUSE_MS;
      case "released":
        await this.#reportRunning(run, active);
        return 0;
    }
  }

  async #removeFinishedIntents(runId: string, { finished }: ActiveRun): Promise<RequeueMs> {
    const batch = finished.values().take(WITHDRAW_BATCH).toArray();
    await Promise.all(batch.map(async (deviceId) => {
      await removeIntent(this.#context, { deviceId, runId });
      finished.delete(deviceId);
    }));
    return finished.size > 0 ? 0 : null;
  }

  /**
   * Names the unfinished devices that are offline when a run times out. The timeout counts them as failed, and later
   * nobody could tell which devices were offline.
   */
  #offlineText(reason: TaskRunReason, progress: RunProgress): string | undefined {
    if (!isTimeout(reason)) return undefined;
    const { fleet, time } = this.#context;
    const offline = progress.unfinished.filter((id) => absenceOf(fleet.device(id)?.device, time.nowMs()) === "offline");
    return offline.length === 0 ? undefined : `${offline.length} offline at the deadline: ${someNames(offline)}`;
  }

  /**
   * Whether the device's spec marks it as retired or on hold. A hold set on the device itself is ignored here, because
   * the updater enforces that hold and can still run the task afterwards.
   */
  #isBarred(deviceId: string): boolean {
    const spec = this.#context.fleet.device(deviceId)?.device?.spec;
    return spec !== undefined && (spec.retired !== undefined || isOnHold({ spec }, this.#context.time.nowMs()));
  }

  /**
   * Cancels unanswered intents (task requests) for devices that are retired or on hold. Otherwise an offline device
   * would find the intent when it reconnects, and would upgrade and reboot despite the hold.
   */
  async #withdrawBarred(runId: string, { barred, results }: ActiveRun): Promise<RequeueMs> {
    await Promise.all(
      barred.values().take(WITHDRAW_BATCH).toArray().map(async (deviceId) => {
        const isUnanswered = await results.get(deviceId) === null;
        if (isUnanswered && this.#isBarred(deviceId)) await removeIntent(this.#context, { deviceId, runId });
        barred.delete(deviceId);
      }),
    );
    return barred.size > 0 ? 0 : null;
  }

  /**
   * Writes to the run's status why planning is delayed. A failed write is ignored, because an unreachable NATS server
   * may be the very cause of the delay.
   */
  async #reportPlanning(run: TaskRun, why: Omit<StatusChange, "phase">): Promise<void> {
    // A run in the phase `Running` must not go back to `Planning`. It gets here when a restarted operator fails to read
    // the run's plan.
    if (run.status?.phase === "Running" || this.#writer.throttle.waitMs(run.metadata.uid) > 0) return;
    this.#writer.throttle.mark(run.metadata.uid);
    await this.#writeNow(run, { phase: "Planning", ...why }).catch(() => null);
  }

  /** Writes a running task's progress to its status, unless nothing has changed or the last write was too recent. */
  async #reportRunning(
    run: TaskRun,
    { checks, progress }: ActiveRun,
    lastError = progress.tally.lastError,
  ): Promise<RequeueMs> {
    const { canaries, others } = progress.counts;
    const { awaited } = checks;
    const next = this.#nextStatus(run, {
      phase: "Running",
      reason: awaited === undefined ? runningReason(canaries, others) : "CanariesReleased",
      lastError,
      awaitedDeployment: awaited && { name: awaited.deployment, device: awaited.device },
      // A schedule reads `unprovenCanary` to learn that its run might have broken a canary, and then stops. Write the
      // field while the run is still going, because a user who sees the canary break might delete the run before it
      // fails.
      unprovenCanary: checks.unprovenCanary(Infinity),
    });
    return await this.#writer.write(run, next);
  }

  async #end(run: TaskRun, end: StatusChange): Promise<RequeueMs> {
    const written = await this.#writeNow(run, end);
    if (!written.ok) return wasObserved(written) ? null : LOST_RACE_PAUSE_MS;
    const { name, uid } = run.metadata;
    this.#context.log.info("run ended", { run: name, uid, phase: end.phase, reason: end.reason, error: end.lastError });
    return 0;
  }

  /**
   * Writes the run's status without rate limiting. Then caches the stored run, even if another writer got there first,
   * unless the watch reported a change meanwhile.
   */
  async #writeNow(run: TaskRun, change: StatusChange): Promise<StoreWrite<"TaskRun">> {
    const { runs, store } = this.#context;
    const { name, resourceVersion, uid } = run.metadata;
    const cached = new CachedVersion(() => runs.run(uid));
    const written = await store.replaceStatus("TaskRun", name, this.#nextStatus(run, change), resourceVersion);
    const newest = written.ok ? written.resource : await store.get("TaskRun", name);
    if (newest !== null && cached.isUnchanged) runs.refresh(newest);
    return written;
  }

  #nextStatus(run: TaskRun, change: StatusChange): TaskRunStatus {
    const { plan, progress } = this.#active.get(run.metadata.uid) ?? {};
    return nextRunStatus(run.status, {
      // Date the run's end after its last result, or that result would count as too late. `nowMs()` alone does not
      // ensure this, because it only estimates the NATS server's clock, which dated the result.
      nowMs: Math.max(this.#context.time.nowMs(), (progress?.lastResultMs ?? 0) + 1),
      generation: run.metadata.generation,
      spec: run.spec,
      expiresAtMs: runDeadlineMs(run),
      manifest: plan?.manifest,
      ...(progress?.counts ?? storedCounts(run)),
      ...change,
    });
  }
}

function failureText(reason: TaskRunReason, progress: RunProgress): string | undefined {
  const { counts: { canaries, others }, tally: { lastError } } = progress;
  if (reason === "CanaryTimedOut") {
    const missing = progress.missingCanaries;
    return `${missing.length} of ${canaries.targets} canaries had not succeeded by the deadline: ${someNames(missing)}`;
  }
  if (reason !== "DeadlineExceeded" || lastError !== undefined) return lastError;
  const targets = canaries.targets + others.targets;
  return `${targets - canaries.succeeded - others.succeeded} of ${targets} targets were late or missing`;
}

/**
 * Rebuilds a run's device counts from its stored status. Used when the run's list of devices was lost, or has not been
 * made yet.
 */
function storedCounts({ status }: TaskRun): Record<Wave, WaveCounts> {
  const { canaries = 0, failed = 0, released = 0, succeeded = 0, targets = 0 } = status ?? {};
  return {
    canaries: { targets: canaries, released: 0, succeeded: 0, failed: 0, partial: 0 },
    others: { targets: targets - canaries, released, succeeded, failed, partial: 0 },
  };
}
