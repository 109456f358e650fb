/**
 * Restarts containers deliberately, without counting that as a crash. Either an administrator asks for the restart, or
 * the agent needs it to fix a problem.
 *
 * An administrator's request runs inside the agent's container loop, so it never overlaps with another change. It waits
 * in memory only, and is dropped if it times out.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import {
  RESTART_ANSWERS_EARLY_MS,
  RESTART_SCHEMA,
  type RestartAnswer,
  type RestartTarget,
} from "../../../contracts/history/restart.ts";
import { pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { type ApplyOptions, CONTAINER_LOOK_MS } from "../act/apply_steps.ts";
import type { ContainerStops } from "../act/container_stops.ts";
import type { DeploymentChanges } from "../act/deployment_changes.ts";
import type { AnnounceStop } from "../act/planned_stops.ts";
import type { SuspendedWork } from "../act/suspended_work.ts";
import { type ListingOptions, listOwn } from "../former_ids.ts";
import type { KeptStop } from "../kept_workloads.ts";
import type { PlannedDowntimes } from "../observe/planned_downtimes.ts";
import { exitOf, planRestart, refusal, type RestartPlan, switchRefusal } from "../plan/plan_restart.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";
import { containerIn } from "../report/stop_views.ts";
import { applyRestart, type RestartOutcome } from "./apply_restart.ts";

interface RequestedRestartsOptions extends ListingOptions {
  readonly announceStop: AnnounceStop;
  readonly changes: Pick<DeploymentChanges, "records" | "startupChecks">;
  readonly clock: Clock;
  readonly downtimes: Pick<PlannedDowntimes, "excuses">;
  readonly log: Logger;
  readonly stops: Pick<ContainerStops, "stopsOf">;
  readonly suspended: Pick<SuspendedWork, "deploymentIds">;
  /** How long a restarted container must run to count as staying up. */
  readonly provenMs: number;
}

/** A restart or recreation of a container that the agent decides on by itself, to fix a problem. */
export interface Remedy {
  readonly recreate: boolean;
  /** The reason, worded to follow "restarting containers" in the log. */
  readonly why: string;
}

interface Request {
  readonly target: RestartTarget;
  readonly answer: (outcome: RestartOutcome) => void;
  /** Aborts when the loop has picked up the request. */
  readonly taken: AbortController;
  /** Set once the restart has begun. */
  plan?: RestartPlan;
}

function refusalOutcome(answer: RestartAnswer): RestartOutcome {
  return { answer, started: new Map() };
}

export class RequestedRestarts {
  readonly #options: RequestedRestartsOptions;
  /** The requests that have not been answered, keyed by the deployment's name. */
  readonly #requests = new Map<string, Request>();

  constructor(options: RequestedRestartsOptions) {
    this.#options = options;
  }

