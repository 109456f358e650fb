/**
 * The startup check, which starts the new containers of a change and waits until they have proved to work.
 *
 * @module
 */
import { containerContent, type ContentHealthCheck } from "../../../contracts/containers/container_content.ts";
import { pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { type FormerIds, listOwn } from "../former_ids.ts";
import { BACKOFF_MIN_MS, LOOP_RESTARTS_MIN } from "../observe/restart_counts.ts";
import { withMemoryNote } from "../out_of_memory.ts";
import { MIGRATION_WAIT_MS } from "../plan/deployment_record.ts";
import type { ChangePlan, Incoming } from "../plan/plan_change.ts";
import type { Problem } from "../plan/plan_containers.ts";
import { hasEnded, type SlotPlan } from "../plan/plan_slots.ts";
import { isRoutineExit } from "../plan/routine_exits.ts";
import { awaitedBy, presentIn } from "../plan/start_order.ts";
import {
  type ApplyOptions,
  callEngine,
  checkDependencies,
  CONTAINER_LOOK_MS,
  runForSlot,
  startContainer,
  StepFailure,
  succeeds,
  WORKLOAD_SETTLE_MS,
} from "./apply_steps.ts";

export interface StartupCheckOptions extends ApplyOptions {
  readonly deviceId: string;
  readonly formerIds?: FormerIds | undefined;
  readonly clock: Clock;
  /** How long the new containers must run for the change to succeed, in ms. */
  readonly provenMs: number;
  /** Records that a new container has started, in case its predecessor must repair what it overwrites. */
  noteRun(slot: Incoming): Promise<void>;
  /**
   * Plans the steps that make the device's existing containers match each deployment's version in service, which is the
   * old version if an update was abandoned.
   */
  replan(containers: readonly EngineContainer[]): readonly SlotPlan[];
  /** Called when the new containers have started and only have to be verified. */
  readonly onStarted: () => void;
  /**
   * Aborts when the update is no longer desired. The update is then undone if its new containers have not started yet,
   * or are waiting for a health check or a job.
   */
  readonly cancelled: AbortSignal;
  /** Aborts when the container loop ends. An unfinished switch is then undone, or left for the next loop to resume. */
  readonly signal: AbortSignal;
}

/** A new container that has been started. */
interface Run {
  /** When the container's trial began, on the monotonic clock. */
  readonly sinceMs: number;
  /** The container as Podman first listed it in the trial. A different start time later reveals a restart. */
  readonly first: EngineContainer | undefined;
  /** How many excused exits have made its trial begin again since the agent started it. */
  readonly exits: number;
  /** Whether a listing has found the container healthy in this run. */
  readonly hasPassedCheck?: boolean;
}

/**
 * Starts the new containers in dependency order, and waits until all have proved to work. Each must run for `provenMs`
 * and pass any health check. A one-off job also passes by exiting with code 0. After an excused or routine exit, a
 * container's trial begins again.
 *
 * @returns false if an abort signal interrupted the work
 * @throws {StepFailure} if a container fails. The error is delayed while another container might be migrating data
 */
export async function areProven(
  change: ChangePlan,
  created: ReadonlyMap<Incoming, string>,
  undone: AbortSignal,
  options: StartupCheckOptions,
): Promise<boolean> {
  const { clock, downtimes, onProgress, provenMs } = options;
  const signal = AbortSignal.any([options.cancelled, options.signal]);
  const runs = new Map<Incoming, Run>();
  let due = [...created].filter(([{ started, wanted }]) => started !== undefined || !wanted.dependsOn?.length);
  let lastStartMs = clock.monotonicMs();
  let listedMs = lastStartMs;
  /** When each container that was stopped for exiting in a loop may start again. */
  const backoffEndsMs = new Map<Incoming, number>();
  let failure: StepFailure | undefined;
  while (true) {
    for (const [slot, id] of due) {
      if (undone.aborted) return false;
      onProgress();
      try {
        if (slot.started !== undefined && !backoffEndsMs.has(slot)) downtimes.noteStart(slot.owner);
        else await runForSlot(slot.key, () => startContainer(slot, id, options));
        await options.noteRun(slot);
      } catch (error) {
        if (!(error instanceof StepFailure) || !mayMigrate(change)) throw error;
        failure ??= error;
      }
      lastStartMs = clock.monotonicMs();
    }
    options.onStarted();
    onProgress();
    const containers = await listOwn(options);
    const nowMs = clock.monotonicMs();
    const findContainer = (slot: Incoming) => containers.find(({ id }) => id === created.get(slot));
    for (const [slot] of due) runs.set(slot, { sinceMs: lastStartMs, first: findContainer(slot), exits: 0 });
    const excused = new Set<Incoming>();
    for (const [slot, run] of runs) {
      const container = findContainer(slot);
      if (!container || !isComingBack(slot, run, container) || !downtimes.excuses(slot.owner, listedMs)) continue;
      const exits = run.exits + 1;
      runs.set(slot, { sinceMs: nowMs, first: container, exits });
      excused.add(slot);
      if (exits < LOOP_RESTARTS_MIN || !await stopForBackoff(container, options)) continue;
      runs.delete(slot);
      backoffEndsMs.set(slot, nowMs + BACKOFF_MIN_MS);
    }
    for (const [slot, run] of runs) runs.set(slot, followRun(change, slot, run, findContainer(slot), nowMs));
    listedMs = nowMs;
    const migrating = [...runs].filter(([slot, run]) =>
      mayMigrate(change) && isStillStarting(slot, run, findContainer(slot), nowMs)
    )
      .map(([slot]) => slot);
    const verdicts = [...runs].map(([slot, run]) => {
      if (migrating.includes(slot) || excused.has(slot)) return false;
      // The listing has fallen between a worker's routine exit and its restart. That whole run proves the worker.
      if (hasRoutineExit(change, slot, run, findContainer(slot))) return true;
      const verdict = verdictOn(slot, run.first, findContainer(slot), nowMs - run.sinceMs, provenMs);
      if (typeof verdict === "boolean") return verdict;
      const error = withMemoryNote(verdict.error, findContainer(slot), slot.wanted);
      failure ??= new StepFailure({ ...verdict, error }, slot.key);
      return false;
    });
    if (failure !== undefined && migrating.length === 0) throw failure;
    const waiting = [...created].filter(([slot]) => !runs.has(slot));
    if (waiting.length === 0 && !verdicts.includes(false)) return true;
    const own = waiting.length === 0 ? [] : [
      ...presentIn(options.replan(containers)).filter(({ owner }) => owner.deploymentId === change.deploymentId),
      ...runs.keys().flatMap((slot) => {
        const container = findContainer(slot);
        return container === undefined ? [] : [{ owner: slot.owner, container }];
      }),
    ];
    const findAwaited = ({ wanted }: Incoming) => awaitedBy(wanted, change.workload, own);
    const isBackingOff = (slot: Incoming) => nowMs < (backoffEndsMs.get(slot) ?? 0);
    due = waiting.filter(([slot]) => failure === undefined && !isBackingOff(slot) && findAwaited(slot).length === 0);
    if (due.length > 0) continue;
    const [late] = waiting[0] ?? [];
    if (late !== undefined && nowMs - lastStartMs > MIGRATION_WAIT_MS) {
      throw new StepFailure(
        { reason: "ContainerFailed", error: `waited an hour for ${findAwaited(late).join(", ")}` },
        late.key,
      );
    }
    const isChecking = await checkDependencies(waiting.map(([slot]) => slot), containers, options);
    if (nowMs - lastStartMs < provenMs) await clock.sleep(CONTAINER_LOOK_MS);
    // If the signal has aborted, stop waiting. A health check or a job can outlast the agent's time to shut down.
    else if (signal.aborted) return false;
    else await pause(clock, isChecking || excused.size > 0 ? CONTAINER_LOOK_MS : WORKLOAD_SETTLE_MS, signal);
  }
}

/**
 * Updates a container's run from a listing. A worker can reach its time limit while the trial still waits for another
 * container, and then begins a new run.
 */
function followRun(change: ChangePlan, slot: Incoming, run: Run, now: EngineContainer | undefined, nowMs: number): Run {
  if (now?.phase !== "running") return run;
  const isHealthy = now.health === "healthy";
  if (now.startedAtS === run.first?.startedAtS) return { ...run, hasPassedCheck: run.hasPassedCheck || isHealthy };
  if (!hasRoutineExit(change, slot, run, now)) return run;
  return { ...run, sinceMs: nowMs, first: now, hasPassedCheck: isHealthy };
}

function hasRoutineExit(change: ChangePlan, { wanted }: Incoming, run: Run, now: EngineContainer | undefined): boolean {
  const { first, hasPassedCheck = false } = run;
  if (first === undefined || now === undefined) return false;
  return isRoutineExit({ container: first, hasPassedCheck }, now, wanted, change.workload.containers);
}

/** Whether a container has exited during its trial, and its restart policy brings it back. */
function isComingBack({ wanted }: Incoming, { first }: Run, container: EngineContainer): boolean {
  if (hasEnded(container, wanted) || container.state === "paused") return false;
  return container.phase !== "running" || container.startedAtS !== first?.startedAtS;
}

/**
 * Stops a container that Podman restarts in a loop, which would slow down the server that it waits for. The container
 * is killed, so that it cannot exit with 0 and look like a finished job.
 */
function stopForBackoff({ id }: EngineContainer, { engine }: ApplyOptions): Promise<boolean> {
  return succeeds(() => callEngine("stop", () => engine.stop(id, true)));
}

/**
 * Whether the new containers might migrate data before their health checks pass. A rollback during that time would
 * start the old program on half-migrated data.
 */
function mayMigrate({ incoming, isGoingBack, workload }: ChangePlan): boolean {
  if (!workload.awaitsMigration || isGoingBack) return false;
  return incoming.some(({ wanted }) => wanted.healthCheck !== undefined);
}

/**
 * Whether a new container might still be migrating data. It must be alive but not yet healthy, must not have restarted,
 * and must not have used up {@link MIGRATION_WAIT_MS}.
 */
function isStillStarting(
  { wanted }: Incoming,
  run: Run,
  container: EngineContainer | undefined,
  nowMs: number,
): boolean {
  if (wanted.healthCheck === undefined || container === undefined) return false;
  const isAlive = container.phase === "running" || container.state === "paused";
  const isFirstRun = isAlive && container.startedAtS === run.first?.startedAtS;
  return isFirstRun && container.health !== "healthy" && nowMs - run.sinceMs <= MIGRATION_WAIT_MS;
}

/**
 * Judges a new container during its trial.
 *
 * @returns true if the container has passed, false if it needs more time, or its problem if it has failed
 */
function verdictOn(
  { wanted }: Incoming,
  first: EngineContainer | undefined,
  container: EngineContainer | undefined,
  runsMs: number,
  provenMs: number,
): boolean | Problem {
  if (container === undefined) return { reason: "ContainerFailed", error: "was removed right after starting" };
  if (container.phase === "exited") {
    if (hasEnded(container, wanted) && container.exitCode === 0) return true;
    return { reason: "ContainerFailed", error: `exited with code ${container.exitCode} right after starting` };
  }
  if (container.startedAtS !== first?.startedAtS) {
    return { reason: "ContainerRestarts", error: "exited right after starting and was restarted by Podman" };
  }
  if (runsMs < provenMs) return false;
  if (container.phase !== "running") {
    return { reason: "ContainerFailed", error: `is ${container.state} right after starting` };
  }
  const { healthCheck } = containerContent(wanted);
  if (healthCheck === undefined || container.health === "healthy") return true;
  if (container.health !== "unhealthy" && runsMs <= longestStartMs(healthCheck)) return false;
  return { reason: "ContainerUnhealthy", error: "did not pass its first health check" };
}

/** The longest that Podman can take to declare a new container healthy or unhealthy, including all retries. */
function longestStartMs({ intervalS, retries, startPeriodS, timeoutS }: ContentHealthCheck): number {
  return (startPeriodS + (retries + 1) * (intervalS + timeoutS)) * 1_000;
}
