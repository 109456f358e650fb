/**
 * Makes room for a change when the old containers have filled the disk, such as with a runaway log. Files outside
 * volumes are in a container's own layer, which a change frees only after it has pulled and created the new container.
 * So the agent recreates the old containers, and then tries the change again as usual.
 *
 * @module
 */
import { type ApplyOptions, largeLayerBytes } from "../act/apply_steps.ts";
import type { DeploymentChanges } from "../act/deployment_changes.ts";
import type { FetchedImages } from "../images/fetched_images.ts";
import { type ChangePlan, pullKeyOf } from "../plan/plan_change.ts";
import type { Problem } from "../plan/plan_containers.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { hasEnded, type SlotPlan } from "../plan/plan_slots.ts";
import type { Remedy, RequestedRestarts } from "./requested_restarts.ts";

const NO_ROOM: Remedy = { recreate: true, why: "whose own files leave no room for a change" };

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

interface FullLayersOptions {
  readonly changes: Pick<DeploymentChanges, "attempts" | "isTooLate">;
  readonly images: Pick<FetchedImages, "endWait">;
  readonly restarter: Pick<RequestedRestarts, "restartSlot">;
}

export class FullLayers {
  readonly #options: FullLayersOptions;
  /**
   * The failures for which the layers were already measured. Measuring reads all of a layer's folders, so it is done
   * once per failure.
   */
  readonly #measured = new WeakSet<Problem>();
  /**
   * The workload revision for which the old containers' layers were measured in advance, because the disk was already
   * full. Keyed by deployment ID.
   */
  readonly #measuredAhead = new Map<string, string>();
  /**
   * The revision for which space was already freed, keyed by deployment ID. If that was not enough, more tries would
   * only keep restarting the application.
   */
  readonly #served = new Map<string, string>();

  constructor(options: FullLayersOptions) {
    this.#options = options;
  }

  /** Makes room for the first change that needs it. @returns whether it has tried to, which makes the listing stale */
  async tend({ desired, pendingChanges, upkeep }: PassPlan, options: ApplyOptions): Promise<boolean> {
    const { changes, restarter } = this.#options;
    // Recreating interrupts the service, so it must keep to the change window too.
    for (const change of pendingChanges.filter((change) => !changes.isTooLate(change, desired))) {
      const full = await this.#findContainersToRecreate(change, upkeep, options);
      if (full.length === 0) continue;
      const results: boolean[] = [];
      for (const slot of full) results.push(await restarter.restartSlot(slot, NO_ROOM, upkeep, options));
      if (results.includes(true)) this.#retryAtOnce(change, options);
      return true;
    }
    return false;
  }

  /**
   * The containers to recreate, if a change lacks space and their layers hold enough of it.
   *
   * @param serving The slots of the workloads in service
   */
  async #findContainersToRecreate(
    change: ChangePlan,
    serving: readonly SlotPlan[],
    { engine }: ApplyOptions,
  ): Promise<SlotPlan[]> {
    if (this.#served.get(change.deploymentId) === change.revision) return [];
    const missingBytes = await this.#measureNewShortage(change, engine);
    if (missingBytes === undefined) return [];
    const layers: Layer[] = [];
    for (const { container, key } of change.outgoing) {
      const slot = serving.find((one) => one.key === key);
      // A job that has ended is skipped, because recreating it would run it again.
      if (slot?.wanted === undefined || hasEnded(container, slot.wanted)) continue;
      const sizeBytes = await largeLayerBytes(container.id, engine);
      if (sizeBytes > 0) layers.push({ slot, sizeBytes });
    }
    return layersToFree(layers, missingBytes).map(({ slot }) => slot);
  }

  /**
   * How many bytes a change lacks at least. Undefined if it lacks none, or the layers were measured for this shortage.
   */
  async #measureNewShortage(change: ChangePlan, engine: ApplyOptions["engine"]): Promise<number | undefined> {
    const failures = change.slots.flatMap((slot) => this.#options.changes.attempts.failureOf(slot) ?? []);
    const failure = failures.find((one) => one.missingBytes !== undefined && !this.#measured.has(one));
    if (failure !== undefined) {
      this.#measured.add(failure);
      return failure.missingBytes;
    }
    // Also report a shortage before any failure, if the disk is full and all new images are present. The change could
    // begin with the disk space that the agent has set aside, but its new containers would have no room to write.
    if (!engine.isDiskFull() || this.#measuredAhead.get(change.deploymentId) === change.revision) return undefined;
    for (const { wanted } of change.incoming) {
      if (await engine.imageId(wanted.image).catch(() => null) === null) return undefined;
    }
    this.#measuredAhead.set(change.deploymentId, change.revision);
    return 0;
  }

  /** Ends the waits that the lack of space has caused. */
  #retryAtOnce({ deploymentId, incoming, revision }: ChangePlan, { puller }: ApplyOptions): void {
    const { changes, images } = this.#options;
    this.#served.set(deploymentId, revision);
    changes.attempts.renew({ hasNewLogin: false, renewed: [deploymentId] });
    for (const slot of incoming) {
      images.endWait(slot.wanted.image);
      puller.forget(pullKeyOf(slot));
    }
  }
}
