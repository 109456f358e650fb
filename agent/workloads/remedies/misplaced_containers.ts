/**
 * Restarts a container that runs without its network, because the power failed while the agent was assigning its
 * address. The restart completes that assignment, so a container needs it only once.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { Logger } from "../../../lib/log.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { type ApplyOptions, stopOne } from "../act/apply_steps.ts";
import type { AnnounceStop } from "../act/planned_stops.ts";
import { sharesNetwork } from "../plan/plan_addresses.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

interface MisplacedOptions extends Pick<ApplyOptions, "gate" | "identities" | "stopContainers"> {
  readonly announceStop: AnnounceStop;
  readonly log: Logger;
}

export class MisplacedContainers {
  readonly #options: MisplacedOptions;
  /** The IDs of the containers that have had their restart. */
  readonly #restarted = new Set<string>();

  constructor(options: MisplacedOptions) {
    this.#options = options;
  }

  /**
   * Restarts the first misplaced container. It does not wait for a startup check to end, because the application is
   * down.
   *
   * @returns whether a container may have changed
   */
  async tend(slots: readonly SlotPlan[]): Promise<boolean> {
    const { gate, identities } = this.#options;
    for (const slot of slots.filter(sharesNetwork)) {
      if (slot.state.kind !== "present" || slot.wanted?.restartPolicy === "no") continue;
      const { container } = slot.state;
      if (!identities.isMisplaced(container) || this.#restarted.has(container.id)) continue;
      return (await gate.run(() => this.#restart(slot, container))).admitted;
    }
    return false;
  }

  async #restart(slot: SlotPlan, misplaced: EngineContainer): Promise<void> {
    const { announceStop, identities, log } = this.#options;
    const { container, deployment } = slot.owner;
    log.info("restarting a container to give it back its address", { deployment, container });
    this.#restarted.add(misplaced.id);
    await announceStop({ kind: "misplaced", owner: slot.owner, container: misplaced });
    try {
      const target = { container: misplaced, isKilled: slot.wanted?.restartPolicy === "on-failure" };
      if (await stopOne(target, this.#options)) await identities.start(slot, misplaced.id);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.warn("cannot restart a container", { deployment, container, error: errorText(error) });
    }
  }
}
