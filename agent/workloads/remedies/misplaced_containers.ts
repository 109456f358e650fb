/**
 * Restarts a container that runs without the address at which its clients expect it. That has two causes:
 *
 * - An older agent created the container with a dynamic address, and Podman 5 has restarted it after an exit.
 * - The power failed while the agent was making its address static, which left it without its network.
 *
 * The restart makes the address static, so a container needs it only once.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { Logger } from "../../../lib/log.ts";
import type { ApplyOptions } from "../act/apply_steps.ts";
import type { PlannedDowntimes } from "../observe/planned_downtimes.ts";
import type { RestartCounts } from "../observe/restart_counts.ts";
import { sharesNetwork } from "../plan/plan_addresses.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

interface MisplacedOptions extends Pick<ApplyOptions, "engine" | "gate" | "identities"> {
  readonly downtimes: Pick<PlannedDowntimes, "begin">;
  readonly log: Logger;
  readonly restarts: Pick<RestartCounts, "ignoreNextStart">;
  /** Called before a container of a deployment is stopped. */
  readonly onRestart: (deploymentId: string) => void;
}

export class MisplacedContainers {
  readonly #options: MisplacedOptions;
  /** The IDs of the containers that have had their restart. */
  readonly #restarted = new Set<string>();

  constructor(options: MisplacedOptions) {
    this.#options = options;
  }

  /**
   * Restarts the first misplaced container. It does not wait for a trial to end, because the application is down.
   *
   * @returns whether a container may have changed
   */
  async tend(slots: readonly SlotPlan[]): Promise<boolean> {
    const { gate, identities } = this.#options;
    for (const slot of slots.filter(sharesNetwork)) {
      if (slot.state.kind !== "present" || slot.wanted?.restartPolicy === "no") continue;
      const { container } = slot.state;
      if (!identities.isMisplaced(container) || this.#restarted.has(container.id)) continue;
      return (await gate.run(() => this.#restart(slot, container.id))).admitted;
    }
    return false;
  }

  async #restart(slot: SlotPlan, id: string): Promise<void> {
    const { downtimes, engine, identities, log, onRestart, restarts } = this.#options;
    const { container, deployment, deploymentId } = slot.owner;
    log.info("restarting a container to give it back its address", { deployment, container });
    this.#restarted.add(id);
    onRestart(deploymentId);
    downtimes.begin(deploymentId, [container]);
    restarts.ignoreNextStart(id);
    try {
      await engine.stop(id, slot.wanted?.restartPolicy === "on-failure");
      await identities.start(slot, id);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.warn("cannot restart a container", { deployment, container, error: errorText(error) });
    }
  }
}
