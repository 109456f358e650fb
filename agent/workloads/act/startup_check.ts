/**
 * The startup check, which starts the new containers of a change and waits until they have proved to work.
 *
 * @module
 */
import { pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { type FormerIds, listOwn } from "../former_ids.ts";
import { BACKOFF_MIN_MS, LOOP_RESTARTS_MIN } from "../observe/restart_counts.ts";
import { mayMigrate } from "../plan/migration_wait.ts";
import type { ChangePlan, Incoming } from "../plan/plan_change.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";
import {
  decideStartup,
  followRuns,
  type Listing,
  loopingContainers,
  type StartupState,
  withBackoff,
} from "../plan/startup_decision.ts";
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

/**
 * Starts the new containers in dependency order, and waits until all have proved to work, by the rules of
 * `plan/startup_decision.ts`.
 *
 * @param created The ID of each new container
 * @returns false if an abort signal interrupted the work
 * @throws {StepFailure} if a container fails. The error is delayed while another container might be migrating data
 */
export async function areProven(
  change: ChangePlan,
  created: ReadonlyMap<Incoming, string>,
  undone: AbortSignal,
  options: StartupCheckOptions,
): Promise<boolean> {
  const { clock, downtimes, engine, onProgress, provenMs } = options;
  const signal = AbortSignal.any([options.cancelled, options.signal]);
  let listedMs = clock.monotonicMs();
  let state: StartupState = { runs: new Map(), backoffEndsMs: new Map(), lastStartMs: listedMs };
  let due: readonly Incoming[] = [...created.keys()].filter(({ started, wanted }) =>
    started !== undefined || !wanted.dependsOn?.length
  );
  while (true) {
    const started: Incoming[] = [];
    for (const [slot, id] of [...created].filter(([slot]) => due.includes(slot))) {
      if (undone.aborted) return false;
      state = await start(slot, id, state, options);
      started.push(slot);
      if (state.failure === undefined) continue;
      // A change that has failed must begin no migration, but must finish those that it may have begun.
      const begun = change.isResumed ? change.incoming : [...state.runs.keys(), ...started.slice(0, -1)];
      if (!mayMigrate(change, begun)) throw new StepFailure(state.failure.problem, state.failure.key);
      if (!change.isResumed) break;
    }
    options.onStarted();
    onProgress();
    const containers = await listOwn(options);
    const listing: Listing = {
      nowMs: clock.monotonicMs(),
      containerOf: (slot) => containers.find(({ id }) => id === created.get(slot)),
      excuses: ({ owner }) => downtimes.excuses(owner, listedMs),
      upkeep: () => options.replan(containers),
    };
    state = followRuns(change, state, started, listing);
    listedMs = listing.nowMs;
    for (const [slot, { id }] of loopingContainers(state, LOOP_RESTARTS_MIN)) {
      // The container is killed, so that it cannot exit with 0 and look like a finished job.
      const isStopped = await succeeds(() => callEngine("stop", () => engine.stop(id, true)));
      if (isStopped) state = withBackoff(state, slot, listedMs + BACKOFF_MIN_MS);
    }
    const { state: next, step } = decideStartup(change, state, listing, provenMs);
    state = next;
    if (step.kind === "pass") return true;
    if (step.kind === "fail") throw new StepFailure(step.problem, step.key);
    due = step.kind === "start" ? step.slots : [];
    if (step.kind === "start") continue;
    const isChecking = await checkDependencies(step.unstarted, containers, options);
    if (listedMs - state.lastStartMs < provenMs) await clock.sleep(CONTAINER_LOOK_MS);
    // If the signal has aborted, stop waiting. A health check or a job can outlast the agent's time to shut down.
    else if (signal.aborted) return false;
    else await pause(clock, isChecking || step.hasExcusedExit ? CONTAINER_LOOK_MS : WORKLOAD_SETTLE_MS, signal);
  }
}

/** Starts a new container, unless an earlier agent process has, and records the time or the failure. */
async function start(
  slot: Incoming,
  id: string,
  state: StartupState,
  options: StartupCheckOptions,
): Promise<StartupState> {
  let { failure } = state;
  try {
    if (slot.started !== undefined && !state.backoffEndsMs.has(slot)) options.downtimes.noteStart(slot.owner);
    else await runForSlot(slot.key, () => startContainer(slot, id, options));
    await options.noteRun(slot);
  } catch (error) {
    if (!(error instanceof StepFailure)) throw error;
    failure ??= { key: slot.key, problem: error.problem };
  }
  return { ...state, failure, lastStartMs: options.clock.monotonicMs() };
}
