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
import type { RestartAnswer, RestartTarget } from "../../../contracts/history/restart.ts";
import { pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import type { ApplyOptions } from "../act/apply_steps.ts";
import type { DeploymentChanges } from "../act/deployment_changes.ts";
import type { AnnounceStop } from "../act/planned_stops.ts";
import { type ListingOptions, listOwn } from "../former_ids.ts";
import type { PlannedDowntimes } from "../observe/planned_downtimes.ts";
import { exitOf, planRestart, refusal, switchRefusal } from "../plan/plan_restart.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";
import { applyRestart, type RestartOutcome } from "./apply_restart.ts";

interface RequestedRestartsOptions extends ListingOptions {
  readonly announceStop: AnnounceStop;
  readonly changes: Pick<DeploymentChanges, "records">;
  readonly clock: Clock;
  readonly downtimes: Pick<PlannedDowntimes, "excuses">;
  readonly log: Logger;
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
  isTaken: boolean;
}

function refusalOutcome(answer: RestartAnswer): RestartOutcome {
  return { answer, started: new Map() };
}

export class RequestedRestarts {
  readonly #options: RequestedRestartsOptions;
  #request: Request | undefined;

  constructor(options: RequestedRestartsOptions) {
    this.#options = options;
  }

  /**
   * Asks the agent's container loop to restart `target`, and waits for the result. Answers `Busy` if the loop has not
   * picked up the request when `withinMs` has passed or the signal aborts.
   */
  async ask(target: RestartTarget, withinMs: number, signal: AbortSignal): Promise<RestartAnswer> {
    if (this.#request !== undefined) return refusal("Busy", "another restart is under way");
    const switching = this.#switchRefusal(target);
    if (switching !== undefined) return switching;
    const answered = Promise.withResolvers<RestartOutcome>();
    const request = this.#request = { target, answer: answered.resolve, isTaken: false as boolean };
    const ended = new AbortController();
    try {
      await Promise.race([
        answered.promise,
        pause(this.#options.clock, withinMs, AbortSignal.any([signal, ended.signal])),
      ]);
      if (request.isTaken) return await this.#verifyStarted(target, await answered.promise, signal);
      return refusal("Busy", "its agent is busy with other containers, is stopping, or cannot reach Podman");
    } finally {
      ended.abort();
      this.#request = undefined;
    }
  }

  #switchRefusal({ deployment }: RestartTarget): RestartAnswer | undefined {
    return switchRefusal(deployment, this.#options.changes.records.values());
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
   * Performs the restart that an administrator has requested, if one is waiting.
   *
   * @returns true if containers might have changed, so the caller must list them again
   */
  async tend(slots: readonly SlotPlan[], options: ApplyOptions): Promise<boolean> {
    const request = this.#request;
    if (request === undefined || request.isTaken) return false;
    request.isTaken = true;
    let outcome = refusalOutcome(refusal("Failed", "the agent has met an internal error"));
    try {
      outcome = await this.#restart(request.target, "on request", slots, options);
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
  ): Promise<RestartOutcome> {
    const { announceStop, log } = this.#options;
    const plan = this.#switchRefusal(target) ?? planRestart(target, slots);
    if (!("containers" in plan)) return refusalOutcome(plan);
    const containers = plan.containers.map(({ container }) => container.name).join(" ");
    log.info(`${plan.recreates ? "recreating" : "restarting"} containers ${why}`, { containers });
    const mutation = await options.gate.run(() => applyRestart(plan, { ...options, announceStop }));
    if (!mutation.admitted) return refusalOutcome(refusal("Busy", "its agent is stopping"));
    const { problem } = mutation.value.answer;
    if (problem !== undefined) log.warn("cannot restart a container", { error: problem.message });
    return mutation.value;
  }
}
