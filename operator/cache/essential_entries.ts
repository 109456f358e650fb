/**
 * Decides which entries of a device's desired state are written although their bucket is full.
 *
 * @module
 */
import type { StagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { StableVersion } from "../../contracts/history/stable_versions.ts";
import { isLarger } from "../../fleet/space/budgets.ts";
import type { DeploymentCache } from "./deployment_cache.ts";

/**
 * Whether an entry must be written even if its bucket is full. An entry may wait for space only if it gives the device
 * an additional deployment, or a larger workload that is not yet stable.
 */
export function isEssentialEntry(
  cache: Pick<DeploymentCache, "desiredState" | "reports">,
  id: string,
  { deploymentId, name, podmanV0, version }: StagedEntry,
  stable: readonly Pick<StableVersion, "digest">[],
): boolean {
  const { entries } = cache.desiredState(id);
  const cached = entries.get(deploymentId);
  if (cached === undefined) {
    // The device reports the deployment but has no entry: the entry was lost, or the deployment was created again. A
    // generation without the entry would remove running containers.
    const reports = cache.reports(id);
    return reports.has(deploymentId) || [...entries.values(), ...reports.values()].some((one) => one.name === name);
  }
  const isUndo = stable.some(({ digest }) => digest === version);
  return isUndo || cached.content === undefined || !isLarger(podmanV0, cached.content.document.podmanV0);
}
