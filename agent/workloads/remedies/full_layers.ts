/**
 * Frees disk space for a change when the old containers have filled the disk, for example with a runaway log.
 *
 * A container's files outside volumes are in its writable layer. A change deletes that layer only after it has pulled
 * the new image and created the new container, and both steps need space. So the agent recreates the old containers,
 * which empties their layers, and then retries the change as usual.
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

/** Picks the fewest layers whose deletion frees `missingBytes`. Picks none if all of them together are too small. */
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
   * The failures after which the agent has already measured the old containers' writable layers. It measures only once
   * per failure, because measuring reads every folder of a layer.
   */
  readonly #measured = new WeakSet<Problem>();
  /**
   * The agent also measures the old containers' sizes when the disk is full but no step has failed yet. It does so once
   * per revision of a deployment. This maps each deployment ID to the last revision that was measured.
   */
  readonly #measuredAhead = new Map<string, string>();
  /**
   * For each deployment ID, the revision for which space was already freed. Space is freed only once per revision: if
   * that was not enough, more tries would only keep restarting the application.
   */
  readonly #served = new Map<string, string>();

  constructor(options: FullLayersOptions) {
    this.#options = options;
  }

  /**
   * Frees disk space for the first pending change that needs it, by recreating old containers.
   *
   * @returns whether it tried to recreate any. If so, the caller's list of containers is out of date
   */
  async tend({ desired, pendingChanges, upkeep }: PassPlan, options: ApplyOptions): Promise<boolean> {
    const { changes, restarter } = this.#options;
    // Skip changes that have missed their change window, because recreating a container interrupts its service.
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
   * Chooses old containers to recreate, which deletes the files that they wrote and so frees disk space for a change.
   * Returns none if the change needs no space, or if this would not free enough.
   *
   * @param serving The plans for the containers that are currently in service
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
   * Returns the minimum number of bytes that must be freed on disk for a change. Each shortage is returned only once.
   * Returns 0 if the amount is unknown, in which case the caller frees only the largest writable layer. Returns
   * undefined if there is no new shortage.
   */
  async #measureNewShortage(change: ChangePlan, engine: ApplyOptions["engine"]): Promise<number | undefined> {
    const failures = change.slots.flatMap((slot) => this.#options.changes.attempts.failureOf(slot) ?? []);
    if (failures.some(({ isFinal }) => isFinal)) return undefined;
    const failure = failures.find((one) => one.missingBytes !== undefined && !this.#measured.has(one));
    if (failure !== undefined) {
      this.#measured.add(failure);
      return failure.missingBytes;
    }
    // A full disk counts as a shortage once all new images are downloaded, even if no step has failed. The agent could
    // start the new containers by freeing its reserved disk space, but they would then have no room to write.
    if (!engine.isDiskFull() || this.#measuredAhead.get(change.deploymentId) === change.revision) return undefined;
    for (const { wanted } of change.incoming) {
      if (await engine.imageStore.imageId(wanted.image).catch(() => null) === null) return undefined;
    }
    this.#measuredAhead.set(change.deploymentId, change.revision);
    return 0;
  }

  /** Cancels the retry delays of a change and its image pulls, now that disk space has been freed. */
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
