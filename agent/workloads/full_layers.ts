/**
 * Makes room for a change when the old containers have filled the disk, such as with a runaway log. Files outside
 * volumes are in a container's own layer, which a change frees only after it has pulled and created the new container.
 * So the agent recreates the old containers, and then tries the change again as usual.
 *
 * @module
 */
import type { ContainerEngine } from "../podman/port.ts";
import { largeLayerBytes } from "./apply_steps.ts";
import type { ChangePlan } from "./plan_change.ts";
import type { Problem } from "./plan_containers.ts";
import { hasEnded, type SlotPlan } from "./plan_slots.ts";
import type { SlotHistory } from "./slot_history.ts";

interface Layer {
  readonly slot: SlotPlan;
  readonly sizeBytes: number;
}

/** The fewest layers that together free the missing space. None if even all of them would not. */
function layersToFree(layers: readonly Layer[], missingBytes: number): Layer[] {
  const chosen: Layer[] = [];
  let leftBytes = missingBytes;
  for (const layer of layers.toSorted((a, b) => b.sizeBytes - a.sizeBytes)) {
    chosen.push(layer);
    leftBytes -= layer.sizeBytes;
    if (leftBytes <= 0) return chosen;
  }
  return [];
}

export class FullLayers {
  readonly #engine: Pick<ContainerEngine, "layerBytes">;
  readonly #attempts: Pick<SlotHistory, "failureOf">;
  /** Measuring a layer reads all its folders, so it is done only once for each failure. */
  readonly #measured = new WeakSet<Problem>();
  /**
   * By deployment ID: the change that has had its room made. If that was not enough, more tries would only keep
   * restarting the application.
   */
  readonly #served = new Map<string, string>();

  constructor(engine: Pick<ContainerEngine, "layerBytes">, attempts: Pick<SlotHistory, "failureOf">) {
    this.#engine = engine;
    this.#attempts = attempts;
  }

  /**
   * The containers to recreate, if a change has failed for lack of space and their layers hold enough of it.
   *
   * @param serving The slots of the workloads in service
   */
  async inTheWayOf(change: ChangePlan, serving: readonly SlotPlan[]): Promise<SlotPlan[]> {
    const failures = change.slots.flatMap((slot) => this.#attempts.failureOf(slot) ?? []);
    const failure = failures.find((one) => one.missingBytes !== undefined && !this.#measured.has(one));
    if (failure?.missingBytes === undefined || this.#served.get(change.deploymentId) === change.revision) return [];
    this.#measured.add(failure);
    const layers: Layer[] = [];
    for (const { container, key } of change.outgoing) {
      const slot = serving.find((one) => one.key === key);
      // A job that has ended would run again.
      if (slot?.wanted === undefined || hasEnded(container, slot.wanted)) continue;
      const sizeBytes = await largeLayerBytes(container.id, this.#engine);
      if (sizeBytes > 0) layers.push({ slot, sizeBytes });
    }
    return layersToFree(layers, failure.missingBytes).map(({ slot }) => slot);
  }

  /** Notes that containers have been recreated for a change. */
  served({ deploymentId, revision }: ChangePlan): void {
    this.#served.set(deploymentId, revision);
  }
}