  /**
   * Asks the agent's container loop to restart `target`, and waits for the result. Answers `Busy` if the loop has not
   * picked up the request when `withinMs` has passed or the signal aborts. During a long stop it answers early, and the
   * restart goes on.
   */
  async ask(target: RestartTarget, withinMs: number, signal: AbortSignal): Promise<RestartAnswer> {
    const { deployment } = target;
    const busy = this.#requests.has(deployment)
      ? refusal("Busy", `another restart of ${deployment} is under way`)
      : this.#switchRefusal(target);
    if (busy !== undefined) return this.#stopRefusal(target) ?? busy;
    const answered = Promise.withResolvers<RestartOutcome>();
    const taken = new AbortController();
    const request: Request = { target, answer: answered.resolve, taken };
    this.#requests.set(deployment, request);
    const ended = new AbortController();
    try {
      await pause(this.#options.clock, withinMs, AbortSignal.any([signal, taken.signal]));
      if (taken.signal.aborted) {
        const outcome = await Promise.race([answered.promise, this.#earlyOutcome(request, ended.signal)]);
        return await this.#verifyStarted(target, outcome, signal);
      }
      return refusal("Busy", "its agent is busy with other containers, is stopping, or cannot reach Podman");
    } finally {
      ended.abort();
      this.#requests.delete(deployment);
    }
  }

  /** Resolves if the restart is still waiting for a stop when its client needs an answer. Rejects once `ended` aborts. */
  async #earlyOutcome(request: Request, ended: AbortSignal): Promise<RestartOutcome> {
    const { clock, stops, suspended } = this.#options;
    await clock.sleep(RESTART_ANSWERS_EARLY_MS, ended);
    while (!request.plan || !suspended.deploymentIds.has(request.plan.deploymentId)) {
      await clock.sleep(CONTAINER_LOOK_MS, ended);
    }
    const { containers, deploymentId } = request.plan;
    const names = containers.map(({ name }) => name);
    const answer = {
      schema: RESTART_SCHEMA,
      restarted: [],
      waiting: names,
      stopSecondsLeft: Math.max(0, ...stops.stopsOf(deploymentId).map((stop) => this.#secondsLeft(stop))),
    };
    return { answer, started: new Map() };
  }

  #secondsLeft({ endsAtMs }: KeptStop): number {
    return Math.max(0, Math.ceil((endsAtMs - this.#options.clock.nowMs()) / 1_000));
  }

  /** Names the deployment's containers that are stopping, if any. It gives durations, as the device's clock may be wrong. */
  #stopRefusal({ deployment }: RestartTarget): RestartAnswer | undefined {
    const { changes: { records }, stops } = this.#options;
    const waits = [...records.values()].filter(({ name }) => name === deployment)
      .flatMap(({ deploymentId }) => stops.stopsOf(deploymentId))
      .map((stop) => `${containerIn(stop.slot)} may take another ${this.#secondsLeft(stop)} s`);
    if (waits.length === 0) return undefined;
    return refusal("Busy", `${deployment} is still stopping (${waits.join(", ")}); try again afterwards`);
  }

  #switchRefusal({ deployment }: RestartTarget): RestartAnswer | undefined {
    const { changes: { records, startupChecks }, suspended } = this.#options;
    // A change that is being undone has left the record, but its containers may still need those that it did not touch.
    const isStopping = [...suspended.deploymentIds, ...startupChecks.keys()].some((id) =>
      records.get(id)?.name === deployment
    );
    return switchRefusal(deployment, records.values()) ??
      (isStopping ? refusal("Busy", `${deployment} is still stopping; try again afterwards`) : undefined);
  }

  /** Waits a while after a restart, and adds an `Exited` problem to the answer if a container has not stayed up. */
  async #verifyStarted(target: RestartTarget, outcome: RestartOutcome, signal: AbortSignal): Promise<RestartAnswer> {
    const { answer, started } = outcome;
    if (answer.problem !== undefined || started.size === 0) return answer;
    const startedMs = this.#options.clock.monotonicMs();
    await pause(this.#options.clock, this.#options.provenMs, signal);
    const listed = await listOwn(this.#options).catch((error) => {
      if (!isFleetError(error)) throw error;
      return [];
    });
    // An update of the deployment might have begun during the wait and stopped these containers. Do not report that as
    // a failed restart.
    if (this.#switchRefusal(target) !== undefined) return answer;
    const exits = new Map<string, string>();
    for (const container of listed) {
      const one = started.get(container.id);
      const exit = one && exitOf(one, container);
      if (one && exit && !this.#options.downtimes.excuses(one.slot.owner, startedMs)) exits.set(one.name, exit);
    }
    if (exits.size === 0) return answer;
    return {
      ...answer,
      restarted: answer.restarted.filter((name) => !exits.has(name)),
      waiting: answer.waiting.filter((name) => !exits.has(name)),
      problem: { reason: "Exited", message: bounded([...exits.values()].join("; ")) },
    };
  }

  /**
   * Performs the requested restart that has waited longest, if any.
   *
   * @returns true if containers might have changed, so the caller must list them again
   */
  async tend(slots: readonly SlotPlan[], options: ApplyOptions): Promise<boolean> {
    const request = this.#requests.values().find(({ taken }) => !taken.signal.aborted);
    if (request === undefined) return false;
    request.taken.abort();
    let outcome = refusalOutcome(refusal("Failed", "the agent has met an internal error"));
    try {
      outcome = await this.#restart(request.target, "on request", slots, options, (plan) => request.plan = plan);
      return true;
    } finally {
      request.answer(outcome);
    }
  }

  /** Restarts or recreates one container to fix a problem that the agent has found. Returns whether that succeeded. */
  async restartSlot(
    { owner: { container, deployment } }: SlotPlan,
    { recreate, why }: Remedy,
    slots: readonly SlotPlan[],
    options: ApplyOptions,
  ): Promise<boolean> {
    const { answer } = await this.#restart({ deployment, container, recreate }, why, slots, options);
    return answer.problem === undefined;
  }

  async #restart(
    target: RestartTarget,
    why: string,
    slots: readonly SlotPlan[],
    options: ApplyOptions,
    onPlanned?: (plan: RestartPlan) => void,
  ): Promise<RestartOutcome> {
    const { announceStop, log } = this.#options;
    const plan = this.#switchRefusal(target) ?? planRestart(target, slots);
    if (!("containers" in plan)) return refusalOutcome(plan);
    onPlanned?.(plan);
    const containers = plan.containers.map(({ container }) => container.name).join(" ");
    log.info(`${plan.recreates ? "recreating" : "restarting"} containers ${why}`, { containers });
    const mutation = await options.gate.run(() => applyRestart(plan, { ...options, announceStop }));
    if (!mutation.admitted) return refusalOutcome(refusal("Busy", "its agent is stopping"));
    const { problem } = mutation.value.answer;
    if (problem !== undefined) log.warn("cannot restart a container", { error: problem.message });
    return mutation.value;
  }
}
