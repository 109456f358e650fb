/**
 * Replaces a deployment's containers. It first pulls every image and checks that every new container can be created. It
 * then switches all containers in one operation, which leaves either the new or the old set running.
 *
 * @module
 */
import { containerContent, type ContentHealthCheck } from "../../../contracts/containers/container_content.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { rehearsalOf, successorName } from "../container_labels.ts";
import { type FormerIds, listOwn } from "../former_ids.ts";
import { BACKOFF_MIN_MS, LOOP_RESTARTS_MIN } from "../observe/restart_counts.ts";
import { withMemoryNote } from "../out_of_memory.ts";
import { MIGRATION_WAIT_MS } from "../plan/deployment_record.ts";
import { type ChangePlan, type Incoming, type Outgoing, pullKeyOf } from "../plan/plan_change.ts";
import type { Problem } from "../plan/plan_containers.ts";
import { hasEnded, onlyRemoves, type SlotPlan } from "../plan/plan_slots.ts";
import { isRoutineExit } from "../plan/routine_exits.ts";
import { awaitedBy, presentIn } from "../plan/start_order.ts";
import {
  type Applied,
  type ApplyOptions,
  applySteps,
  callEngine,
  checkDependencies,
  CONTAINER_LOOK_MS,
  createContainer,
  fetchImages,
  outcomeOf,
  runForSlot,
  startContainer,
  StepFailure,
  WORKLOAD_SETTLE_MS,
} from "./apply_steps.ts";

/**
 * The maximum number of tries to remove a stopped container. A try can fail because Podman is restarting the container
 * at that moment.
 */
const REMOVE_TRIES_MAX = 3;
/**
 * The base number of times that {@link settle} can plan and execute steps: once to remove containers, once to restore
 * containers, and once more in case a removal fails. Each container raises the limit by one.
 */
const SETTLE_PLANS_MAX = 3;
/**
 * A gate that allows every operation. The real `MutationGate` blocks container changes once the agent begins to stop.
 * The steps inside a switch use this gate instead, because the real one has already allowed the switch as a whole.
 */
const ADMITTED: ApplyOptions["gate"] = { run: async (mutation) => ({ admitted: true, value: await mutation() }) };

