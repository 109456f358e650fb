/**
 * Slows down crash loops, and restarts unhealthy containers if their spec asks for that.
 *
 * Podman restarts a crashing container without limit, up to several times a second. So the agent stops the container
 * for a while, and starts it again later. This needs no container setting, so it also covers containers that older
 * agents created.
 *
 * Podman's own restart after a failed health check is not used, because in Podman 4.3 it leaves the container stopped.
 *
 * @module
 */
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import type { ContainerEngine } from "../../podman/port.ts";
import { stopOne } from "../act/apply_steps.ts";
import type { StopContainers } from "../act/container_stops.ts";
import type { SuspendedWork } from "../act/suspended_work.ts";
import type { MutationGate } from "../mutation_gate.ts";
import type { ContainerIdentities } from "../observe/container_identities.ts";
import type { ContainerBackoff, RestartCounts } from "../observe/restart_counts.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

interface CrashLoopsOptions {
  readonly engine: Pick<ContainerEngine, "isDiskFull">;
  readonly stopContainers: StopContainers;
  readonly suspended: Pick<SuspendedWork, "hasWaited">;
  readonly identities: Pick<ContainerIdentities, "start">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly gate: MutationGate;
  readonly log: Logger;
  readonly onProgress: () => void;
}

export class CrashLoops {
  readonly #options: CrashLoopsOptions;
  readonly #restarts: Pick<RestartCounts, "beginBackoff">;
  /** When the disk was first seen to have room again, on the monotonic clock. Infinity while it is full. */
  #roomSinceMs = -Infinity;

  constructor(options: CrashLoopsOptions, restarts: Pick<RestartCounts, "beginBackoff">) {
    this.#options = options;
    this.#restarts = restarts;
  }

  /**
   * Stops containers that keep crashing, and restarts unhealthy containers when their restart is due.
   *
   * @returns true if any container was stopped or restarted, so that the caller must list the containers again
   */
  async tend(slots: readonly SlotPlan[]): Promise<boolean> {
    const { clock, engine, suspended } = this.#options;
    this.#roomSinceMs = engine.isDiskFull() ? Infinity : Math.min(this.#roomSinceMs, clock.monotonicMs());
    let changed = false;
    for (const slot of slots) {
      const backoff = this.#restarts.beginBackoff(slot, this.#trustsHealth(slot));
      if (backoff !== undefined && await this.#backOff(slot, backoff)) changed = true;
      if (suspended.hasWaited) break;
    }
    return changed;
  }

  /**
   * Whether a failed health check justifies a restart. On a full disk, even a working container fails its check, and
   * might not start again once stopped. So a failure counts only once the disk has had free space for one check
   * interval plus one timeout. By then the check has run again.
   */
  #trustsHealth({ wanted }: SlotPlan): boolean {
    const check = wanted?.healthCheck && containerContent(wanted).healthCheck;
    if (check === undefined) return false;
    return this.#options.clock.monotonicMs() - this.#roomSinceMs > (check.intervalS + check.timeoutS) * 1_000;
  }

  async #backOff(slot: SlotPlan, { backoffMs, container: found, isLooping }: ContainerBackoff): Promise<boolean> {
    const { gate, identities, log, onProgress } = this.#options;
    const { key, owner: { container, deployment }, wanted } = slot;
    onProgress();
    try {
      const { admitted } = await gate.run(async () => {
        const isKilled = wanted?.restartPolicy === "on-failure" || wanted?.restartPolicy === "no";
        const hasStopped = await stopOne({ container: found, isKilled }, this.#options);
        if (hasStopped && !isLooping) await identities.start(slot, found.id);
      });
      const message = isLooping ? "container keeps crashing, backing off" : "unhealthy container restarted";
      if (admitted) log.state(`restarts ${key}`, message, { deployment, container, backoffMs }, "warn");
      return admitted;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      const fields = { deployment, container, error: errorText(error) };
      log.state(`restarts ${key}`, "cannot stop or restart the container", fields, "warn");
      return false;
    }
  }
}
