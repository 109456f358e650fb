/**
 * Finds out from a deployment's history what a past rollout brought.
 *
 * @module
 */
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import { changedImages } from "../display/images.ts";
import type { FleetAccess } from "../ports/fleet_access.ts";
import { stableFromHistory } from "../rollout/migration.ts";

export interface PastWorkload {
  /** Undefined if the history has not kept the workload. */
  readonly podmanV0?: PodmanV0 | undefined;
  /** The images that differ from the stable workload before it. Undefined if the history does not narrow them down. */
  readonly changedImages?: string[] | undefined;
}

/**
 * Reads the workload of a recorded rollout, and compares it with the stable workload before it.
 *
 * @param history Recorded rollouts in any order, which may include those of other deployments
 */
export async function readPastWorkload(
  rollout: RolloutHistoryRecord,
  history: readonly RolloutHistoryRecord[],
  fleet: Pick<FleetAccess, "withWorkloads">,
): Promise<PastWorkload> {
  const { generation, uid, version } = rollout;
  const earlier = history.filter((record) => record.uid === uid && record.generation < generation);
  const stable = stableFromHistory(earlier, version).find((record) => record.version !== version);
  const [own, before] = await fleet.withWorkloads(stable === undefined ? [rollout] : [rollout, stable]);
  const podmanV0 = own?.podmanV0;
  return { podmanV0, changedImages: podmanV0 && changedImages(podmanV0, before?.podmanV0) };
}
