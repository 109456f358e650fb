/**
 * The rules of the startup check, which `act/startup_check.ts` runs. This module does no I/O.
 *
 * Each new container must run for some seconds and pass any health check. A one-off job also passes by exiting with
 * code 0. After an excused or routine exit, a container's startup check begins again.
 *
 * @module
 */
import type { EngineContainer } from "../../podman/port.ts";
import { withMemoryNote } from "../out_of_memory.ts";
import { MIGRATION_WAIT_MS } from "./deployment_record.ts";
import { isOverdue, migrationWaitMs } from "./migration_wait.ts";
import type { ChangePlan, Incoming } from "./plan_change.ts";
import type { Problem } from "./plan_containers.ts";
import { hasEnded, type SlotPlan } from "./plan_slots.ts";
import { isRoutineExit } from "./routine_exits.ts";
import { awaitedBy, presentIn } from "./start_order.ts";

/** A new container that has been started. */
interface Run {
  /** When the container's startup check began, on the monotonic clock. */
  readonly sinceMs: number;
  /** The container as Podman first listed it in the startup check. A different start time later reveals a restart. */
  readonly first: EngineContainer | undefined;
  /** How many excused exits have made its startup check begin again since the agent started it. */
  readonly exits: number;
  /** Whether a listing has found the container healthy in this run. */
  readonly hasPassedCheck?: boolean;
  /** Whether the latest listing has found an excused exit. */
  readonly isExcused?: boolean;
  /** Whether the container has outlasted its health check's own limit, and has not passed the check since. */
  readonly isOverdue?: boolean;
}

interface Failure {
  readonly key: string;
  readonly problem: Problem;
}

/** What a startup check remembers from one listing to the next. Its times are on the monotonic clock. */
export interface StartupState {
  readonly runs: ReadonlyMap<Incoming, Run>;
  /** When each container that was stopped for exiting in a loop may start again. */
  readonly backoffEndsMs: ReadonlyMap<Incoming, number>;
  readonly lastStartMs: number;
  /** The first failure. It ends the check only once no container may be migrating data. */
  readonly failure?: Failure | undefined;
}

/** One look at the new containers. */
export interface Listing {
  readonly nowMs: number;
  containerOf(slot: Incoming): EngineContainer | undefined;
  /** Whether an exit of the container since the previous listing is excused. */
  excuses(slot: Incoming): boolean;
  /** Plans the upkeep of the containers in service, on which new containers may depend. */
  upkeep(): readonly SlotPlan[];
}

/** What a startup check does next. */
export type StartupStep =
  | { readonly kind: "pass" }
  | Failure & { readonly kind: "fail" }
  | { readonly kind: "start"; readonly slots: readonly Incoming[] }
  /** `unstarted` wait for their dependencies. `hasExcusedExit` calls for another listing soon. */
  | { readonly kind: "wait"; readonly unstarted: readonly Incoming[]; readonly hasExcusedExit: boolean };

/** Updates the runs from a listing, and begins those of the containers that have just been `started`. */
export function followRuns(
  change: ChangePlan,
  state: StartupState,
  started: readonly Incoming[],
  listing: Listing,
): StartupState {
  const begun = started.map((slot): [Incoming, Run] => [slot, {
    sinceMs: state.lastStartMs,
    first: listing.containerOf(slot),
    exits: 0,
  }]);
  const runs = [...state.runs, ...begun].map(([slot, run]) => [slot, followRun(change, slot, run, listing)] as const);
  return { ...state, runs: new Map(runs) };
}

function followRun(change: ChangePlan, slot: Incoming, before: Run, listing: Listing): Run {
  const [now, { nowMs }] = [listing.containerOf(slot), listing];
  const run: Run = now && isComingBack(slot, before, now) && listing.excuses(slot)
    ? { sinceMs: nowMs, first: now, exits: before.exits + 1, isExcused: true }
    : { ...before, isExcused: false };
  if (now?.phase !== "running") return run;
  const isHealthy = now.health === "healthy";
  if (now.startedAtS === run.first?.startedAtS) {
    const hasPassedCheck = run.hasPassedCheck || isHealthy;
    return { ...run, hasPassedCheck, isOverdue: isOverdue(slot.wanted, now, nowMs - run.sinceMs) };
  }
  // A worker can reach its time limit while the check still waits for another container, and then begins a new run.
  if (!hasRoutineExit(change, slot, run, now)) return run;
  return { ...run, sinceMs: nowMs, first: now, hasPassedCheck: isHealthy, isOverdue: false };
}

/** The containers that Podman restarts in a loop, which would slow down the server that they wait for. */
export function loopingContainers({ runs }: StartupState, exitsMin: number): [Incoming, EngineContainer][] {
  return [...runs].flatMap(([slot, { exits, first, isExcused }]) =>
    isExcused && first && exits >= exitsMin ? [[slot, first]] : []
  );
}

/** Records that a looping container has been stopped, and is to start again at `endsMs`. */
export function withBackoff(state: StartupState, stopped: Incoming, endsMs: number): StartupState {
  return {
    ...state,
    runs: new Map([...state.runs].filter(([slot]) => slot !== stopped)),
    backoffEndsMs: new Map(state.backoffEndsMs).set(stopped, endsMs),
  };
}

/**
 * Judges the runs, and decides what the check does next.
 *
 * @param provenMs How long each container must run, in ms
 */
