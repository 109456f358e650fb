/**
 * Detects which containers were stopped by a system shutdown, as opposed to exiting by themselves. The exit code does
 * not show this, because a program can exit with any code when asked to stop.
 *
 * A shutdown stops the agent before the containers, so the agent saves the time when it stops. If its next start is in
 * another boot, it treats any container that has exited since that time as if a power cut had interrupted it.
 *
 * The drawback: if a job finishes while the agent is stopped, and the agent stays stopped until the next boot, the job
 * runs again.
 *
 * @module
 */
import { DEVICE_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import type { EngineContainer } from "../../podman/port.ts";
import type { KeptWorkloads, LastStop } from "../kept_workloads.ts";
import { runOf } from "../plan/deployment_record.ts";
import { wasInterrupted } from "../plan/plan_slots.ts";

/**
 * During a shutdown, a container can get its stop signal up to this many seconds before the agent handles its own. This
 * happens on devices that lack `fleet-containers-stop.service`.
 */
const SIGNAL_LEAD_S = 5;

type Kept = Pick<KeptWorkloads, "interruptedRuns" | "lastStop">;

export class InterruptedRuns {
  readonly #bootId: string;
  /**
   * When the previous agent process stopped. The time stays on disk until this process has checked which containers
   * were interrupted, because the device could shut down again before that check.
   */
  #earlierStop: LastStop | undefined;
  #ownStop: LastStop | undefined;
  #interrupted: string[] = [];
  /**
   * The container runs that had already ended when the agent last listed its containers. Undefined before the first
   * listing.
   */
  #finished: string[] | undefined;

  constructor(bootId: string) {
    this.#bootId = bootId;
  }

  /** Restores the interrupted container runs and the agent's stop time that the previous agent process saved. */
  restore({ interruptedRuns = [], lastStop }: Kept): void {
    this.#interrupted = interruptedRuns;
    this.#earlierStop = lastStop;
  }

  /** The interrupted container runs and the agent's stop time, to be saved for the next agent process. */
  get kept(): Kept {
    const lastStop = this.#ownStop ?? this.#earlierStop;
    return {
      ...lastStop && { lastStop },
      ...this.#interrupted.length > 0 && { interruptedRuns: this.#interrupted },
    };
  }

  /**
   * Records the time at which the agent stops, in case the device is shutting down. Does nothing if the agent has not
   * listed its containers yet.
   *
   * @returns whether a time was recorded, which the caller must then save
   */
  recordAgentStop(nowMs: number): boolean {
    if (this.#finished === undefined) return false;
    this.#ownStop = {
      bootId: this.#bootId,
      atS: Math.max(0, Math.floor(nowMs / 1_000)),
      finishedRuns: this.#finished,
    };
    return true;
  }

  /**
   * Marks the containers that a shutdown interrupted, by setting their exit time to 0. Podman records no exit time
   * after a power cut either, so the agent then treats both cases alike. The caller must pass all containers.
   */
  markInterrupted(containers: readonly EngineContainer[]): EngineContainer[] {
    const stop = this.#earlierStop?.bootId === this.#bootId ? undefined : this.#earlierStop;
    this.#earlierStop = undefined;
    const isInterrupted = (container: EngineContainer) => {
      if (this.#interrupted.includes(runOf(container))) return true;
      if (stop === undefined || stop.finishedRuns.includes(runOf(container))) return false;
      return container.exitedAtS >= stop.atS - SIGNAL_LEAD_S;
    };
    const ended = containers.filter((one) => one.phase === "exited" && !wasInterrupted(one)).slice(
      0,
      DEVICE_CONTAINERS_MAX,
    );
    const interrupted = new Set(ended.filter(isInterrupted));
    const finished = ended.filter((container) => !interrupted.has(container));
    this.#interrupted = [...interrupted].map(runOf);
    this.#finished = finished.map(runOf);
    return containers.map((container) => interrupted.has(container) ? { ...container, exitedAtS: 0 } : container);
  }
}
