/**
 * Tells a container that a shutdown has stopped from a job that has finished or failed. Podman cannot, because a
 * program may exit with any code when it is asked to stop.
 *
 * A shutdown stops the agent first. So the agent notes when it stops, and if it next starts in another boot, every run
 * that has ended since was interrupted. Such a container is shown like one that a power failure has cut off.
 *
 * The price is that a job which finishes while the agent is stopped for good runs again after the next boot.
 *
 * @module
 */
import { DEVICE_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import type { EngineContainer } from "../../podman/port.ts";
import type { KeptWorkloads, LastStop } from "../kept_workloads.ts";
import { runOf } from "../plan/deployment_record.ts";
import { wasInterrupted } from "../plan/plan_slots.ts";

/**
 * Without `fleet-containers-stop.service`, a shutdown may signal a container this long before the agent handles its own
 * signal, in s.
 */
const SIGNAL_LEAD_S = 5;

type Kept = Pick<KeptWorkloads, "interruptedRuns" | "lastStop">;

export class InterruptedRuns {
  readonly #bootId: string;
  /**
   * When the previous agent process stopped. It is kept until the first listing, because another shutdown may come
   * before that.
   */
  #earlierStop: LastStop | undefined;
  #ownStop: LastStop | undefined;
  #interrupted: string[] = [];
  /** The runs that had ended at the last listing. Undefined before the first one. */
  #finished: string[] | undefined;

  constructor(bootId: string) {
    this.#bootId = bootId;
  }

  /** Restores what the previous agent process saved. */
  restore({ interruptedRuns = [], lastStop }: Kept): void {
    this.#interrupted = interruptedRuns;
    this.#earlierStop = lastStop;
  }

  /** What to save for the next agent process. */
  get kept(): Kept {
    const lastStop = this.#ownStop ?? this.#earlierStop;
    return {
      ...lastStop && { lastStop },
      ...this.#interrupted.length > 0 && { interruptedRuns: this.#interrupted },
    };
  }

  /** Notes that the agent is stopping, perhaps for a shutdown. @returns whether there is something new to save */
  recordAgentStop(nowMs: number): boolean {
    if (this.#finished === undefined) return false;
    this.#ownStop = {
      bootId: this.#bootId,
      atS: Math.max(0, Math.floor(nowMs / 1_000)),
      finishedRuns: this.#finished,
    };
    return true;
  }

  /** Clears the exit time of each interrupted run in a complete listing. */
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
