/**
 * Counts container restarts by comparing each poll of Podman (a listing) with the previous one. Decides which
 * containers must wait (back off) before their next start.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { instantAt } from "../../../contracts/core/formats.ts";
import { DEVICE_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import { type Clock, doubledMs } from "../../../lib/deadline.ts";
import { type EngineContainer, STOPPED_EXIT_CODES } from "../../podman/port.ts";
import type { KeptRestarts } from "../kept_workloads.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { shouldStart, type SlotPlan } from "../plan/plan_slots.ts";
import { isRoutineExit, ROUTINE_RUN_MIN_S, runLengthS } from "../plan/routine_exits.ts";
import type { PlannedDowntimes } from "./planned_downtimes.ts";

/** How long a container must run after an unexpected restart to count as healthy again, in ms. */
export const RESTART_STABLE_MS = 3 * 60_000;
/**
 * The longest gap between two restarts of a crash loop, in ms. A container that stays up longer may be doing useful
 * work, so the agent does not stop it.
 */
const LOOP_GAP_MS = 10_000;
/** How long the agent polls closely after a restart, in ms. The last poll must come before `LOOP_GAP_MS` is over. */
const RECOVERY_MS = 8_000;
/** The minimum number of restarts in close succession that counts as a crash loop. */
export const LOOP_RESTARTS_MIN = 3;
/**
 * The first delay before restarting a crashing or unhealthy container, in ms. It doubles until the container is stable.
 */
export const BACKOFF_MIN_MS = 10_000;
/** The longest delay before restarting a crashing or unhealthy container, in ms. */
const BACKOFF_MAX_MS = 5 * 60_000;
/**
 * The longest delay early in a crash loop, in ms. It is Docker's limit, and brings a client back soon after its server.
 */
const EARLY_BACKOFF_MAX_MS = 60_000;
/** How long a crash loop gets that shorter delay, in ms. Each cycle is reported, which a metered link cannot afford. */
const EARLY_LOOP_MS = 60 * 60_000;
/**
 * A worker whose runs are shorter than this, in s, could exit twice between two regular polls. The agent could not
 * judge the run that it has missed, so it polls twice in each run.
 */
const SHORT_RUN_S = 2 * ROUTINE_RUN_MIN_S;

/** The pause that a crashing or unhealthy container gets before its next start or restart. */
export interface ContainerBackoff {
  readonly container: EngineContainer;
  /** True for a crash loop; false if the container runs but fails its health check. */
  readonly isLooping: boolean;
  readonly backoffMs: number;
}

/** A container's state at one poll of Podman. */
interface Observation {
  readonly container: EngineContainer;
  /** Whether the container is waiting to be started. */
  readonly isDown: boolean;
  /** Whether its exits since the previous poll are no crashes, because its server was being replaced or started. */
  readonly isExcused: boolean;
  /** Whether its only exit since the previous poll was routine. */
  readonly isRoutine: boolean;
  /** Whether any poll has found the container healthy in this run. */
  readonly hasPassedCheck: boolean;
}

interface Watched {
  readonly deploymentId: string;
  observation: Observation;
  /** Until when restarts from before the first poll may belong to a crash loop. */
  readonly doubtEndsMs: number;
  /** The start time of the last run that failed and that Podman did not restart. */
  failedRunS?: number;
  /** The start time of the last run that the agent stopped on purpose. It tells that exit apart from a failure. */
  stoppedRunS?: number;
  /** Whether the agent has just stopped the container for a loop of excused exits. That stop is excused too. */
  isStopExcused?: boolean;
  /** Whether the container is down because of an excused exit or stop. */
  isDownExcused?: boolean;
  /** The length of the last run that has ended, in s, if its exit was routine. */
  routineLengthS?: number | undefined;
  total: number;
  /** Restarts since the container was last stable, without the excused and routine ones. */
  recent: number;
  /** The number of recent restarts that followed each other closely, as in a crash loop. */
  burst: number;
  /** Whether the last listing showed Podman restarting the container in a loop. */
  isLooping: boolean;
  /** When a restart was last seen. */
  restartedMs: number;
  /** When the first restart since the container was last stable was seen. */
  unstableSinceMs?: number | undefined;
  backoffs: number;
  /** The earliest time at which the agent will start or restart this container again. */
  notBeforeMs: number;
}