export interface ChangeOptions extends ApplyOptions {
  readonly deviceId: string;
  readonly formerIds?: FormerIds | undefined;
  readonly clock: Clock;
  /** How long the new containers must run for the change to succeed, in ms. */
  readonly provenMs: number;
  /**
   * Whether the change window (the hours in which updates are allowed) has closed. It is checked after the image pulls,
   * because they can take hours.
   */
  readonly isTooLate?: () => boolean;
  /**
   * Records that the switch from the old containers to the new ones begins.
   *
   * @returns whether the record is on disk, so that a restarted agent would know which containers to restore
   */
  begin(): Promise<boolean>;
  /** Records that a new container has started, in case its predecessor must repair what it overwrites. */
  noteRun(slot: Incoming): Promise<void>;
  /** Records that the update has succeeded, so the deployment's new version is now the current one. */
  commit(): Promise<void>;
  /** Records that the update was abandoned, so the deployment's old version remains the current one. */
  abandon(outcome: Applied): Promise<void>;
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

export function applyChange(change: ChangePlan, options: ChangeOptions): Promise<Applied> {
  const { gate, puller, signal } = options;
  return outcomeOf(async () => {
    const spared = new Set<Outgoing>();
    if (!change.isResumed) {
      if (!await fetchImages(change.incoming, options, pullKeyOf)) return { kind: "waiting" };
      if (options.isTooLate?.()) return { kind: "waiting", hasImages: true };
      // While the copy of a job has the name that a rehearsal needs, that job's successor goes without one.
      const taken = change.outgoing.filter(({ removal }) => removal === "first").map(({ key }) => key);
      for (const slot of change.incoming.filter(({ key }) => !taken.includes(key))) {
        if (!(await gate.run(() => runForSlot(slot.key, () => rehearse(slot, options)))).admitted) {
          return { kind: "closed" };
        }
      }
    }
    for (const one of change.outgoing) {
      const { rehearsal } = one;
      if (rehearsal && !await succeeds(() => gate.run(() => rehearse(rehearsal, options)))) spared.add(one);
    }
    if (signal.aborted) return { kind: "closed" };
    const mutation = await gate.run(() => switchWorkload(change, spared, options));
    for (const slot of change.incoming) puller.forget(pullKeyOf(slot));
    return mutation.admitted ? mutation.value : { kind: "closed" };
  });
}

/**
 * Tests that a container can be created, by creating and removing it. This finds a missing secret before any old
 * container has stopped. The restart policy is `no`, so that a test container left by a power cut does not start at
 * boot.
 */
export async function rehearse(slot: SlotPlan, options: ApplyOptions): Promise<void> {
  const wanted = slot.wanted && { ...slot.wanted, restartPolicy: "no" as const };
  const rehearsal = { ...slot, owner: rehearsalOf(slot.owner), ...wanted && { wanted } };
  const id = await createContainer(rehearsal, successorName(slot.owner), options);
  await callEngine("remove", () => options.engine.remove(id));
}

/**
 * Replaces the old containers with the new ones, and then commits the switch or undoes it.
 *
 * @param spared Old containers that must not be removed early, because a test showed that they cannot be recreated
 * @throws {FleetError} if Podman is unreachable. The agent later resumes from the containers that it finds
 */
async function switchWorkload(
  change: ChangePlan,
  spared: ReadonlySet<Outgoing>,
  options: ChangeOptions,
): Promise<Applied> {
  const isRecorded = await options.begin();
  const isRemoved = (one: Outgoing) =>
    one.removal === "first" || one.removal === "early" && isRecorded && !spared.has(one);
  // When the agent shuts down, it normally undoes an unfinished update by starting the old containers again. Avoid
  // undoing the update in these cases:
  // - The workload forbids rollbacks, or the update was resumed. The old containers could find half-migrated data.
  // - The update is itself a rollback. The old containers are then the ones that crash.
  const mustGoOn = !change.workload.rollBack || change.isResumed || change.isGoingBack;
  const outlivesLoop = mustGoOn && isRecorded &&
    change.outgoing.every((one) => isRemoved(one) || one.removal === "last");
  const undone = outlivesLoop ? options.cancelled : AbortSignal.any([options.cancelled, options.signal]);
  const created = new Map<Incoming, string>();
  let outcome: Applied = { kind: "closed" };
  try {
    if (await tryOut(change, isRemoved, created, undone, options)) outcome = { kind: "done" };
    else if (!undone.aborted) return outcome;
  } catch (error) {
    if (!(error instanceof StepFailure)) throw error;
    const { key, problem } = error;
    // If an old container cannot be stopped or removed, the new workload is not at fault. So the outcome is `failed`,
    // which is retried soon, instead of `rolled-back`, which is retried much later.
    outcome = problem.reason === "StopFailed" || problem.reason === "RemoveFailed"
      ? { kind: "failed", key, failure: problem }
      : {
        kind: "rolled-back",
        key,
        // Do not reword the start of the `error` text: older control planes recognize a rollback by it.
        failure: {
          ...problem,
          serving: "restored",
          error: bounded(`rolled back to the previous container: ${problem.error}`),
        },
      };
  }
  if (outcome.kind === "done") {
    await options.commit();
    await settle(change, options);
    return outcome;
  }
  await options.abandon(outcome);
  // The new containers are stopped in parallel, because an agent that is shutting down has limited time. Failures are
  // ignored, because Podman 3 fails to stop a container that never ran.
  await settleAll([...created.values()].map(async (id) => {
    await succeeds(() => callEngine("stop", () => options.engine.stop(id)));
    options.onProgress();
  }));
  const isDown = !await settle(change, options);
  return isDown && outcome.kind === "rolled-back" ? { ...outcome, isDown } : outcome;
}

/**
 * Makes the containers match the version of the deployment that is now recorded as current. This completes a successful
 * update, or undoes a failed one. The agent's regular checks later retry any step that fails or has to wait.
 *
 * @returns false if every container that it tried to start has failed
 */
async function settle({ slots }: ChangePlan, options: ChangeOptions): Promise<boolean> {
  const keys = new Set(slots.map(({ key }) => key));
  const results: boolean[] = [];
  for (let plans = 0; plans < SETTLE_PLANS_MAX + slots.length; plans++) {
    const open = options.replan(await listOwn(options)).filter(({ key }) => keys.has(key));
    const due = open.filter(({ steps }) => steps.length > 0);
    const resultsBefore = results.length;
    for (const slot of due) {
      const applied = await applySteps(slot, { ...options, gate: ADMITTED });
      if (applied.kind === "unreachable") throw applied.error;
      if (onlyRemoves(slot) || slot.awaitsOthers) continue;
      keys.delete(slot.key);
      results.push(applied.kind !== "failed" || applied.failure.reason === "RemoveFailed");
    }
    const mayStartMore = results.length > resultsBefore && open.some(({ awaitsOthers }) => awaitsOthers);
    if (!mayStartMore && !(due.some(onlyRemoves) && plans + 1 < SETTLE_PLANS_MAX)) break;
  }
  return results.length === 0 || results.includes(true);
}

/**
 * Stops the old containers, creates the new ones, and checks that they stay up. All old containers stop before a new
 * one starts, so that ports and volumes can move between them.
 *
 * @param created Receives the IDs of the new containers
 * @returns false if an abort signal interrupted the work
 */
async function tryOut(
  change: ChangePlan,
  isRemoved: (one: Outgoing) => boolean,
  created: Map<Incoming, string>,
  undone: AbortSignal,
  options: ChangeOptions,
): Promise<boolean> {
  const { hasTrial, incoming, outgoing } = change;
  for (const slot of incoming) if (slot.started !== undefined) created.set(slot, slot.started.id);
  await settleAll(outgoing.map(({ container, key }) => runForSlot(key, () => stop(container, options))));
  for (const { container, key } of outgoing.filter(isRemoved)) {
    if (undone.aborted) return false;
    await runForSlot(key, () => removeStopped(container, options));
  }
  for (const { container } of outgoing.filter((one) => !isRemoved(one))) {
    await succeeds(() => callEngine("stop", () => options.engine.restoreOwners(container.id)));
  }
  const missing = incoming.filter(({ started }) => started === undefined);
  for (const slot of missing) {
    if (undone.aborted) return false;
    const create = () => createContainer(slot, successorName(slot.owner), options);
    created.set(slot, await runForSlot(slot.key, create));
  }
  if (!hasTrial || incoming.length === 0) return true;
  return await areProven(change, created, undone, options);
}

/** Stops a container. Even an exited container needs this, because its restart policy could start it again. */
async function stop({ id, phase }: EngineContainer, { engine, onProgress }: ApplyOptions): Promise<void> {
  const stopContainer = () => callEngine("stop", () => engine.stop(id));
  await (phase === "running" ? stopContainer() : succeeds(stopContainer));
  onProgress();
}

/**
 * Removes a stopped container. If that fails, stops the container again and retries.
 *
 * @throws {StepFailure}
 */
export async function removeStopped(container: EngineContainer, options: ApplyOptions): Promise<void> {
  const removeContainer = () => callEngine("remove", () => options.engine.remove(container.id));
  for (let tries = 1; tries < REMOVE_TRIES_MAX; tries++) {
    options.onProgress();
    if (await succeeds(removeContainer)) return;
    await stop(container, options);
  }
  await removeContainer();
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
async function areProven(
  change: ChangePlan,
  created: ReadonlyMap<Incoming, string>,
  undone: AbortSignal,
  options: ChangeOptions,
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

/** Like `Promise.all`, but waits for every call to end before it throws. */
async function settleAll(calls: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(calls);
  await Promise.all(calls);
}

async function succeeds(step: () => Promise<unknown>): Promise<boolean> {
  try {
    await step();
    return true;
  } catch (error) {
    if (!(error instanceof StepFailure)) throw error;
    return false;
  }
}
