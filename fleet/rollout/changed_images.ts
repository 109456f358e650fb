/**
 * Finds out from a deployment's history which images a past rollout changed.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import { changedImages } from "../display/images.ts";
import { stableFromHistory } from "./migration.ts";

/**
 * The images that a recorded rollout changed, compared with the stable workload before it. Undefined if the history does
 * not narrow them down.
 *
 * @param history Recorded rollouts in any order, which may include those of other deployments
 */
export function imagesChangedBy(
  { generation, podmanV0, uid, version }: RolloutHistoryRecord,
  history: readonly RolloutHistoryRecord[],
): string[] | undefined {
  const earlier = history.filter((record) => record.uid === uid && record.generation < generation);
  const stable = stableFromHistory(earlier, version).find((record) => record.version !== version);
  return podmanV0 && changedImages(podmanV0, stable?.podmanV0);
}