/**
 * Counts a container's starts between two observations. `all` counts every start, and `byPodman` only Podman's
 * automatic restarts. Podman's `restarts` counter can go down, because a start by anyone else resets it.
 */
function startsBetween(
  before: Pick<EngineContainer, "restarts" | "startedAtS">,
  now: EngineContainer,
): { all: number; byPodman: number } {
  const [was, is] = [before.restarts ?? 0, now.restarts ?? 0];
  if (is > was) return { all: is - was, byPodman: is - was };
  if (now.startedAtS === before.startedAtS) return { all: 0, byPodman: 0 };
  return is < was ? { all: is + 1, byPodman: is } : { all: 1, byPodman: 0 };
}

function hasPassedCheck(before: Observation | undefined, now: EngineContainer): boolean {
  if (now.health === "healthy") return true;
  return before?.container.startedAtS === now.startedAtS && before.hasPassedCheck;
}

/** @param containers All containers of the workload */
function isRoutineSinceLastPoll(
  { failedRunS, observation: before }: Watched,
  now: EngineContainer,
  wanted: WorkloadContainer,
  containers: readonly WorkloadContainer[],
): boolean {
  // A program that the agent stops for failed health checks may exit with 0 too.
  const wasStoppedAsUnhealthy = failedRunS === before.container.startedAtS;
  return !before.isDown && !wasStoppedAsUnhealthy && isRoutineExit(before, now, wanted, containers);
}

export class RestartCounts {
  readonly #clock: Clock;
  /** The restart history of each container that exists and is still wanted, keyed by container ID. */
  #watched = new Map<string, Watched>();
  /** The totals that the previous agent process saved, keyed by container ID, until they are merged into `#watched`. */
  readonly #earlier = new Map<string, KeptRestarts>();
  readonly #downtimes: Pick<PlannedDowntimes, "excuses">;
  /** When a container was last seen to have an excused exit, or to start after one. By deployment ID, as an instant. */
  readonly #excusedAt = new Map<string, string>();
  /** When the previous poll was, on the monotonic clock. */
  #observedMs = 0;

  constructor(clock: Clock, downtimes: Pick<PlannedDowntimes, "excuses">) {
    this.#downtimes = downtimes;
    this.#clock = clock;
  }

  /** Restores the restart totals that the previous agent process saved. */
  restore(kept: readonly KeptRestarts[]): void {
    for (const one of kept) this.#earlier.set(one.id, one);
  }