export function decideStartup(
  change: ChangePlan,
  before: StartupState,
  listing: Listing,
  provenMs: number,
): { readonly state: StartupState; readonly step: StartupStep } {
  const verdicts = [...before.runs].map(([slot, run]) => judgeRun(change, slot, run, listing, provenMs));
  const failure = before.failure ?? verdicts.find((verdict) => typeof verdict === "object");
  const state = { ...before, failure };
  if (failure !== undefined && !verdicts.includes("migrating")) {
    const problem = hasWaitedByDefault(change, state, listing) ? asFinal(failure.problem) : failure.problem;
    return { state, step: { kind: "fail", key: failure.key, problem } };
  }
  const isProven = change.incoming.every((slot) => state.runs.has(slot)) && verdicts.every((one) => one === "passed");
  return { state, step: isProven ? { kind: "pass" } : nextStart(change, state, listing) };
}

/** Whether a container has kept the application down for longer than its manifest allows or announces. */
function hasWaitedByDefault(change: ChangePlan, { runs }: StartupState, { containerOf }: Listing): boolean {
  if (change.workload.awaitsMigration) return false;
  return [...runs].some(([slot, run]) => run.isOverdue && migrationWaitMs(change, slot, containerOf(slot)) > 0);
}

/** Each further try would take the application down for minutes, and could cut the migration short again. */
function asFinal(problem: Problem): Problem {
  return { ...problem, isFinal: true, error: `${problem.error}; only a retry or a new version tries again` };
}

/** Starts the containers whose dependencies are ready, or else waits. */
function nextStart(change: ChangePlan, state: StartupState, listing: Listing): StartupStep {
  const { backoffEndsMs, failure, lastStartMs, runs } = state;
  const unstarted = change.incoming.filter((slot) => !runs.has(slot));
  const wait = { kind: "wait", unstarted, hasExcusedExit: runs.values().some((run) => run.isExcused) } as const;
  const [first] = unstarted;
  if (first === undefined || failure !== undefined) return wait;
  const own = [
    ...presentIn(listing.upkeep()).filter(({ owner }) => owner.deploymentId === change.deploymentId),
    ...runs.keys().flatMap((slot) => {
      const container = listing.containerOf(slot);
      return container === undefined ? [] : [{ owner: slot.owner, container }];
    }),
  ];
  const awaited = ({ wanted }: Incoming) => awaitedBy(wanted, change.workload, own);
  const slots = unstarted.filter((slot) => listing.nowMs >= (backoffEndsMs.get(slot) ?? 0) && !awaited(slot).length);
  if (slots.length > 0) return { kind: "start", slots };
  if (listing.nowMs - lastStartMs <= MIGRATION_WAIT_MS) return wait;
  const error = `waited an hour for ${awaited(first).join(", ")}`;
  return { kind: "fail", key: first.key, problem: { reason: "ContainerFailed", error } };
}

function judgeRun(
  change: ChangePlan,
  slot: Incoming,
  run: Run,
  { containerOf, nowMs }: Listing,
  provenMs: number,
): "passed" | "unproven" | "migrating" | Failure {
  const [container, runsMs, { key, wanted }] = [containerOf(slot), nowMs - run.sinceMs, slot];
  const failed = (reason: Problem["reason"], error: string) => ({
    key,
    problem: { reason, error: withMemoryNote(error, container, wanted) },
  });
  if (container === undefined) return failed("ContainerFailed", "was removed right after starting");
  const { exitCode, health, phase, startedAtS, state } = container;
  const isSameRun = startedAtS === run.first?.startedAtS;
  const isStarting = (phase === "running" || state === "paused") && isSameRun && health !== "healthy";
  const waitMs = migrationWaitMs(change, slot, container);
  if (isStarting && runsMs < waitMs) return "migrating";
  if (run.isExcused) return "unproven";
  // The listing has fallen between a worker's routine exit and its restart. That whole run proves the worker.
  if (hasRoutineExit(change, slot, run, container)) return "passed";
  if (phase === "exited") {
    if (hasEnded(container, wanted) && exitCode === 0) return "passed";
    return failed("ContainerFailed", `exited with code ${exitCode} right after starting`);
  }
  if (!isSameRun) return failed("ContainerRestarts", "exited right after starting and was restarted by Podman");
  if (runsMs < provenMs) return "unproven";
  if (phase !== "running") return failed("ContainerFailed", `is ${state} right after starting`);
  if (wanted.healthCheck === undefined || health === "healthy") return "passed";
  if (!run.isOverdue) return "unproven";
  const time = waitMs > 0 ? ` in ${Math.floor(runsMs / 60_000)} minutes` : "";
  return failed("ContainerUnhealthy", `did not pass its first health check${time}`);
}

function hasRoutineExit(change: ChangePlan, { wanted }: Incoming, run: Run, now: EngineContainer | undefined): boolean {
  const { first, hasPassedCheck = false } = run;
  if (first === undefined || now === undefined) return false;
  return isRoutineExit({ container: first, hasPassedCheck }, now, wanted, change.workload.containers);
}

/** Whether a container has exited during its startup check, and its restart policy brings it back. */
function isComingBack({ wanted }: Incoming, { first }: Run, container: EngineContainer): boolean {
  if (hasEnded(container, wanted) || container.state === "paused") return false;
  return container.phase !== "running" || container.startedAtS !== first?.startedAtS;
}