  /** The containers' restart totals, to be saved so that the next agent process can go on counting. */
  get kept(): KeptRestarts[] {
    const seen = [...this.#watched.values()].filter(({ total }) => total > 0)
      .map(({ observation: { container: { id, restarts = 0, startedAtS } }, total }) => ({
        id,
        total,
        restarts,
        startedAtS,
      }));
    return [...seen, ...this.#earlier.values()].slice(0, DEVICE_CONTAINERS_MAX);
  }

  /** Updates the restart counts from Podman's latest container list. Forgets containers that are no longer wanted. */
  observe({ containers: listed, deployments, frozen, upkeep: slots }: PassPlan): void {
    const watched = new Map<string, Watched>();
    for (const { owner, state, wanted } of slots) {
      if (state.kind !== "present" || wanted === undefined) continue;
      // Podman also runs an image's own check. Its failure must not keep a container from recovering after a crash.
      const container = wanted.healthCheck === undefined ? { ...state.container, health: null } : state.container;
      const known = this.#watched.get(container.id);
      const wasStoppedByAgent = container.phase === "exited" && container.startedAtS === known?.stoppedRunS;
      const isExcused = known?.isStopExcused || this.#downtimes.excuses(owner, this.#observedMs);
      const containers = deployments.get(owner.deploymentId)?.record.current?.containers ?? [];
      const observation = {
        container,
        isExcused,
        isDown: wasStoppedByAgent || shouldStart(container, wanted),
        isRoutine: !isExcused && known !== undefined && isRoutineSinceLastPoll(known, container, wanted, containers),
        hasPassedCheck: hasPassedCheck(known?.observation, container),
      };
      const hasExcusedExit = known === undefined
        ? this.#hasUnseenExcusedExit(observation)
        : this.#count(known, observation);
      if (hasExcusedExit) this.noteExcusedExit(owner.deploymentId);
      watched.set(container.id, known ?? this.#beginWatching(owner.deploymentId, observation));
    }
    for (const known of frozen.flatMap((slot) => this.#watchedOf(slot) ?? [])) {
      watched.set(known.observation.container.id, known);
    }
    const deploymentIds = new Set([...slots, ...frozen].map(({ owner }) => owner.deploymentId));
    for (const id of this.#excusedAt.keys()) if (!deploymentIds.has(id)) this.#excusedAt.delete(id);
    this.#watched = watched;
    this.#observedMs = this.#clock.monotonicMs();
    for (const id of this.#earlier.keys()) {
      if (watched.has(id) || listed.every((container) => container.id !== id)) this.#earlier.delete(id);
    }
  }

  /** Whether a container that this process lists for the first time may have had an unreported excused exit. */
  #hasUnseenExcusedExit({ container, isExcused }: Observation): boolean {
    const earlier = this.#earlier.get(container.id);
    const restarts = earlier ? startsBetween(earlier, container).byPodman : container.restarts ?? 0;
    return isExcused && restarts > 0;
  }

  #beginWatching(deploymentId: string, observation: Observation): Watched {
    const { container } = observation;
    const earlier = this.#earlier.get(container.id);
    const total = earlier ? earlier.total + startsBetween(earlier, container).byPodman : container.restarts ?? 0;
    // Restarts before the agent first listed the container may be months old, so they do not count as recent.
    const calm = { recent: 0, burst: 0, isLooping: false, restartedMs: -Infinity, backoffs: 0 };
    const mayHaveCrashed = earlier !== undefined || total > 0 && !observation.isExcused;
    // The previous agent process has begun that stop.
    const isStopping = container.state === "stopping";
    return {
      deploymentId,
      observation: isStopping ? { ...observation, isDown: true } : observation,
      ...isStopping && { stoppedRunS: container.startedAtS },
      doubtEndsMs: mayHaveCrashed ? this.#clock.monotonicMs() + RESTART_STABLE_MS : 0,
      total,
      notBeforeMs: -Infinity,
      ...calm,
    };
  }

  /** @returns whether the container has had an excused exit since the last poll, or has started after one */
  #count(watched: Watched, observation: Observation): boolean {
    const nowMs = this.#clock.monotonicMs();
    const starts = startsBetween(watched.observation.container, observation.container);
    // Count exits instead of starts, so that the first start after a boot is not a restart. Normally there are as many
    // new exits as new starts, with two corrections:
    // - If the container was down at the last poll, its first start follows no new exit. Subtract one.
    // - If it is down now, its last exit has no start yet. Add one.
    const exits = Math.max(0, starts.all - Number(watched.observation.isDown) + Number(observation.isDown));
    const unexpected = observation.isRoutine ? 0 : exits;
    if (observation.isRoutine) {
      watched.routineLengthS = runLengthS(watched.observation.container, observation.container);
    } else if (exits > 0) watched.routineLengthS = undefined;
    const crashes = observation.isExcused ? 0 : unexpected;
    // A crash loop on a busy device slows Podman down, so that the polls themselves can be further apart than the gap.
    // If the container is down yet again, the average gap between its restarts decides.
    const gaps = observation.isDown ? Math.max(1, starts.byPodman) : 1;
    const isClose = nowMs - watched.restartedMs <= gaps * LOOP_GAP_MS;
    const { exitCode, startedAtS } = observation.container;
    if (observation.isDown && crashes > 0 && !STOPPED_EXIT_CODES.includes(exitCode)) watched.failedRunS = startedAtS;
    const hasExcusedExit = unexpected > 0 && observation.isExcused;
    // The pause of a backoff proves nothing about the container, so its next start counts like the exit.
    const isBack = watched.isDownExcused === true && starts.all > 0;
    watched.isDownExcused = observation.isDown && (unexpected > 0 ? hasExcusedExit : watched.isDownExcused === true);
    watched.observation = observation;
    watched.total += exits;
    watched.recent += crashes;
    watched.isStopExcused = false;
    // `burst` counts rapid restarts. If the last known restart was long ago, the new ones could be far apart too. They
    // do not prove a crash loop, so count at most one of them.
    watched.burst = isClose ? watched.burst + unexpected : Math.min(1, unexpected);
    // Declare a crash loop only if two polls of Podman both saw restarts. After just one, the container may have
    // recovered already, and should be left running.
    watched.isLooping = isClose && starts.byPodman > 0 && watched.burst >= LOOP_RESTARTS_MIN;
    const hasBackedOff = watched.notBeforeMs > watched.restartedMs;
    const isUnstable = watched.recent > 0 || hasBackedOff;
    // A start after a routine exit is left out. Otherwise a worker with short runs would never recover from one crash.
    const hasStarted = starts.all > 0 && watched.routineLengthS === undefined;
    if (unexpected > 0 || isUnstable && hasStarted) watched.restartedMs = nowMs;
    if (unexpected > 0) watched.unstableSinceMs ??= nowMs;
    const isWell = !observation.isDown && observation.container.health !== "unhealthy";
    if (isWell && nowMs - watched.restartedMs >= RESTART_STABLE_MS) {
      watched.recent = watched.backoffs = 0;
      watched.unstableSinceMs = undefined;
    }
    return hasExcusedExit || isBack;
  }

  /**
   * Starts a restart delay for a container in a crash loop. Does the same for an unhealthy container that has
   * `healthCheck.restart` set.
   *
   * @param trustsHealth Pass false while health checks are unreliable, to ignore their failures
   */
  beginBackoff(slot: SlotPlan, trustsHealth: boolean): ContainerBackoff | undefined {
    const watched = this.#watchedOf(slot);
    if (watched === undefined) return undefined;
    const nowMs = this.#clock.monotonicMs();
    const { isLooping, observation: { container } } = watched;
    const { health, phase, startedAtS } = container;
    const isSick = slot.wanted?.healthCheck?.restart === true && phase === "running" && health === "unhealthy";
    const isDue = trustsHealth && isSick && watched.notBeforeMs <= nowMs;
    if (!isLooping && !isDue) return undefined;
    if (!isLooping) watched.failedRunS = startedAtS;
    watched.isStopExcused = isLooping && watched.observation.isExcused;
    // The pause for excused exits does not grow. A long one would hide a broken client until the soak is over.
    const earlierBackoffs = watched.isStopExcused ? 0 : watched.backoffs++;
    const maxMs = isLooping ? this.longestPauseMsOf(slot) : BACKOFF_MAX_MS;
    const backoffMs = doubledMs(earlierBackoffs, { minMs: BACKOFF_MIN_MS, maxMs });
    watched.notBeforeMs = nowMs + backoffMs;
    watched.isLooping = false;
    return { container, isLooping, backoffMs };
  }

  /** The longest that the agent may wait before it starts a container that has exited, in ms. */
  longestPauseMsOf(slot: SlotPlan): number {
    const sinceMs = this.#watchedOf(slot)?.unstableSinceMs;
    const isEarly = sinceMs !== undefined && this.#clock.monotonicMs() - sinceMs < EARLY_LOOP_MS;
    return isEarly ? EARLY_BACKOFF_MAX_MS : BACKOFF_MAX_MS;
  }

  #watchedOf({ state }: SlotPlan): Watched | undefined {
    return state.kind === "present" ? this.#watched.get(state.container.id) : undefined;
  }

  /**
   * Excludes a container's next start from its restart count. Called before the agent stops a container that has not
   * failed.
   */
  ignoreNextStart(id: string): void {
    const watched = this.#watched.get(id);
    if (watched === undefined) return;
    watched.observation = { ...watched.observation, isDown: true };
    watched.stoppedRunS = watched.observation.container.startedAtS;
  }

  /** Stops counting the crashes of a deployment's containers so far as recent. Their totals stay. */
  forgiveCrashes(deploymentId: string): void {
    for (const watched of this.#watched.values()) {
      if (watched.deploymentId === deploymentId) watched.recent = watched.backoffs = 0;
    }
  }

  /** Ends the restart delays of a deployment's containers. */
  endBackoffs(deploymentId: string): void {
    for (const watched of this.#watched.values()) {
      if (watched.deploymentId === deploymentId) watched.notBeforeMs = -Infinity;
    }
  }

  /** Whether the container is down and its restart delay has not ended yet. */
  isBackingOff(slot: SlotPlan): boolean {
    const watched = this.#watchedOf(slot);
    return watched !== undefined && watched.observation.isDown && watched.notBeforeMs > this.#clock.monotonicMs();
  }

  /** Returns how often the container has restarted since it was last stable. */
  recentOf(slot: SlotPlan): number {
    return this.#watchedOf(slot)?.recent ?? 0;
  }

  /**
   * Whether it is too early to call the container stable: it has restarted before, and this agent process has only just
   * begun to watch it. The same holds right after an excused exit.
   */
  isInDoubt(slot: SlotPlan): boolean {
    return this.#clock.monotonicMs() < (this.#watchedOf(slot)?.doubtEndsMs ?? 0) || this.isRecovering(slot);
  }

  /** Whether the container's exits between the last two polls were excused, or its last exit was routine. */
  isExcused(slot: SlotPlan): boolean {
    const watched = this.#watchedOf(slot);
    return watched !== undefined && (watched.observation.isExcused || watched.routineLengthS !== undefined);
  }

  /** Whether the container has just had an exit that was no crash, so that its deployment should stay `ready`. */
  isExpectedBack(slot: SlotPlan): boolean {
    const seen = this.#watchedOf(slot)?.observation;
    if (seen === undefined) return false;
    // If Podman restarts a container during a listing, it can show the old run with the new run's health. The next
    // listing judges that exit.
    const isHealthAhead = seen.hasPassedCheck && seen.container.health === "starting";
    return seen.isRoutine || isHealthAhead || this.isRecovering(slot);
  }

  /** Notes an excused exit in a deployment, which starts its soak over. */
  noteExcusedExit(deploymentId: string): void {
    this.#excusedAt.set(deploymentId, instantAt(this.#clock.nowMs()));
  }

  /** When this process last saw an excused exit in a deployment, or the start that followed one. */
  excusedExitAtOf(deploymentId: string): string | undefined {
    return this.#excusedAt.get(deploymentId);
  }

  /** Whether the container has had an excused exit so recently that it may still be exiting at every start. */
  isRecovering(slot: SlotPlan): boolean {
    const watched = this.#watchedOf(slot);
    return watched?.recent === 0 && this.#clock.monotonicMs() < watched.restartedMs + RECOVERY_MS;
  }

  /**
   * The start time of the container's last failed run. A run counts if it crashed and Podman did not restart it, or if
   * the agent decided to restart it for being unhealthy.
   */
  failedRunOf(slot: SlotPlan): number | undefined {
    return this.#watchedOf(slot)?.failedRunS;
  }

  /**
   * All restarts of the container. Some may be missing if an earlier agent process crashed or lost power before saving
   * them.
   */
  totalOf(slot: SlotPlan): number {
    return this.#watchedOf(slot)?.total ?? 0;
  }

  /** When to poll Podman again, to catch a crash loop or a short run, or to end a backoff. Infinity if there is no need. */
  nextDueMs(): number {
    const nowMs = this.#clock.monotonicMs();
    const due = [...this.#watched.values()].flatMap(({ notBeforeMs, restartedMs, routineLengthS = Infinity }) => [
      routineLengthS < SHORT_RUN_S ? this.#observedMs + routineLengthS * 1_000 / 2 : Infinity,
      notBeforeMs,
      restartedMs + RECOVERY_MS / 2,
      restartedMs + RECOVERY_MS,
    ]);
    return Math.min(Infinity, ...due.filter((dueMs) => dueMs > nowMs));
  }
}
